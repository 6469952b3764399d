"""The path of new batches: their syncs, and the work that is put off until after the commit.

Change here: the cost and the latency of small batches.
"""
