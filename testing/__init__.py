"""Clusters for the tests of a service, with fault injection. docs/guides/testing.md is the guide.

`Cluster` runs its nodes in this process, `LocalCluster` as processes. pytest imports this package in every run, for the plugin
(plugin.py). Therefore each name is imported only when it is used.

Change here: the test kit.
"""

import gc
from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumlog.local.cluster import NodeStatus
    from quorumlog.local.controls import Addresses, Controls
    from quorumlog.local.layout import LocalClusterError, LocalNode
    from quorumlog.local.memory.cluster import Cluster, MemoryNode
    from quorumlog.local.memory.injection import Injection
    from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
    from quorumlog.local.probe import GroupMember
    from quorumlog.local.records import Record
    from quorumlog.testing.chaos import Chaos
    from quorumlog.testing.gateway import running_gateway
    from quorumlog.testing.histories.history import History
    from quorumlog.testing.local import LocalCluster
    from quorumlog.testing.sharing import ClusterMixin

__all__ = [
    "Addresses",
    "Chaos",
    "Cluster",
    "ClusterMixin",
    "Controls",
    "GroupMember",
    "History",
    "Injection",
    "LocalCluster",
    "LocalClusterError",
    "LocalNode",
    "MemoryNode",
    "MemoryObjects",
    "NodeStatus",
    "ObjectFaults",
    "Record",
    "running_gateway",
]

_MODULES = {
    "Addresses": "local.controls",
    "Chaos": "testing.chaos",
    "Cluster": "local.memory.cluster",
    "ClusterMixin": "testing.sharing",
    "Controls": "local.controls",
    "GroupMember": "local.probe",
    "History": "testing.histories.history",
    "Injection": "local.memory.injection",
    "LocalCluster": "testing.local",
    "LocalClusterError": "local.layout",
    "LocalNode": "local.layout",
    "MemoryNode": "local.memory.cluster",
    "MemoryObjects": "local.memory.objects",
    "NodeStatus": "local.cluster",
    "ObjectFaults": "local.memory.objects",
    "Record": "local.records",
    "running_gateway": "testing.gateway",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    was_collecting = gc.isenabled()
    gc.disable()  # the modules of a node leave hardly any garbage, and collections would slow their import
    try:
        return getattr(import_module(f"quorumlog.{_MODULES[name]}"), name)
    finally:
        if was_collecting:
            gc.enable()
