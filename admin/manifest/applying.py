"""Performs the steps of a plan, and then compares the cluster with the manifest again.

The second comparison finds a topic that a producer has created in the meantime, and the settings that an earlier queue of the
same name has left.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from quorumlog.admin.errors import AdminError
from quorumlog.admin.retry import attempts
from quorumlog.admin.transport import in_parallel

from .model import Claims, Manifest
from .planning import Target, plan
from .requests import perform
from .steps import ACL, CREATE, DELETE, ChangeAcl, CreateTopic, Step

SETTLE_S = 5.0  # in which all nodes learn of a change
PAUSE_S = 0.1
CREATED_AT_ONCE = 16
REPEAT = "The changes that were made remain. Apply the file again to continue."


def apply_steps(
    target: Target,
    manifest: Manifest,
    steps: Sequence[Step],
    on_done: Callable[[Step], None],
    *,
    skipped: Sequence[Step] = (),
) -> list[Step]:
    """Perform validated and confirmed steps, and call `on_done` after each. Raises AdminError.

    Returns the differences that have appeared meanwhile, and that are impossible or need a confirmation of their own.
    `skipped` are the steps of the plan that the caller leaves out.
    """
    changes = [step for step in steps if step.kind != ACL]
    _create_topics(target, manifest, [step for step in changes if isinstance(step.request, CreateTopic)], on_done)
    for step in changes:
        if not isinstance(step.request, CreateTopic):
            _perform(target, manifest, step)
            on_done(step)
    remaining = _settle(target, manifest, changes, skipped, on_done) if changes else []

    # New ACLs come before the deletions, so that a client whose ACL is replaced always has one.
    for action, change in ((CREATE, target.admin.acls.create), (DELETE, target.admin.acls.delete)):
        acl_steps = {step.request.acl: step for step in steps if isinstance(step.request, ChangeAcl) and step.action == action}
        if not acl_steps:
            continue
        try:
            change(acl_steps)
        except AdminError as error:
            raise AdminError(manifest.located(None, f"cannot {action} the ACLs: {error}")).with_details([REPEAT]) from error
        for step in acl_steps.values():
            on_done(step)
    return remaining


def _create_topics(target: Target, manifest: Manifest, steps: list[Step], on_done: Callable[[Step], None]) -> None:
    """Create topics several at a time, because each creation waits for its leaders."""

    def attempt(step: Step) -> AdminError | None:
        try:
            _perform(target, manifest, step)
        except AdminError as error:
            return error
        return None

    for start in range(0, len(steps), CREATED_AT_ONCE):
        batch = steps[start : start + CREATED_AT_ONCE]
        errors = in_parallel(attempt, batch)
        for step, error in zip(batch, errors, strict=True):
            if error is None:
                on_done(step)
        if first_error := next(filter(None, errors), None):
            raise first_error


def _settle(
    target: Target, manifest: Manifest, done: list[Step], skipped: Sequence[Step], on_done: Callable[[Step], None]
) -> list[Step]:
    """Compare again until no difference remains, and perform the harmless steps that appear. Return the other new steps.

    A step that was performed can appear again while a node lags. It is not repeated, and neither is any deletion planned again.
    """
    declared = replace(manifest, claims=Claims(), acls={})
    remaining: list[Step] = []
    for _ in attempts(SETTLE_S, pause_s=PAUSE_S):
        remaining = [step for step in plan(target, declared) if not _is_among(step, skipped)]
        new = [step for step in remaining if not _is_among(step, done)]
        harmless = [step for step in new if not step.refusal and not step.needs_confirmation]
        for step in harmless:
            _perform(target, manifest, step)
            on_done(step)
        done = done + harmless
        if not harmless and len(new) == len(remaining):
            return remaining
        remaining = [step for step in remaining if step not in harmless]
    for step in remaining:
        if _is_among(step, done):
            text = f"the cluster has accepted a change, but still differs after {SETTLE_S:g} s: {step}"
            raise AdminError(manifest.located(step.line, text)).with_details(["Does another client apply another file?"])
    return remaining


def _is_among(step: Step, others: Sequence[Step]) -> bool:
    return any((step.kind, step.name, step.request) == (other.kind, other.name, other.request) for other in others)


def _perform(target: Target, manifest: Manifest, step: Step) -> None:
    try:
        perform(target.admin, target.registry, step)
    except AdminError as error:
        failure = AdminError(manifest.located(step.line, f"cannot {step.action} {step.title}: {error}"))
        failure.code = error.code
        failure.is_retriable = error.is_retriable
        raise failure.with_details([REPEAT]) from error
