"""Schedules and runs the repair of this node's replicas. The steps are in `partitions/repair/`, and `runner.py` runs each.

Change here: when a replica is scrubbed, compared or repaired, the calls between nodes, reports of damage, `stray/`.
"""
