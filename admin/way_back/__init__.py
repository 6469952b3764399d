"""`quorumlog copy --since-promotion`: appends what was written after a migration to the old topics, and moves the groups.

    WayBack.run -> Planner.plan -> for each round: Journal.save -> send_block -> move_groups

`checks.py` and `progress.py` decide, and have no I/O. docs/architecture/way-back.md explains why no record is lost or doubled.
"""
