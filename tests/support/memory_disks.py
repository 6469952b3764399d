"""Helpers for tests that change the disks of a cluster in memory."""


def first_segment(cluster, node_id, topic):
    """Return the bytes of the first segment of a topic's first partition on a node. A change of them changes the disk."""
    logs = cluster._machine(node_id).medium.root["logs"]
    (files,) = (files for directory, files in logs.items() if directory.startswith(f"{topic}-0-"))
    return files[min(name for name in files if name.endswith(".log"))]


def start_all(cluster, *, wait=True):
    """Start all nodes together, because none is ready without a quorum."""
    for node in cluster.nodes:
        cluster.start(node.node_id, wait=False)
    if wait:
        cluster.wait_ready()
