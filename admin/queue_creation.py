"""Creates the missing parts of a queue, and takes over those that an early job or an early worker has created."""

import logging
import re
import time
from collections.abc import Mapping

from quorumlog.metadata.configs.removed import BY_CONTENT
from quorumlog.metadata.configs.share import (
    DEAD_LETTER_TOPIC,
    DELIVERY_PAUSED,
    MEMBER_LOCKS_MAX,
    TAKES_DEAD_LETTERS,
    WAITING_MAX,
    ShareConfig,
)
from quorumlog.metadata.configs.tenant import RETENTION_MAX
from quorumlog.metadata.features.deduplication import WINDOW
from quorumlog.metadata.features.delays import DELAY_ENABLE
from quorumlog.metadata.features.shares import FINISHED_RETENTION, FINISHED_RETENTION_MS
from quorumlog.metadata.old_retention import OLD_JOBS_MS, old_jobs_ms
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.interventions import REPLAYED_RECORDS_MAX
from quorumlog.wire.levels import CONTENT_ALWAYS_COMPARED, FINISHED_RETENTION_LEVEL

from .configs import Configs, Resource, Settings, values_of
from .errors import InvalidInput, PartialFailure, Refused
from .features import Features
from .groups import Groups
from .needed import KEEPING_ALL
from .settings.properties import as_text
from .shares import SHARE, Shares
from .tenants import Tenant, Tenants
from .topics import Topics
from .transport import Transport

log = logging.getLogger(__name__)

JOB_TIMEOUT_MS = 900_000
RETENTION = "retention.ms"
WINDOW_MS = 24 * 3600 * 1000  # of deduplication, which the outbox and the gateway's Idempotency-Key need
WAITING_RECORDS = "50000"
EARLY_JOBS_MAX = 10_000  # a group that has skipped more records is taken for the reader of a stream
UNLIMITED = {"cleanup.policy": "delete", "retention.bytes": "-1"}
REQUIRED_PREFIX = re.compile(r"its name must begin with '([^']*)'")
Values = Mapping[str, str | float]

GROUP_DEFAULTS: Values = {
    "share.auto.offset.reset": "earliest",
    "share.isolation.level": "read_committed",
    "share.assignor": "all",
    MEMBER_LOCKS_MAX: 1,
    WAITING_MAX: WAITING_RECORDS,
    "share.record.lock.duration.ms": JOB_TIMEOUT_MS,
    "share.delivery.count.limit": 10,
    "share.backoff.ms": 2_000,  # the nine backoffs add up to 13.5 minutes
    "share.backoff.crashes.enable": True,
    "share.ordering": "none",
    "errors.deadletterqueue.copy.record.enable": True,
}


def is_queue(settings: Mapping[str, str]) -> bool:
    """Return whether a group has the settings that distinguish a queue."""
    return settings.get("share.assignor") == "all" and settings.get(MEMBER_LOCKS_MAX, "-1") != "-1"


def check_group_settings(configs: Configs, group: str, settings: Mapping[str, str | float | None]) -> None:
    """Validate the settings of a share group without changing them.

    Raises Refused. If a setting of the nodes limits the attempts, the message names it.
    """
    try:
        configs.alter(Resource.group(group), settings, validate_only=True)
    except Refused as error:
        if "share.delivery.count.limit is" in error.message:
            error.args = (f"{error}; for more attempts, raise group_share_max_delivery_count_limit on the nodes",)
        raise


