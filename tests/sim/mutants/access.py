"""Planted bugs in authorization, such as lost ACLs and stale cached decisions."""

from .mutant import Mutant, edit

ACCESS: tuple[Mutant, ...] = (
    Mutant(
        name="remembers-old-permissions",
        breaks="A change of the rules applies to the next request.",
        needs="A client that asks for the same before and after a change.",
        edits=(edit("quorumlog.security.authorizer:Authorizer.on_image", ("self._remembered.clear()", "pass")),),
        seeds=20,
        judge="access",
    ),
    Mutant(
        name="snapshot-drops-denials",
        breaks="A snapshot of the metadata holds all rules.",
        needs="A node that starts from a snapshot while a rule that denies is in force.",
        edits=(
            edit(
                "quorumlog.metadata.access.records:records_that_make_access",
                (
                    "sorted(access.acls, key=ACL_ORDER)",
                    "sorted((acl for acl in access.acls if acl.permission > 2), key=ACL_ORDER)",
                ),
            ),
        ),
        seeds=20,
        judge="access",
    ),
    Mutant(
        name="secured-node-stays-open",
        breaks="A node that was secured does not start without authentication.",
        needs="An open node that is secured, and then loses its settings.",
        edits=(
            edit("quorumlog.node.controller.ignored_rules:IgnoredRules.__init__", ("if not self._would_ignore:", "if False:")),
        ),
        judge="unit",
    ),
    Mutant(
        name="copies-dead-letters-for-anybody",
        breaks="A dead-letter topic shows its owner no record that the owner may not read.",
        needs="An owner without READ on a topic of the group.",
        edits=(edit("quorumlog.security.dead_letters:why_copies_are_denied", ("not may_read_copies", "True")),),
        judge="unit",
    ),
)
