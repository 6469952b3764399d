"""The one list of the public Python API. The site's reference and the test of compatibility both read it.

A name is public if it is in the `__all__` of one of these modules. Everything else is private, and may change in any version.
"""

PUBLIC_MODULES = (
    "quorumlog",
    # The test kit
    "quorumlog.testing",
    # Libraries for services
    "quorumlog.clients.jobs",
    "quorumlog.clients.once",
    "quorumlog.clients.projections",
    "quorumlog.clients.retries",
    "quorumlog.connect.outbox",
    # The history checker
    "quorumlog.checker.analysis",
    "quorumlog.checker.history",
    # The admin client, and the classes of its attributes with their arguments and results
    "quorumlog.admin",
    "quorumlog.admin.acls",
    "quorumlog.admin.balance",
    "quorumlog.admin.configs",
    "quorumlog.admin.delays",
    "quorumlog.admin.features",
    "quorumlog.admin.groups",
    "quorumlog.admin.logs",
    "quorumlog.admin.metadata",
    "quorumlog.admin.moves",
    "quorumlog.admin.nodes",
    "quorumlog.admin.queues",
    "quorumlog.admin.quorum",
    "quorumlog.admin.quotas",
    "quorumlog.admin.shares",
    "quorumlog.admin.tenants",
    "quorumlog.admin.tokens",
    "quorumlog.admin.topics",
    "quorumlog.admin.transactions",
    "quorumlog.admin.transport",
    "quorumlog.admin.users",
    # Libraries on the admin client
    "quorumlog.admin.backup.catalogue",
    "quorumlog.admin.backup.create",
    "quorumlog.admin.backup.objects",
    "quorumlog.admin.backup.restore",
    "quorumlog.admin.backup.verify",
    "quorumlog.admin.diagnosis.departure",
    "quorumlog.admin.diagnosis.disks",
    "quorumlog.admin.diagnosis.groups",
    "quorumlog.admin.diagnosis.health",
    "quorumlog.admin.diagnosis.hot.report",
    "quorumlog.admin.growth",
    "quorumlog.admin.records.block",
    "quorumlog.admin.records.copying",
    "quorumlog.admin.records.letters",
    "quorumlog.admin.records.lines",
    "quorumlog.admin.records.positions",
    "quorumlog.admin.records.reading",
    "quorumlog.admin.records.shown",
    "quorumlog.admin.records.writing",
    "quorumlog.admin.schemas.checking",
    "quorumlog.admin.schemas.directory",
    "quorumlog.admin.schemas.earlier",
    "quorumlog.admin.schemas.export",
    "quorumlog.admin.schemas.importing",
    "quorumlog.admin.schemas.registry",
    # The example of the shop uses it
    "quorumlog.local.scratch",
)
