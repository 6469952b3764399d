"""The journal: one file of a node, whose sync makes the small batches of all its partitions durable.

Change here: its format (`blocks.py`), what it takes (`journal.py`), and its replay after a crash (`replay.py`).
"""
