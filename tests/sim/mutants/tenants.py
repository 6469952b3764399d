"""Planted bugs that break the limits or the isolation of tenants."""

from .mutant import Mutant, edit

TENANTS: tuple[Mutant, ...] = (
    Mutant(
        name="remembers-the-old-tenant",
        breaks="A user that leaves a tenant loses its topics with the next request.",
        needs="A user that asks the same node for the same before and after its move.",
        edits=(
            edit(
                "quorumlog.security.authorizer:Authorizer._current_rules",
                ("self._tenants = tenants\n        self._remembered.clear()", "self._tenants = tenants"),
            ),
        ),
        seeds=20,
        judge="tenants",
    ),
    Mutant(
        name="counts-topics-for-partitions",
        breaks="A tenant has at most partitions.max partitions.",
        needs="A tenant near its limit that creates or grows a topic.",
        edits=(edit("quorumlog.metadata.tenants:partitions_by_tenant", ("len(topic.partitions)", "1")),),
        seeds=20,
        judge="tenants",
    ),
    Mutant(
        name="deleted-retention-escapes",
        breaks="A topic of a tenant keeps records for at most retention.ms.max.",
        needs="A user that deletes a setting of retention.",
        edits=(
            edit(
                "quorumlog.metadata.tenants:enforce_tenant_policy",
                ("_fix_retention(draft,", "before is None and _fix_retention(draft,"),
            ),
        ),
        seeds=20,
        judge="tenants",
    ),
    Mutant(
        name="counts-only-its-own-disk",
        breaks="stored.bytes.max applies to the whole cluster.",
        needs="A tenant that fills partitions on several nodes.",
        edits=(
            edit(
                "quorumlog.node.features.tenants.feature:TenantStorage._update_usage", (" + self._others.total.get(name, 0)", "")
            ),
        ),
        seeds=20,
        judge="tenants",
    ),
    Mutant(
        name="snapshot-drops-tenants",
        breaks="A snapshot of the metadata holds all tenants.",
        needs="A node that starts from a snapshot.",
        edits=(
            edit(
                "quorumlog.metadata.machine:records_that_make",
                ("sorted(image.access.tenants)", "sorted(image.access.tenants)[1:]"),
            ),
        ),
        seeds=40,
        judge="tenants",
    ),
    Mutant(
        name="snapshot-drops-the-pseudonym-key",
        breaks="The key of the pseudonyms is the same in each image that has tenants.",
        needs="A node that starts from a snapshot.",
        edits=(edit("quorumlog.metadata.machine:pieces_of", (", pseudonym_key=image.pseudonym_key", "")),),
        seeds=40,
        judge="tenants",
    ),
)
