"""Asks for the reports of a broker whose view of the cluster the test supplies."""

from types import SimpleNamespace

from quorumlog.metadata.records import ResourceKind
from quorumlog.node.reports.core import CoreReports
from tests.node.asking import UNCHECKED, reported


def of_broker(names, *, config=None, controller=None, authorizer=UNCHECKED, **cluster):
    leading = SimpleNamespace(replicas=None, clock=None, agreed_clock=None, cluster=SimpleNamespace(**cluster))
    unused = dict.fromkeys(("compactor", "scrubber", "repairs", "damage_reports", "strays", "disk_activity"))
    reporters = CoreReports(config, leading, controller=controller, **unused).reporters()
    return reported(reporters, ResourceKind.BROKER, names, authorizer=authorizer)