class QueueCreation:
    """One run of `Queues.create`. It can be interrupted and repeated, and can run in several processes at once.

    `of_group`, `of_topic` and `partitions` have only what the caller has requested, and no defaults.
    """

    def __init__(self, transport: Transport, name: str, *, of_group: Values, of_topic: Values, partitions: int | None) -> None:
        self._name = name
        self._of_group = of_group
        self._of_topic = of_topic
        self._partitions = partitions
        self._transport = transport
        self._topics = Topics(transport)
        self._configs = Configs(transport)
        self._groups = Groups(transport)
        self._shares = Shares(transport)

    def run(self, *, validate_only: bool = False) -> str:
        """Create what is missing, or only check that, and return the name of the dead-letter topic. Raises AdminError."""
        name = self._name
        tenants = Tenants(self._transport, self._topics, self._configs).visible()
        tenant = next((candidate for candidate in tenants if name.startswith(candidate.prefix)), None)
        features = {**_deduplication(tenant), DELAY_ENABLE: True}
        level = Features(self._transport).level()
        if level < CONTENT_ALWAYS_COMPARED:
            features[BY_CONTENT] = True
        of_jobs: Values = {**UNLIMITED, **self._retention(_longest_ms(tenant), level=level), **features, **self._of_topic}
        if not of_jobs[DELAY_ENABLE]:  # a topic with this setting counts as one in which records may wait
            of_jobs = {key: value for key, value in of_jobs.items() if key != DELAY_ENABLE}
        of_letters = dead_letter_settings(tenant)

        has_topic = self._exists(name, self._partitions or 1, of_jobs)
        settings = values_of(self._configs.describe(Resource.group(name)))
        dead_letter_topic = settings[DEAD_LETTER_TOPIC]
        exists = is_queue(settings) and (has_topic or bool(dead_letter_topic and self._topics.find(dead_letter_topic)))
        if exists:
            if validate_only:
                check_group_settings(self._configs, name, self._of_group)
                return dead_letter_topic
            if dead_letter_topic:
                self._topics.create(dead_letter_topic, partitions=1, configs=of_letters, exist_ok=True)
            if has_topic:
                self._keep(Resource.group(name), settings, self._of_group, switch="share.ordering")
        else:
            of_group = self._new_group_settings(tenant.prefix if tenant else "")
            dead_letter_topic = str(of_group[DEAD_LETTER_TOPIC])
            if has_topic:
                self._check_early_topic(of_jobs)
            if self._exists(dead_letter_topic, 1, of_letters):
                _check_same(Resource.topic(dead_letter_topic), self._configs.of_topic(dead_letter_topic), of_letters)
            self._check_room(name, dead_letter_topic, self._partitions or 1, of_jobs)
            self._check_group(of_group)
            if validate_only:
                return dead_letter_topic
            self._topics.create(dead_letter_topic, partitions=1, configs=of_letters, exist_ok=True)
            if has_topic:
                self._take_over_topic(of_jobs)
            if is_queue(settings) or not is_queue(values_of(self._configs.describe(Resource.group(name)))):  # nobody was quicker
                self._configure_group(of_group)  # before a new topic exists, so that no worker begins at its end

        self._complete_topic(of_jobs)
        self._transport.persist(lambda: self._store_positions(name))
        if self._of_group and not (exists and has_topic):  # a worker may have created the queue meanwhile, with the defaults
            self._configs.alter(Resource.group(name), self._of_group)
        return dead_letter_topic

    def _keep(self, resource: Resource, current: Mapping[str, str], requested: Values, *, switch: str) -> None:
        """Log a warning if an existing part differs from the request, because an operator may have changed it on purpose.

        Only the setting `switch` is turned on. Without it, the caller's jobs would run too early.
        """
        differing = _differing(current, requested)
        if switch in differing and requested[switch]:
            self._configs.alter(resource, {switch: differing.pop(switch)})
        if differing:
            differences = _differences(current, differing)
            log.warning(
                "queue %r keeps its settings: %s. To change them, run `%s`",
                self._name,
                differences,
                _command(resource, differing),
            )

    # --- the topics

    def _retention(self, longest_ms: int, *, level: int) -> Values:
        """Return the default limits of age for the topic of the jobs. `longest_ms` is the tenant's limit, or -1.

        A requested retention applies to finished jobs, too.
        """
        if level < FINISHED_RETENTION_LEVEL:  # an upgraded controller converts this form
            return {RETENTION: old_jobs_ms(longest_ms)}
        return {RETENTION: longest_ms, FINISHED_RETENTION: -1 if RETENTION in self._of_topic else FINISHED_RETENTION_MS}

    def _exists(self, topic: str, partitions: int, wanted: Values) -> bool:
        """Return whether a topic exists. If it does not, check that it can be created."""
        try:
            if self._topics.find(topic) is None:
                self._topics.check_create(topic, partitions=partitions, configs=wanted)
                return False
        except Refused as error:
            if error.code is not ErrorCode.topic_already_exists:  # several workers can create their queue at the same time
                raise
        self._topics.wait_for_leaders(topic)
        return True

    def _check_early_topic(self, wanted: Values) -> None:
        """Check that an existing topic can become the queue's. It must not be configured or read for another purpose."""
        resource = Resource.topic(self._name)
        settings = self._configs.describe(resource)
        optional = {WINDOW.name, BY_CONTENT, DELAY_ENABLE} - self._of_topic.keys()
        needed = {key: value for key, value in wanted.items() if key not in optional}
        if _differing(values_of(settings), needed) and not self._has_other_readers():
            needed = {key: value for key, value in needed.items() if key in _stated(settings) - {FINISHED_RETENTION}}
            if values_of(settings)[RETENTION] == str(OLD_JOBS_MS) and RETENTION not in self._of_topic:
                needed.pop(RETENTION, None)  # the topic of a queue of version 0.6, or a copy of one
        _check_same(resource, values_of(settings), needed)

    def _has_other_readers(self) -> bool:
        """Return whether another group has a position in the queue's topic."""
        others = [listing for listing in self._groups.all().values() if listing.id != self._name]
        commits = self._groups.commits(listing.id for listing in others if listing.type != SHARE)
        starts = self._shares.starts(listing.id for listing in others if listing.type == SHARE)
        return any(partition.topic == self._name for positions in (commits | starts).values() for partition in positions)

    def _take_over_topic(self, wanted: Values) -> None:
        """Give an existing topic the settings that it does not state, and the requested partitions. It loses no job."""
        resource = Resource.topic(self._name)
        settings = self._configs.describe(resource)
        missing = {key: value for key, value in wanted.items() if key not in _stated(settings)}
        if RETENTION not in missing:  # its own retention also applies to finished jobs
            missing.pop(FINISHED_RETENTION, None)
        elif self._has_jobs_older_than(int(wanted[RETENTION])):
            del missing[RETENTION]
        is_ordered = "share.ordering" in self._of_group  # more partitions would move keys away from their waiting jobs
        if self._partitions and not is_ordered and len(self._topics.describe(self._name).partitions) < self._partitions:
            try:
                self._topics.add_partitions(self._name, self._partitions)
            except Refused as error:
                if error.code is not ErrorCode.invalid_partitions:  # another process has added them
                    raise
        if missing:
            self._configs.alter(resource, missing)

    def _has_jobs_older_than(self, age_ms: int) -> bool:
        """Return whether a partition of the queue's topic begins with a record of more than this age. -1 is no limit."""
        if age_ms < 0:
            return False
        first_times_ms = self._topics.first_times(self._topics.describe(self._name).places())
        return any(first_ms is not None and first_ms < 1000 * time.time() - age_ms for first_ms in first_times_ms.values())

    def _complete_topic(self, wanted: Values) -> None:
        """Create the topic of the jobs if it is missing, and compare it with the request."""
        resource = Resource.topic(self._name)
        self._topics.create(self._name, partitions=self._partitions or 1, configs=wanted, exist_ok=True)
        if UNLIMITED.keys().isdisjoint(_stated(self._configs.describe(resource))):  # a producer has created it meanwhile
            self._take_over_topic(wanted)
        self._keep(resource, self._configs.of_topic(self._name), self._of_topic, switch=DELAY_ENABLE)
        count = len(self._topics.describe(self._name).partitions)
        if self._partitions not in (None, count):
            log.warning("queue %r keeps its number of partitions: %d, not %d", self._name, count, self._partitions)

    def _dead_letter_topic(self, name: str, tenant_prefix: str) -> str:
        """Return the name for the queue's dead-letter topic.

        Most users may not read the nodes' prefix for dead-letter topics, but the refusal of another name contains it.
        """
        rest = name.removeprefix(tenant_prefix)
        usual = f"{tenant_prefix}dlq.{rest}"
        try:
            self._configs.alter(Resource.group(name), {DEAD_LETTER_TOPIC: usual}, validate_only=True)
        except Refused as error:
            if error.code is not ErrorCode.invalid_config:  # which is expected if the topic does not exist yet
                raise
            if required := REQUIRED_PREFIX.search(error.message):
                return required[1] + rest
        return usual

    def _check_room(self, name: str, dead_letter_topic: str, partitions: int, configs: Values) -> None:
        """Check that a limit of partitions has room for both topics of a new queue. The cluster validates each alone."""
        if self._topics.metadata([name, dead_letter_topic]).topics:
            return
        try:
            self._topics.check_create(name, partitions=partitions + 1, configs=configs)
        except Refused as error:
            # The refusal counts only if no other worker is creating the queue at the same time.
            if error.code is not ErrorCode.topic_already_exists and self._topics.find(dead_letter_topic) is None:
                reason = f"queue {name!r} needs {partitions + 1} partitions, with that of {dead_letter_topic}: {error.message}"
                raise Refused(error.code, reason) from None

    # --- the group

    def _new_group_settings(self, tenant_prefix: str) -> Values:
        """Return all settings for the group of a new queue. Raises Refused if the cluster does not allow them."""
        settings = {**GROUP_DEFAULTS, **self._of_group}
        settings["share.backoff.max.ms"] = max(int(settings["share.backoff.ms"]), ShareConfig().share_backoff_max_ms)
        check_group_settings(self._configs, self._name, settings)
        return settings | {DEAD_LETTER_TOPIC: self._dead_letter_topic(self._name, tenant_prefix)}

    def _check_group(self, wanted: Values) -> None:
        """Check that the queue's group is new, or is a share group that was not set up for another purpose."""
        name = self._name
        group = self._groups.find(name)
        if group is not None and group.type != SHARE:
            raise InvalidInput(f"a queue has the name of its share group, and {name!r} is a consumer group")
        current = self._configs.describe(Resource.group(name))
        if is_queue(values_of(current)):
            return  # these settings are left from a queue whose topics were deleted
        _check_same(Resource.group(name), values_of(current), {key: wanted[key] for key in wanted if key in _stated(current)})
        if any(partition.topic != name for partition in self._shares.starts([name])[name]):
            raise InvalidInput(f"a queue has the name of its share group, and {name!r} reads other topics. Choose another name")
        if (count := sum(map(len, self._skipped_jobs().values()))) > EARLY_JOBS_MAX:
            raise InvalidInput(
                f"share group {name!r} has skipped {count:,} records of its topic, which a queue would run as jobs. "
                f"Choose another name. To run all records, stop the workers and run `quorumlog groups delete {name}` first"
            )

    def _configure_group(self, wanted: Values) -> None:
        """Make the group a queue, and deliver the jobs that were sent before an early worker started."""
        resource = Resource.group(self._name)
        current = self._configs.describe(resource)
        if not is_queue(values_of(current)) and self._groups.find(self._name) is not None:
            # Without its assignor the group is no queue yet, so an interrupted creation comes here again.
            self._configs.alter(resource, {key: value for key, value in wanted.items() if key != "share.assignor"})
            for partition, offsets in self._skipped_jobs().items():
                # The last ones come first, so that the skipped offsets remain at the start of the partition.
                for start in reversed(range(0, len(offsets), REPLAYED_RECORDS_MAX)):
                    self._deliver(partition, offsets[start : start + REPLAYED_RECORDS_MAX])
        self._configs.alter(resource, {**wanted, DELIVERY_PAUSED: None} if DELIVERY_PAUSED in _stated(current) else wanted)

    def _skipped_jobs(self) -> dict[TopicPartition, range]:
        """Return the offsets before the start of the group, which is the end of the topic unless the group is a queue."""
        counts = self._shares.skipped(self._name) if self._groups.find(self._name) else {}
        return {partition: range(first, counts[partition]) for partition, (first, _) in self._topics.watermarks(counts).items()}

    def _deliver(self, partition: TopicPartition, offsets: range) -> None:
        """Deliver skipped records. The leader refuses a range in which an offset has no record, so such a range is divided."""
        try:
            self._shares.redeliver(self._name, partition, offsets, 1)
        except PartialFailure as failure:
            if failure.code is not ErrorCode.invalid_record_state:
                raise
            if half := len(offsets) // 2:
                self._deliver(partition, offsets[half:])
                self._deliver(partition, offsets[:half])

    def _store_positions(self, name: str) -> None:
        """Store start offsets for the queue's share group, so that it exists and has a lag before a worker runs."""
        partitions = self._topics.describe(name).places()
        starts = self._shares.starts([name])[name]
        try:
            if missing := {partition: 0 for partition in partitions if partition not in starts}:
                self._shares.reset(name, missing)
        except PartialFailure as failure:
            if failure.code is not ErrorCode.non_empty_group:  # a worker that has joined begins at the start, too
                raise next(iter(failure.errors.values())) from None


