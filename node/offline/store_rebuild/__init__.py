"""`quorumlog rebuild`: derives the store of a stopped node from its segments again, and replaces the store if it is damaged.

    command -> remains (what is left) -> replacement_plan (what the node becomes) -> replacement (the new store)

Change here: what a node keeps when it loses its store.
"""
