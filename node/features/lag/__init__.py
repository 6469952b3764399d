"""The lag of all types of groups. When the metrics are read, each coordinator measures it with the partitions' leaders.

Change here: what counts as lag, and its metrics.
"""
