"""Where the value of each metric comes from. Nothing here runs before somebody reads the metrics.

Each function returns observations by the metric's name, as `declared.py` has it. They run on a thread beside the event loop, so
they copy a collection that changes (`list`, `dict`) before they go through it.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorumlog.coordinators.deliveries.deliveries import Deliveries
from quorumlog.metadata.access.quotas import CONSUMER_BYTE_RATE, PRODUCER_BYTE_RATE
from quorumlog.metadata.configs.tenant import DEFAULT_PARTITIONS, DEFAULT_REPLICAS, tenants_of
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.partitions.dedup.dedup import Dedup
from quorumlog.partitions.partition import Partition, Role
from quorumlog.registry.state import State
from quorumlog.wire.catalogue import api_name

from ..compaction.compactor import Compactor
from ..coordination.schedules import Runner
from ..kafka.clients import Clients
from ..kafka.dispatch import Dispatcher
from ..kafka.services import Services
from ..measures.decisions import Decisions
from ..measures.durations import Durations
from ..measures.requests import PHASES
from ..measures.starvation import Starvation
from ..mirroring.led import LedCopy
from ..mirroring.mirrors import Mirrors
from ..tiering.tiering import Tiering


class Observation(NamedTuple):
    """The value of one series. OpenTelemetry's class of this name would load its library at the start of each node."""

    value: float
    attributes: Mapping[str, str | int] | None = None


Observe = Callable[[], Iterable[Observation]]
Labelled = tuple[dict[str, str], Durations]
ObserveDurations = Callable[[], Iterable[Labelled]]


@dataclass(frozen=True, slots=True)
class Sources:
    """The parts of a node that have metrics."""

    services: Services
    compactor: Compactor
    dispatcher: Dispatcher
    clients: Clients
    decisions: Decisions
    starvation: Starvation
    is_controller: Callable[[], bool]
    schemas: Callable[[], State | None]
    """What the registry holds; None if another node leads it."""
    schema_answers: Mapping[int, int]
    """How many answers the registry gave to clients here, by the status of HTTP."""
    expiries: Callable[[], Mapping[str, float]]
    """The Unix time at which each certificate expires, by its use."""


def observers(sources: Sources) -> dict[str, Observe]:
    """Gauges and counters."""
    services = sources.services
    return {
        **_of_clients(services, sources.dispatcher, sources.clients),
        **_of_partitions(services, sources.decisions),
        **_of_cluster(services, sources.is_controller),
        **_of_disk(services, sources.compactor),
        **_of_dedup(services),
        **_of_tiering(services.tiering),
        **_of_mirrors(services.mirrors),
        **_of_tenants(services),
        **_of_delays(services),
        **_of_shares(services),
        **_of_registry(sources.schemas, sources.schema_answers),
        "processor.wait": _one(lambda: sources.starvation.waited_s),
        "starved": _one(lambda: int(sources.starvation.is_starved)),
        "certificate.expiry": lambda: [Observation(at, {"use": use}) for use, at in sources.expiries().items()],
    }


def observers_of_durations(sources: Sources) -> dict[str, ObserveDurations]:
    """Histograms."""
    times = sources.clients.times

    def by_phase() -> Iterator[Labelled]:
        for key, of_api in list(times.by_api.items()):
            for phase, durations in zip(PHASES, of_api.phases, strict=True):
                yield {"api": api_name(key), "phase": phase}, durations

    return {
        "request.duration": lambda: [({"api": api_name(key)}, of_api.total) for key, of_api in list(times.by_api.items())],
        "request.phase.duration": by_phase,
        "flush.duration": lambda: [({}, sources.services.replicas.effects.flusher.durations)],
        "event_loop.lag": lambda: [({}, sources.starvation.lags)],
    }


def _one(value: Callable[[], float]) -> Observe:
    return lambda: [Observation(value())]


def _by(label: str, values: Callable[[], Mapping[str, float]]) -> Observe:
    return lambda: [Observation(value, {label: name}) for name, value in dict(values()).items()]


