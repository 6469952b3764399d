"""The lag of all types of groups, which their coordinator measures with the leaders' help when the metrics are read.

Change here: what counts as lag, and its metrics.
"""
