"""`quorumlog groups`: options and printing for admin/groups.py and admin/diagnosis/groups*.py.

Change here: a command about consumer groups.
"""
