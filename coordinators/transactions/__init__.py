"""The transaction coordinator, which tracks the producer and the current transaction of each transactional id.

Change here: steps of a transaction, timeouts, fencing.
"""
