"""The journal: one file of a node, whose sync makes the small batches of all its partitions durable.

Change here: its format (`blocks.py`), which writes it accepts (`journal.py`), and its replay after a crash (`replay.py`).
"""
