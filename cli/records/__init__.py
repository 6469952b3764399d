"""Where `partitions hot` begins to read.

Change here: nothing; admin/records/positions.py has the positions.
"""
