"""Access to the machine: the ports (clock, disk, store, peers) and their production implementations.

Only `node` chooses an implementation.

Change here: how a node accesses files, the store or other nodes.
"""
