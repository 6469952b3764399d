"""Replication of one partition: `replica.py` decides what is committed; `leading.py` and `following.py` implement the two roles.

`stream/` has the protocol between two nodes.
Change here: when a record is committed; where a follower truncates its log.
"""
