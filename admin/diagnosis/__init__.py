"""What is wrong with a cluster, a group or a permission: facts in, findings out.

Change here: a finding, and its sentence.
"""
