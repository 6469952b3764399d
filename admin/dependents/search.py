"""Runs the checks of a removal side by side, within a time limit."""

import threading
import time
from collections import defaultdict
from collections.abc import Mapping
from contextvars import copy_context
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, Unsupported
from quorumlog.wire.codes import ErrorCode

from .checks import HIDDEN, Check, Checks
from .removal import Removal

TIMEOUT_S = 3.0
ABSENT = (ErrorCode.unsupported_version, ErrorCode.security_disabled)  # the cluster has no such things


@dataclass(frozen=True, slots=True)
class Dependents:
    """The result of a search for dependents, as sentences for display.

    `not_checked` names the kinds of dependents that could not be checked, with the reason.
    """

    found: list[str]
    not_checked: list[str]


def dependents_of(admin: Admin, removal: Removal) -> Dependents:
    """Find what depends on the things that a removal deletes or revokes. It needs no permission, and raises no AdminError."""
    return run_checks(Checks(admin, removal).needed(), TIMEOUT_S)


def run_checks(checks: Mapping[str, Check], timeout_s: float) -> Dependents:
    """Run the checks in parallel for at most `timeout_s`, and collect their sentences.

    A check that fails or is late contributes what it has found so far. Its thread does not delay the end of the process.
    """
    by_kind: dict[str, list[str]] = {kind: [] for kind in checks}
    reasons: dict[str, str | None] = dict.fromkeys(checks, f"no result within {timeout_s:g} s")

    def run(kind: str) -> None:
        try:
            for sentence in checks[kind]():
                by_kind[kind].append(sentence)
            reasons[kind] = None
        except AdminError as error:
            is_absent = isinstance(error, Unsupported) or error.code in ABSENT
            reasons[kind] = None if is_absent else HIDDEN if error.is_not_permitted else str(error)

    deadline = time.monotonic() + timeout_s
    threads = [threading.Thread(target=copy_context().run, args=(run, kind), name="dependents", daemon=True) for kind in checks]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    kinds = defaultdict(list)
    for kind, reason in reasons.items():
        if reason is not None:
            kinds[reason].append(kind)
    sentences = dict.fromkeys(sentence for of_kind in by_kind.values() for sentence in of_kind)
    return Dependents(list(sentences), [f"{', '.join(names)} ({reason})" for reason, names in kinds.items()])
