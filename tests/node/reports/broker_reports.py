"""Asks for the reports of a broker that runs, or whose view of the cluster the test supplies."""

from types import SimpleNamespace

from quorumlog.metadata.records import ResourceKind
from quorumlog.node.leading.reports import ReportRequest
from quorumlog.node.reports.core import CoreReports
from tests.node.asking import UNCHECKED, reported


def of_broker(names, *, config=None, controller=None, authorizer=UNCHECKED, **cluster):
    leading = SimpleNamespace(replicas=None, clock=None, cluster=SimpleNamespace(**cluster))
    unused = dict.fromkeys(("compactor", "scrubber", "repairs", "comparer", "strays", "disk_activity"))
    reporters = CoreReports(config, leading, controller=controller, **unused).reporters()
    return reported(reporters, ResourceKind.BROKER, names, authorizer=authorizer)


async def findings_of(machine, *, client=None, authorizer=UNCHECKED):
    """Return the findings of a running node, as a client gets them."""
    return await machine.node.findings.reporter().read(ReportRequest(client, authorizer, ""))