def _of_clients(services: Services, dispatcher: Dispatcher, clients: Clients) -> dict[str, Observe]:
    traffic, results = services.traffic, services.authenticator.results

    def known(counts: Mapping[str, int]) -> Callable[[], Mapping[str, int]]:
        def read() -> Mapping[str, int]:
            traffic.forget(services.image.topic)
            return counts

        return read

    return {
        "requests": _by("api", lambda: dispatcher.requests),
        "topic.received": _by("topic", known(traffic.bytes_in)),
        "topic.records": _by("topic", known(traffic.records_in)),
        "topic.sent": _by("topic", known(traffic.bytes_out)),
        "topic.refused": _by("topic", known(traffic.refused)),
        "connections": _one(lambda: len(clients.connections)),
        "connections.refused": _one(lambda: clients.connections_refused),
        "requests.refused": _one(lambda: clients.refused),
        "requests.held": _one(lambda: clients.requests.bytes),
        "answers.held": _one(lambda: clients.answers.bytes),
        "throttled": _by("quota", lambda: services.throttling.throttled_s),
        "authentications": lambda: [
            Observation(count, {"mechanism": mechanism, "result": "accepted" if is_right else "failed"})
            for (mechanism, is_right), count in dict(results).items()
        ],
        "audit.lost": _one(lambda: services.audit.lost_bytes),
    }


def _of_partitions(services: Services, decisions: Decisions) -> dict[str, Observe]:
    replicas = services.replicas

    def led() -> Iterable[Partition]:
        return (partition for partition in list(replicas.by_id.values()) if partition.role is Role.LEADER)

    def under_replicated() -> int:
        """Replicas that a reassignment is adding do not count as missing."""
        states = (services.image.partition(*partition.tp) for partition in led())
        return sum(len(state.isr) < len(state.original) for state in states if state is not None)

    def by_role() -> Mapping[str, int]:
        roles = Counter(partition.role for partition in list(replicas.by_id.values()))
        return {role.value: roles[role] for role in Role}

    def of_each(offset: Callable[[Partition], int]) -> Observe:
        return lambda: [
            Observation(offset(partition), {"topic": partition.tp.topic, "partition": partition.tp.partition})
            for partition in list(replicas.by_id.values())
        ]

    return {
        "partitions": _by("role", by_role),
        "partitions.under_replicated": _one(under_replicated),
        "partitions.under_min_isr": _one(lambda: sum(len(one.isr) < one.min_insync_replicas for one in led())),
        "partitions.damaged": _one(lambda: sum(one.damage is not None for one in list(replicas.by_id.values()))),
        "isr.shrinks": _one(lambda: decisions.isr_shrinks),
        "isr.expands": _one(lambda: decisions.isr_expands),
        "leader.elections": _one(lambda: decisions.elections),
        "replication.received": _one(lambda: replicas.received_bytes),
        "partition.log_end_offset": of_each(lambda partition: partition.log_end_offset),
        "partition.high_watermark": of_each(lambda partition: partition.high_watermark),
        "partition.log_start_offset": of_each(lambda partition: partition.log_start_offset),
    }


class Leaderships:
    """Counts partitions over the whole image. It counts again only if a topic has changed."""

    def __init__(self) -> None:
        self._topics: object = None
        self.offline = 0
        self.not_preferred = 0

    def count(self, image: Image) -> "Leaderships":
        if image.topics is not self._topics:
            states = [state for topic in image.topics.values() for state in topic.partitions.values()]
            self.offline = sum(state.leader == NO_LEADER for state in states)
            self.not_preferred = sum(state.leader not in (NO_LEADER, state.replicas[0]) for state in states)
            self._topics = image.topics  # last: another thread may read, too
        return self


