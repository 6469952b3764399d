"""Job queues: `Admin.queues`. A queue is a topic, a share group of the same name, and a dead-letter topic."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from quorumlog.metadata.configs.share import (
    DEAD_LETTER_TOPIC,
    DELIVERY_PAUSED,
    MEMBER_LOCKS_MAX,
)
from quorumlog.metadata.features.delays import DELAY_ENABLE
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.ids import TopicPartition

from .configs import Configs, Kind, Resource, values_of
from .consent import require_consent
from .delays import Delays
from .errors import InvalidInput, NotFound, Refused, Unavailable, Unsupported, if_permitted
from .features import Features
from .groups import Groups
from .queue_creation import JOB_TIMEOUT_MS, QueueCreation, is_queue
from .shares import SHARE, Deliveries, Shares
from .suggest import unknown
from .topics import Topics
from .transport import Transport, in_parallel

__all__ = ["Queue", "Queues", "RunningJob"]


@dataclass(frozen=True, slots=True)
class RunningJob:
    """A job that a worker has locked, with the age of the lock."""

    partition: int
    offset: int
    member: str
    age_s: float


@dataclass(frozen=True, slots=True)
class Queue:
    """The settings of a queue, and the numbers of its jobs in each state.

    `waiting` is None if a leader does not respond. With `is_estimate`, it is an upper bound, because the leaders have read only
    the start of a large backlog. `locks` has the oldest running jobs of each partition.

    `accepted`, `dead`, `expired` and `deleted` (by retention) count since the group's last reset. A replay lowers none of them.
    `deleted` is an upper bound: it counts offsets, which include transaction markers and the entries of delayed jobs.
    """

    name: str
    dead_letters: str
    job_timeout_ms: int
    attempts: int
    jobs_per_worker: int
    is_ordered: bool
    workers: int
    waiting: int | None
    running: int
    backing_off: int
    accepted: int
    dead: int
    expired: int
    deleted: int
    locks: Sequence[RunningJob]
    is_paused: bool = False
    hung_workers: Sequence[str] = ()  # member ids of workers with a job that has exceeded the job timeout
    is_estimate: bool = False


def hung_workers(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> list[str]:
    """Return the member ids of the workers with a job that has exceeded the job timeout, whether or not they renew its lock."""
    hung = {member for part in deliveries for member in part.hung_members}
    if is_queue(settings):
        timeout_s = int(settings["share.record.lock.duration.ms"]) / 1000
        locks = [lock for part in deliveries for lock in part.locks]
        held = Counter(lock.member for lock in locks)
        turns_max = int(settings[MEMBER_LOCKS_MAX])  # a worker may run so many jobs one after the other
        hung |= {lock.member for lock in locks if lock.age_s > timeout_s * min(held[lock.member], turns_max)}
    return sorted(hung)


class Queues:
    """Creates, describes, pauses, purges and deletes job queues. Each method raises AdminError."""

    def __init__(self, transport: Transport, topics: Topics, configs: Configs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs
        self._delays = Delays(transport, topics, configs)
        self._groups = Groups(transport)
        self._shares = Shares(transport)
        self._features = Features(transport)

    def create(
        self,
        name: str,
        *,
        job_timeout_ms: int = JOB_TIMEOUT_MS,
        attempts: int | None = None,
        backoff_ms: int | None = None,
        jobs_per_worker: int = 1,
        is_ordered: bool = False,
        partitions: int = 1,
        retention_ms: int | None = None,
        has_delays: bool | None = None,
        validate_only: bool = False,
    ) -> str:
        """Create the parts of a queue that are missing, and return the name of its dead-letter topic.

        By default, a job gets 10 attempts of 15 minutes, the first backoff is 2 s, a worker holds one job, and there is one
        partition. A job stays until it is finished and 14 days old. With `retention_ms`, each job is deleted at that age instead,
        even if it is unfinished. Dead-letter records have no limit. A tenant's limit applies to both topics.

        A new queue has delays, unless `has_delays` is False.

        Workers and jobs may arrive first. An existing queue keeps its settings, and a warning is logged if they differ from the
        options; only `is_ordered` and `has_delays` are switched on. If the name is used for another purpose, nothing is created.
        With `validate_only`, the same errors are raised, and nothing is changed.
        """
        for what, number in {"jobs per worker": jobs_per_worker, "partitions": partitions, "retention": retention_ms}.items():
            if number is not None and number < 1:
                raise InvalidInput(f"the {what} of queue {name!r} must be above 0, not {number}")
        self._check_quorumlog("queues")
        # A default is no request, so it neither replaces nor questions the setting of an existing queue.
        of_group = _given(
            {
                MEMBER_LOCKS_MAX: None if jobs_per_worker == 1 else jobs_per_worker,
                "share.record.lock.duration.ms": None if job_timeout_ms == JOB_TIMEOUT_MS else job_timeout_ms,
                "share.delivery.count.limit": attempts,
                "share.backoff.ms": backoff_ms,
                "share.ordering": "key" if is_ordered else None,
            }
        )
        of_topic = _given({"retention.ms": retention_ms, DELAY_ENABLE: has_delays})
        count = None if partitions == 1 else partitions
        creation = QueueCreation(self._transport, name, of_group=of_group, of_topic=of_topic, partitions=count)
        return creation.run(validate_only=validate_only)

    def check_for_workers(self, names: Iterable[str]) -> None:
        """Raise AdminError unless quorumlog's own workers can run the jobs of these queues."""
        self._check_quorumlog("workers")
        for name in names:
            settings = if_permitted(partial(self._configs.describe, Resource.group(name)))
            if self._topics.find(name) is None or (settings is not None and not is_queue(values_of(settings))):
                raise NotFound(f"there is no queue {name!r}; `quorumlog queues create {name}` creates it")
            self._groups.find(name)  # fails if the user has no permission for the group

    def all(self) -> list[Queue]:
        """Return the queues that the user may describe, in the order of their names."""
        return in_parallel(self.describe, self._names())

    def describe(self, name: str) -> Queue:
        """Return the settings and the job counts of a queue. Raises NotFound, with a similar name if there is one."""
        settings = self._settings(name)
        group = self._groups.find(name)
        lags = [lag for lag in self._shares.lags(name) if lag["topic"] == name]
        unfinished = [records for lag in lags for _, records in lag["records"]]
        is_known = bool(unfinished) and len(unfinished) == len(self._topics.describe(name).partitions)
        parts = [part for part in self._shares.deliveries(name) if part.topic == name] if group else []
        begun = sum(part.in_flight + part.backing_off + part.archiving for part in parts)
        return Queue(
            name=name,
            dead_letters=settings[DEAD_LETTER_TOPIC],
            job_timeout_ms=int(settings["share.record.lock.duration.ms"]),
            attempts=int(settings["share.delivery.count.limit"]),
            jobs_per_worker=int(settings[MEMBER_LOCKS_MAX]),
            is_ordered=settings["share.ordering"] == "key",
            workers=len(group.members) if group else 0,
            waiting=max(0, sum(unfinished) - begun) if is_known else None,
            running=sum(part.in_flight for part in parts),
            backing_off=sum(part.backing_off for part in parts),
            accepted=sum(part.accepted for part in parts),
            dead=sum(part.failed for part in parts),
            expired=sum(part.expired for part in parts),
            deleted=sum(part.deleted for part in parts),
            locks=[RunningJob(part.partition, lock.offset, lock.member, lock.age_s) for part in parts for lock in part.locks],
            is_paused=settings.get(DELIVERY_PAUSED) == "true",
            hung_workers=hung_workers(parts, settings),
            is_estimate=any(lag.get("is_estimate") for lag in lags),
        )

    def pending(self, name: str) -> int:
        """Count the jobs that wait, back off or are delayed, which are those that `purge` would discard.

        For a large backlog, it is an upper bound; see `Queue.is_estimate`.
        """
        # A job that becomes due between the two requests is counted twice, and not missed.
        self._settings(name)
        delayed = sum(count.waiting for count in self._delays.counts(name))
        return delayed + self._count_due(name)

    def pause(self, name: str) -> None:
        """Stop giving jobs to the workers. Running jobs continue, and producers can add jobs."""
        self._settings(name)
        self._check_quorumlog("pauses of queues")
        self._configs.alter(Resource.group(name), {DELIVERY_PAUSED: True})

    def resume(self, name: str) -> None:
        """End the pause of a queue, if it is paused."""
        self._settings(name)
        self._configs.alter(Resource.group(name), {DELIVERY_PAUSED: None})

    def ends(self, name: str) -> dict[TopicPartition, int]:
        """Return the offsets up to which `purge` would discard jobs now."""
        watermarks = self._topics.watermarks(self._topics.describe(name).places(), committed=True)
        return {partition: end for partition, (_, end) in watermarks.items()}

    def purge(self, name: str, ends: Mapping[TopicPartition, int] | None = None) -> int:
        """Discard the jobs that wait, back off or are delayed, and return their number.

        Workers may be running. Their current jobs stay, and so do dead-letter records and the jobs from an open transaction on.
        With the `ends` of a preview, the jobs that were sent or became due since then stay, too. The number is counted as
        by `pending`, and can be off by the jobs that arrive or start during the call.
        """
        self._settings(name)
        self._check_quorumlog("purges of queues")
        # First, because a job that becomes due meanwhile is appended to the log.
        cancelled = self._delays.cancel_all(name, ends).cancelled
        due = self._count_due(name)
        for partition, end in (self.ends(name) if ends is None else ends).items():
            self._shares.purge(name, partition, end)
        kept = 0 if ends is None else self._count_due(name)
        return len(cancelled) + max(0, due - kept)

    def refuse_deletion_of_group(self, group: str, *, allows_loss: bool = False) -> None:
        """Raise InvalidInput if the group is that of a queue, whose finished and discarded jobs would run again without it.

        Call it before the group, or its position in the topic of its name, is deleted. If the user may not read whether it is a
        queue, ConsentNeeded is raised unless `allows_loss` is set.
        """
        description = self._groups.find(group)
        if description is None or description.type != SHARE:
            return
        if if_permitted(lambda: self._topics.find(group) is None):
            return
        settings = if_permitted(lambda: values_of(self._configs.describe(Resource.group(group))))
        if settings is None:
            doubt = (
                f"group {group!r} may belong to a queue, whose finished jobs would run again; "
                "to check that, the user needs DESCRIBE_CONFIGS on the group"
            )
            require_consent([doubt], is_given=allows_loss)
        elif is_queue(settings):
            raise InvalidInput(
                f"group {group!r} belongs to a queue, whose finished jobs would run again without its offsets; "
                f"`quorumlog queues delete {group}` deletes the whole queue"
            )

    def check_delete(self, name: str) -> list[str]:
        """Return the topics that `delete` would delete. A dead-letter topic stays if another group may use it."""
        dead_letter_topic = self._settings(name)[DEAD_LETTER_TOPIC]
        group = self._groups.find(name)
        if group is not None and group.members:
            raise Refused(ErrorCode.non_empty_group, f"queue {name!r} is in use; stop its workers first")
        listed = if_permitted(lambda: self._configs.resources(Kind.GROUP))
        other_groups = {resource.name for resource in listed or ()} - {name}
        readable = self._shares.settings(sorted(other_groups))
        used = {settings.get(DEAD_LETTER_TOPIC) for settings in readable.values()}
        if listed is None or readable.keys() != other_groups:
            used.add(dead_letter_topic)
        return [topic for topic in (name, dead_letter_topic) if topic and topic not in used and self._topics.find(topic)]

    def delete(self, name: str) -> None:
        """Delete a queue without workers, with its jobs and dead-letter records. An interrupted deletion can be repeated."""
        topics = self.check_delete(name)
        resource = Resource.group(name)
        if self._groups.find(name) is not None:
            self._groups.delete(name)
        for topic in topics:
            self._topics.delete(topic)
        self._configs.alter(resource, dict.fromkeys(self._configs.describe(resource)))

    def _count_due(self, name: str) -> int:
        """Count the jobs that wait or back off, with retries while a leader does not respond."""

        def attempt() -> int:
            queue = self.describe(name)
            if queue.waiting is None:
                raise Unavailable(f"the jobs of queue {name!r} cannot be counted, because a leader does not respond")
            return queue.waiting + queue.backing_off

        return self._transport.persist(attempt)

    def _check_quorumlog(self, subject: str) -> None:
        if not self._features.is_quorumlog():
            raise Unsupported(f"{subject} need a quorumlog cluster")

    def _settings(self, name: str) -> dict[str, str]:
        """Return the settings of the queue's group. Raises NotFound if it is not a queue."""
        if not is_queue(settings := values_of(self._configs.describe(Resource.group(name)))):
            raise NotFound(unknown("queue", name, self._names()))
        return settings

    def _names(self) -> list[str]:
        topics = self._topics.all()
        share_groups = self._shares.settings(self._groups.all(of_type=SHARE))
        return [name for name, settings in share_groups.items() if name in topics and is_queue(settings)]


def _given(options: Mapping[str, str | int | None]) -> dict[str, str | int]:
    return {name: value for name, value in options.items() if value is not None}
