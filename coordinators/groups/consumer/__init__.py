"""Groups of the consumer protocol (KIP-848): the coordinator assigns partitions, and members get them through heartbeats.

Change here: assignors, target assignments, migration between the protocols.
"""