def dead_letter_settings(tenant: Tenant | None) -> Values:
    """Return the settings of a new dead-letter topic, which keeps each record for as long as its tenant allows."""
    return {**KEEPING_ALL, **UNLIMITED, RETENTION: _longest_ms(tenant), TAKES_DEAD_LETTERS: True}


def _longest_ms(tenant: Tenant | None) -> int:
    return int((tenant.limits if tenant else {}).get(RETENTION_MAX, -1))


def _deduplication(tenant: Tenant | None) -> Values:
    """Return the settings with which a new queue drops retries."""
    requested_ms = int(tenant.defaults.get(WINDOW.name, 0)) if tenant else 0
    return {WINDOW.name: max(requested_ms, WINDOW_MS)}


def _stated(settings: Settings) -> set[str]:
    """Return the names of the settings that are set on the topic or group itself."""
    return {name for name, setting in settings.items() if setting.source in ("topic", "group")}


def _differing(current: Mapping[str, str], wanted: Values) -> dict[str, str]:
    return {key: as_text(value) for key, value in wanted.items() if current.get(key) != as_text(value)}


def _differences(current: Mapping[str, str], differing: Mapping[str, str]) -> str:
    return "; ".join(f"{key} is {current.get(key) or 'empty'}, not {text}" for key, text in differing.items())


def _command(resource: Resource, differing: Mapping[str, str]) -> str:
    changes = " ".join(f"--set {key}={text}" for key, text in differing.items())
    return f"quorumlog configs alter {resource.kind.name.lower()} {resource.name} {changes}"


def _check_same(resource: Resource, current: Mapping[str, str], wanted: Values) -> None:
    """Raise InvalidInput if a resource's current settings differ from the wanted ones."""
    if differing := _differing(current, wanted):
        raise InvalidInput(
            f"{resource} exists with other settings than this queue needs: {_differences(current, differing)}. "
            f"Choose another name or other options, or run `{_command(resource, differing)}`"
        )
