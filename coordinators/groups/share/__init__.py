"""Share groups (KIP-932) at their coordinator: members, their partitions, and the stored position in each partition.

Change here: the assignor, heartbeats, resets. Locks and acknowledgments are in `coordinators/deliveries/`.
"""
