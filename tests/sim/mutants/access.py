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
)
