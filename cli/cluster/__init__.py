"""`quorumlog cluster`: status, health, explain, events, safe-to-stop and top.

Change here: how the diagnosis of a cluster is printed.
"""
