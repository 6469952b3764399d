"""The state of producers and their transactions, which a partition derives from its log.

Change here: sequence checks, the last stable offset.
"""
