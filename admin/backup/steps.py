"""The steps of a restore: one for each kind of state that the features declare as carried, in the order of the declarations."""

from collections.abc import Callable, Mapping
from functools import partial

from quorumlog.admin.errors import AdminError
from quorumlog.admin.groups import Commit
from quorumlog.admin.records import targets
from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.core import ACLS, CLUSTER_SETTINGS, GROUP_OFFSETS, GROUP_SETTINGS, QUOTAS, TOPICS
from quorumlog.metadata.features.growth import GROWTHS
from quorumlog.metadata.features.shares import SHARE_POSITIONS, SUBSCRIPTION_STATE
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome, StateKind
from quorumlog.metadata.features.tenants import TENANT_STATE
from quorumlog.wire.ids import TopicPartition

from .job import DONE, Job
from .rules import restore_acls, restore_quotas
from .settings import apply_settings
from .subscriptions import restore_subscriptions
from .tenants import restore_tenants
from .topics import restore_topic

RULES = (TENANT_STATE, QUOTAS, ACLS, CLUSTER_SETTINGS)
OF_GROUPS = (GROUP_SETTINGS, GROUP_OFFSETS, SHARE_POSITIONS, SUBSCRIPTION_STATE)


def run_steps(job: Job) -> None:
    """Run the selected steps of a restore in order, and record which topics are done. Raises AdminError.

    ACLs come last, because they can take a permission from the user who restores them.
    """
    for state_kind in sorted(state_kinds(CopyMethod.FILES, CopyOutcome.CARRIED), key=lambda kind: kind is ACLS):
        if (job.choice.rules or state_kind not in RULES) and (job.choice.groups or state_kind not in OF_GROUPS):
            STEPS[state_kind](job)
    for target in job.unfinished():
        state = job.states[target.topic.name]
        if not (job.choice.groups and state["groups"]):
            state["stage"] = DONE
    job.save()
    if job.exceeded_limits:
        message = "everything is restored but some limits of tenants, which the restored topics exceed"
        raise AdminError(message).with_details(job.exceeded_limits)


def _topics(job: Job) -> None:
    """Restore the cluster's retention defaults, and then each topic with its records."""
    # The cluster's retention comes before the first topic relies on it. Other limits come later: they could refuse records.
    apply_settings(job.admin, [change for change in job.changes if change.affects_retention])
    for target in job.targets:
        restore_topic(job, target)


def _settings(job: Job, *, of_groups: bool) -> None:
    """Apply the planned settings of groups, or else all other settings that do not affect retention."""
    apply_settings(
        job.admin, [change for change in job.changes if (change.kind == "group") == of_groups and not change.affects_retention]
    )


def _growths(job: Job) -> None:
    """Set the ordered-growth setting of each restored topic, with translated offsets."""
    for target in job.unfinished():
        if growth := job.states[target.topic.name].pop("growth", ""):
            targets.set_growth(job.admin, target.topic, growth, partial(job.translated, target))
            job.save()


def _offsets(job: Job, *, of_shares: bool) -> None:
    """Commit the translated offsets of consumer groups, or of share groups if `of_shares` is set.

    A group that has members is added to `job.problems`, because only its members can commit. The next run retries only the failed
    groups: the others may have advanced meanwhile.
    """
    restored = job.unfinished()
    shares = {row[0] for row in job.settings.share_starts}
    waiting = {target.topic.name: job.states[target.topic.name]["groups"] for target in restored}
    # With its offset: version 0.2 may have added a later run, and has then left the metadata as it was.
    metadata = {tuple(row[:4]): row[4] for row in job.settings.offsets}
    for group, topics in sorted(job.backup.groups.items()):
        if (group in shares) != of_shares:
            continue
        group_targets = [target for target in restored if group in waiting[target.topic.name]]
        offsets = {
            TopicPartition(target.topic.name, number): Commit(
                job.translated(target, number, offset), metadata.get((group, target.source.name, number, offset), "")
            )
            for target in group_targets
            for number, offset in topics[target.source.name].items()
            if number in target.counts
        }
        try:
            if offsets:
                job.admin.groups.require_idle(group)
                if of_shares:
                    job.admin.shares.reset(group, {partition: commit.offset for partition, commit in offsets.items()})
                else:
                    job.admin.groups.commit(group, offsets)
        except AdminError as error:
            job.problems.append(f"no offsets were restored for group {group!r}: {error}. Then repeat the command")
            continue
        for target in group_targets:
            waiting[target.topic.name].remove(group)
        if group_targets:
            job.save()


def _acls(job: Job) -> None:
    """Restore the ACLs, and add those that cannot be restored safely to `job.problems`."""
    new_names = {target.source.name: target.topic.name for target in job.targets}
    job.problems.extend(restore_acls(job.backup, job.admin, new_names))


STEPS: Mapping[StateKind, Callable[[Job], None]] = {
    TOPICS: _topics,
    TENANT_STATE: lambda job: job.exceeded_limits.extend(restore_tenants(job.admin, job.settings.tenants)),
    CLUSTER_SETTINGS: partial(_settings, of_groups=False),
    GROUP_SETTINGS: partial(_settings, of_groups=True),
    GROUP_OFFSETS: partial(_offsets, of_shares=False),
    SHARE_POSITIONS: partial(_offsets, of_shares=True),
    GROWTHS: _growths,
    SUBSCRIPTION_STATE: lambda job: restore_subscriptions(job.admin, job.subscriptions),
    QUOTAS: lambda job: restore_quotas(job.backup, job.admin),
    ACLS: _acls,
}
