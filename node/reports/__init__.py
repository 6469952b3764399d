"""The reports of a node that belong to no feature, and the collection of its findings. `wire/reports.py` has names and types.

Change here: what operators can read about the node, its replicas and the cluster.
"""
