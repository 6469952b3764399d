"""`quorumlog schema`: options and reports for admin/schemas/.

Change here: a command about schemas.
"""
