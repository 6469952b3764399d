"""`quorumlog copy --since-promotion`: appends what was written after a migration to the old topics, and moves the groups.

    WayBack.run -> Planner.plan -> for each cycle: Journal.save -> send_block -> move_groups

docs/architecture/way-back.md explains why no record is lost or doubled.

Change here: which topics are refused (`checks.py`), how offsets are translated (`progress.py`), when groups move (`groups.py`).
"""
