"""The preview and the confirmation of changed settings, for `configs alter` and `topics alter`."""

from collections.abc import Sequence
from functools import partial

from quorumlog.admin import Admin, previews
from quorumlog.admin.configs import Change, Resource
from quorumlog.cli.options import confirm_action


def confirm_alteration(admin: Admin, resource: Resource, changes: Sequence[Change], *, dry_run: bool, yes: bool) -> bool:
    """Return whether to apply changes of settings: not in a dry run, and only after a confirmation if they can lose records.

    With `yes`, nothing is examined, so that a cluster in trouble cannot delay the change.
    """
    from quorumlog.admin.diagnosis.consequences import of_alteration

    risks: list[str] = []
    if dry_run or not yes:
        admin.configs.alter(resource, changes, validate_only=True)
        risks = of_alteration(admin, resource, {change.name: change.value for change in changes})
    names = ", ".join(change.name for change in changes)  # a value may be a secret
    pin = partial(previews.of_settings, admin, resource)
    return confirm_action(f"change {names} of {resource}", dry_run=dry_run, yes=yes or not risks, risks=risks, pin=pin)
