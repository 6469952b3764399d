"""The deliveries of one partition to one share group: which records are locked, by whom, and how often they were delivered.

Change here: locks, acknowledgments, backoff, order by key, expiry, the contents of dead-letter records.
"""
