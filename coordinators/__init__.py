"""The state machines of groups, share deliveries and transactions, and the code that they share.

A coordinator's *shard* is the state in one partition of an internal topic. It is rebuilt by replaying that partition.

Change here: how an operation returns its records and replies.
"""
