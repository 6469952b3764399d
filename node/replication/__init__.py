"""The partitions on this node and the streams that replicate them: opening, roles, ISRs, and the effects of each change.

`sender.py` and `receiver.py` are the shells of the streams, whose cores are in `partitions/replication/stream/`. `live/` has the
syncs of new batches, `catching_up/` the limits for old ones, and `node_health/` the measures of slow or full nodes.
Change here: notifications, periodic work.
"""