def _of_cluster(services: Services, is_controller: Callable[[], bool]) -> dict[str, Observe]:
    leaderships = Leaderships()

    def on_controller(observe: Observe) -> Observe:
        return lambda: observe() if is_controller() else []

    def by_state() -> Mapping[str, int]:
        fenced = sum(broker.fenced for broker in services.image.brokers.values())
        return {"active": len(services.image.brokers) - fenced, "fenced": fenced}

    def term() -> Iterable[Observation]:
        """Nothing before the node knows it: a rise from 0 would count as many elections."""
        return [Observation(int(services.cluster.term))] if services.cluster.term and services.quorum.is_voter else []

    return {
        "controller.active": _one(lambda: int(is_controller())),
        "controller.term": term,
        "partitions.offline": on_controller(_one(lambda: leaderships.count(services.image).offline)),
        "partitions.not_preferred": on_controller(_one(lambda: leaderships.count(services.image).not_preferred)),
        "brokers": on_controller(_by("state", by_state)),
        "broker.fenced": _one(lambda: int(services.session.fenced)),
        "broker.probation": _one(lambda: int(services.image.is_on_probation(services.config.node_id))),
        "metadata.index": _one(lambda: services.image.index),
    }


def _of_disk(services: Services, compactor: Compactor) -> dict[str, Observe]:
    space, flusher, scrubber = services.space, services.replicas.effects.flusher, services.scrubber
    return {
        "disk.size": _one(lambda: space.total),
        "disk.free": _one(lambda: space.free),
        "disk.low": _one(lambda: int(space.is_low)),
        "flush.rounds": _one(lambda: flusher.rounds),
        "flush.files": _one(lambda: flusher.files_synced),
        "scrub.read": _one(lambda: scrubber.bytes_read),
        "scrub.damaged": _one(lambda: scrubber.damaged),
        "scrub.left": _one(scrubber.left_bytes),
        "compaction.passes": _one(lambda: compactor.passes),
        "compaction.failures": _one(lambda: compactor.failures),
        "compaction.unreadable": _one(lambda: compactor.unreadable),
        "compaction.read": _one(lambda: compactor.bytes_read),
        "compaction.kept": _one(lambda: compactor.bytes_kept),
    }


def _of_tenants(services: Services) -> dict[str, Observe]:
    storage, throttling = services.tenant_storage, services.throttling

    def used(quota: str) -> Observe:
        return _by("tenant", lambda: {key[0]: rate.used for key, rate in dict(throttling.of_tenants).items() if key[1] == quota})

    return {
        "tenant.partitions": _by("tenant", lambda: {name: one.partitions for name, one in storage.usage.items()}),
        "tenant.stored": _by("tenant", lambda: {name: one.stored_bytes for name, one in storage.usage.items()}),
        "tenant.limit": lambda: [
            Observation(value, {"tenant": name, "limit": limit})
            for name, tenant in tenants_of(services.image).by_name.items()
            for limit, value in tenant.numbers.items()
            if limit not in (DEFAULT_PARTITIONS, DEFAULT_REPLICAS)
        ],
        "tenant.produced": used(PRODUCER_BYTE_RATE),
        "tenant.fetched": used(CONSUMER_BYTE_RATE),
        "tenant.throttled": lambda: [
            Observation(rate.throttled_s, {"tenant": name, "quota": quota})
            for (name, quota), rate in dict(throttling.of_tenants).items()
        ],
        "tenant.refused.batches": _by("tenant", lambda: storage.refused),
    }


def _of_mirrors(mirrors: Mirrors) -> dict[str, Observe]:
    def of(value: Callable[[list[LedCopy]], float]) -> Observe:
        return _by("mirror", lambda: {name: value(mirrors.led_of(name)) for name in mirrors.names})

    return {
        "mirror.lag.records": of(lambda led: sum(max(0, one.lag_records) for one in led)),
        "mirror.lag": of(lambda led: max((one.lag_ms for one in led), default=0) / 1000),
        "mirror.stopped.partitions": of(lambda led: sum(one.is_stopped for one in led)),
        "mirror.problems": _by("mirror", lambda: {name: len(mirrors.problems_of(name)) for name in mirrors.names}),
    }


def _of_tiering(tiering: Tiering | None) -> dict[str, Observe]:
    """No series on a node without an object store."""

    def of(value: Callable[[Tiering], float]) -> Observe:
        return lambda: [] if tiering is None else [Observation(value(tiering))]

    return {
        "remote.failing": of(lambda tiering: int(tiering.health.error is not None)),
        "remote.failures": of(lambda tiering: tiering.health.failure_count),
        "remote.uploaded": of(lambda tiering: tiering.uploaded_bytes),
        "remote.downloaded": of(lambda tiering: tiering.cache.downloaded_bytes),
        "remote.size": of(lambda tiering: tiering.remote_bytes),
        "remote.lag": of(lambda tiering: tiering.lag_bytes),
        "remote.wait": of(lambda tiering: tiering.lag_s),
        "remote.cache": of(lambda tiering: tiering.cache.size),
    }


def _of_dedup(services: Services) -> dict[str, Observe]:
    """For topics with deduplication, by partition: a sum over a topic's partitions would fall when one of them moves away."""

    def of_each(count: Callable[[Dedup], int]) -> Observe:
        return lambda: [
            Observation(count(partition.dedup), {"topic": partition.tp.topic, "partition": partition.tp.partition})
            for partition in list(services.replicas.by_id.values())
            if partition.dedup is not None
        ]

    return {
        "dedup.dropped": of_each(lambda one: one.dropped),
        "dedup.ids": of_each(lambda one: len(one.ids)),
        "dedup.forgotten": of_each(lambda one: one.ids.forgotten_early),
    }


def _of_shares(services: Services) -> dict[str, Observe]:
    shares = services.shares

    def served() -> Iterator[tuple[dict[str, str | int], Partition, Deliveries]]:
        for share in shares:
            if (deliveries := share.deliveries) is not None:
                tp = share.partition.tp
                yield {"group": share.group_id, "topic": tp.topic, "partition": tp.partition}, share.partition, deliveries

    def records() -> Iterator[Observation]:
        for labels, _, one in served():
            sizes = one.locked.size, one.backing_off.size, one.blocked.size, one.archiving.size
            for state, size in zip(("acquired", "backing_off", "waiting_for_key", "archiving"), sizes, strict=True):
                yield Observation(size, labels | {"state": state})

    return {
        "share.sessions": _one(lambda: len(shares.sessions)),
        "share.outcomes": lambda: [
            Observation(count, {"group": group, "outcome": outcome})
            for group, counts in dict(shares.outcomes).items()
            for outcome, count in dict(counts).items()
        ],
        "share.records": records,
        "share.lag": lambda: [
            Observation(max(0, partition.high_watermark - one.end_offset) + one.unfinished, labels)
            for labels, partition, one in served()
        ],
    }


def _of_delays(services: Services) -> dict[str, Observe]:
    def of_led(value: Callable[[Runner], float]) -> Observe:
        return lambda: [
            Observation(value(runner), {"topic": partition.tp.topic, "partition": partition.tp.partition})
            for partition, runner in dict(services.schedules.runners).items()
            if partition.role is Role.LEADER
        ]

    def overdue_s(runner: Runner) -> float:
        due_ms = runner.next_due_ms
        return 0.0 if due_ms is None else max(0, services.clock.wall_ms() - due_ms) / 1000

    return {
        "delays.waiting": of_led(lambda runner: runner.schedule.table.count),
        "delays.size": of_led(lambda runner: runner.schedule.table.size),
        "delays.overdue": of_led(overdue_s),
        "delays.delivered": of_led(lambda runner: runner.delivered),
    }


def _of_registry(schemas: Callable[[], State | None], answers: Mapping[int, int]) -> dict[str, Observe]:
    def of_leader(count: Callable[[State], int]) -> Observe:
        return lambda: [Observation(count(state)) for state in (schemas(),) if state is not None]

    return {
        "registry.requests": lambda: [Observation(count, {"status": str(status)}) for status, count in dict(answers).items()],
        "registry.subjects": of_leader(lambda state: len(state.subjects)),
        "registry.schemas": of_leader(lambda state: len(state.places)),
    }
