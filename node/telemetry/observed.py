"""Where the value of each metric comes from. Nothing here runs before somebody reads the metrics.

Each function returns observers by the metric's name, as `declared.py` has it. The features have their own.
"""

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

from quorumlog.metadata.access.quotas import CONSUMER_BYTE_RATE, PRODUCER_BYTE_RATE
from quorumlog.metadata.configs.subscription import OUTAGE, RUNNING
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.partitions.dedup.dedup import Dedup
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.subscriptions import state_of
from quorumlog.wire.catalogue import api_name
from quorumlog.wire.values import Value

from ..budgets import Budgets
from ..compaction.compactor import Compactor
from ..features.feature import NodeFeature
from ..kafka.clients import ClientConnections
from ..kafka.dispatch import Dispatcher
from ..kafka.services import Services
from ..measures.decisions import Decisions
from ..measures.durations import Durations
from ..measures.metrics import Observation, Observe, by_label, labels_of, single
from ..measures.requests import PHASES
from ..measures.starvation import Starvation
from ..refresh_hints.sender import HintSender
from ..repair.replica_comparer import ReplicaComparer
from ..repair.scrubber import Scrubber
from ..reports.findings import NodeFindings

Labelled = tuple[dict[str, str], Durations]
ObserveDurations = Callable[[], Iterable[Labelled]]


class Sources(Value, frozen=True):
    """The parts of a node that have metrics."""

    services: Services
    compactor: Compactor
    scrubber: Scrubber
    replica_comparer: ReplicaComparer
    dispatcher: Dispatcher
    hint_sender: HintSender
    clients: ClientConnections
    budgets: Budgets
    findings: NodeFindings
    decisions: Decisions
    starvation: Starvation
    is_controller: Callable[[], bool]
    features: Iterable[NodeFeature]
    schema_answers: Mapping[int, int]
    """The number of responses that this node's schema registry has sent, by HTTP status."""
    expiries: Callable[[], Mapping[str, float]]
    """The Unix time at which each certificate expires, by its use."""


def observers(sources: Sources) -> dict[str, Observe]:
    """Return the observers of all gauges and counters, by the name of the metric."""
    services = sources.services
    answers = sources.schema_answers
    usages = sources.budgets.usages
    return {
        **_of_clients(services, sources.dispatcher, sources.clients),
        "budget.used": by_label("setting", lambda: {usage.setting: usage.used for usage in usages()}),
        "budget.limit": by_label("setting", lambda: {usage.setting: usage.limit for usage in usages()}),
        "budget.exhausted": by_label("setting", lambda: {usage.setting: int(bool(usage.effect)) for usage in usages()}),
        "findings": sources.findings.observe,
        "refresh.hints": single(lambda: sources.hint_sender.hint_count),
        **_of_partitions(services, sources.decisions),
        "partitions.differing": single(sources.replica_comparer.differing_count),
        **_of_cluster(services, sources.is_controller),
        **_of_disk(services, sources.compactor, sources.scrubber),
        **_of_dedup(services),
        **_of_tenant_rates(services),
        **{name: observe for feature in sources.features for name, observe in feature.observers().items()},
        "subscription.state": _subscription_states(services, sources.is_controller),
        "registry.requests": by_label("status", lambda: {str(status): count for status, count in dict(answers).items()}),
        "processor.wait": single(lambda: sources.starvation.waited_s),
        "starved": single(lambda: int(sources.starvation.is_starved)),
        "certificate.expiry": lambda: [Observation(expiry, {"use": use}) for use, expiry in sources.expiries().items()],
    }


def observers_of_durations(sources: Sources) -> dict[str, ObserveDurations]:
    """Return the observers of all histograms, by the name of the metric."""
    times = sources.clients.times

    def by_phase() -> Iterator[Labelled]:
        for api_key, api_times in list(times.by_api.items()):
            for phase, durations in zip(PHASES, api_times.phases, strict=True):
                yield {"api": api_name(api_key), "phase": phase}, durations

    return {
        "request.duration": lambda: [
            ({"api": api_name(api_key)}, api_times.total) for api_key, api_times in list(times.by_api.items())
        ],
        "request.phase.duration": by_phase,
        "flush.duration": lambda: [({}, sources.services.replicas.effects.flusher.durations)],
        "event_loop.lag": lambda: [({}, sources.starvation.lags)],
    }


def _of_clients(services: Services, dispatcher: Dispatcher, clients: ClientConnections) -> dict[str, Observe]:
    traffic = services.writes.traffic
    results = services.authenticator.results

    def known(counts: Mapping[str, int]) -> Callable[[], Mapping[str, int]]:
        """Return a function that drops the counts of deleted topics, and then returns `counts`."""

        def read() -> Mapping[str, int]:
            traffic.forget(services.image.topic)
            return counts

        return read

    return {
        "requests": by_label("api", lambda: dispatcher.requests),
        "topic.received": by_label("topic", known(traffic.bytes_in)),
        "topic.records": by_label("topic", known(traffic.records_in)),
        "topic.sent": by_label("topic", known(traffic.bytes_out)),
        "topic.refused": by_label("topic", known(traffic.refused)),
        "connections": single(lambda: len(clients.connections)),
        "connections.refused": single(lambda: clients.connections_refused),
        "requests.refused": single(lambda: clients.refused),
        "requests.held": single(lambda: clients.requests.bytes),
        "answers.held": single(lambda: clients.responses.bytes),
        "throttled": by_label("quota", lambda: services.throttling.throttled_s),
        "authentications": lambda: [
            Observation(count, {"mechanism": mechanism, "result": "accepted" if is_accepted else "failed"})
            for (mechanism, is_accepted), count in dict(results).items()
        ],
    }


def _of_partitions(services: Services, decisions: Decisions) -> dict[str, Observe]:
    replicas = services.replicas

    def led() -> Iterable[Partition]:
        return (partition for partition in list(replicas.by_id.values()) if partition.role is ReplicaRole.LEADER)

    def under_replicated() -> int:
        """Count the led partitions that have replicas out of sync, ignoring those that a reassignment is adding."""
        states = (services.image.partition(*partition.tp) for partition in led())
        return sum(len(state.isr) < len(state.original) for state in states if state is not None)

    def by_role() -> Mapping[str, int]:
        roles = Counter(partition.role for partition in list(replicas.by_id.values()))
        return {role.value: roles[role] for role in ReplicaRole}

    def topic_sizes() -> Mapping[str, int]:
        sizes = Counter[str]()
        for partition in list(replicas.by_id.values()):
            sizes[partition.tp.topic] += partition.size
        return sizes

    def of_each(offset: Callable[[Partition], int]) -> Observe:
        return lambda: [Observation(offset(partition), labels_of(partition.tp)) for partition in list(replicas.by_id.values())]

    def damaged() -> int:
        unusable = (partition for partition in list(replicas.by_id.values()) if partition.damage is not None)
        return len({*unusable, *services.range_repairs.corrupt_partitions()})

    return {
        "partitions": by_label("role", by_role),
        "partitions.under_replicated": single(under_replicated),
        "partitions.under_min_isr": single(
            lambda: sum(len(partition.isr) < partition.min_insync_replicas for partition in led())
        ),
        "partitions.damaged": single(damaged),
        "logs.diverged": single(services.strays.diverged_count),
        "isr.shrinks": single(lambda: decisions.isr_shrinks),
        "isr.expands": single(lambda: decisions.isr_expands),
        "leader.elections": single(lambda: decisions.elections),
        "replication.received": single(lambda: replicas.received_bytes),
        "topic.size": by_label("topic", topic_sizes),
        "partition.log_end_offset": of_each(lambda partition: partition.log_end_offset),
        "partition.high_watermark": of_each(lambda partition: partition.high_watermark),
        "partition.log_start_offset": of_each(lambda partition: partition.log_start_offset),
    }


class Leaderships:
    """Cached counts of the cluster's partitions that have no leader, or are not led by their preferred replica."""

    def __init__(self) -> None:
        self._topics: object = None
        self.offline = 0
        self.not_preferred = 0

    def count(self, image: Image) -> Leaderships:
        """Update the counts if the image's topics have changed, and return this object."""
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

    def broken_links() -> Iterable[Observation]:
        return [
            Observation(1, {"source": str(link.source), "target": str(link.target), "address": link.address})
            for link in services.image.links.broken
        ]

    def term() -> Iterable[Observation]:
        """Observe a voter's Raft term. An unknown term is left out, because a rise from 0 would look like many elections."""
        return [Observation(int(services.cluster.term))] if services.cluster.term and services.quorum.is_voter else []

    return {
        "controller.active": single(lambda: int(is_controller())),
        "controller.term": term,
        "partitions.offline": on_controller(single(lambda: leaderships.count(services.image).offline)),
        "partitions.not_preferred": on_controller(single(lambda: leaderships.count(services.image).not_preferred)),
        "brokers": on_controller(by_label("state", by_state)),
        "broker.fenced": single(lambda: int(services.session.fenced or services.session.is_outdated)),
        "link.broken": on_controller(broken_links),
        "broker.probation": single(lambda: int(services.image.is_on_probation(services.config.node_id))),
        "metadata.index": single(lambda: services.image.index),
    }


def _subscription_states(services: Services, is_controller: Callable[[], bool]) -> Observe:
    """Return the observer of the state of each push subscription, which reports only on the active controller.

    It has an authorizer of its own, because the threads that read metrics must not write to the cache of the node's authorizer.
    """
    authorizer = Authorizer(lambda: services.image, services.authorizer.policy)
    lock = threading.Lock()

    def observe(name: str, settings: Mapping[str, str]) -> Observation:
        with lock:
            state = state_of(authorizer, name, settings)
        return Observation(1, {"group": name, "state": "failing" if state == RUNNING and OUTAGE in settings else state})

    return lambda: (
        [observe(*subscription) for subscription in services.image.subscription_configs.items()] if is_controller() else []
    )


def _of_disk(services: Services, compactor: Compactor, scrubber: Scrubber) -> dict[str, Observe]:
    space = services.space
    flusher = services.replicas.effects.flusher
    return {
        "disk.size": single(lambda: space.total),
        "disk.free": single(lambda: space.free),
        "disk.low": single(lambda: int(space.is_low)),
        "flush.rounds": single(lambda: flusher.rounds),
        "flush.files": single(lambda: flusher.files_synced),
        "scrub.read": single(lambda: scrubber.bytes_read),
        "scrub.damaged": single(lambda: scrubber.damaged),
        "scrub.left": single(scrubber.left_bytes),
        "compaction.passes": single(lambda: compactor.passes),
        "compaction.failures": single(lambda: compactor.failures),
        "compaction.unreadable": single(lambda: compactor.unreadable),
        "compaction.read": single(lambda: compactor.bytes_read),
        "compaction.kept": single(lambda: compactor.bytes_kept),
    }


def _of_tenant_rates(services: Services) -> dict[str, Observe]:
    throttling = services.throttling

    def used(quota: str) -> Observe:
        return by_label(
            "tenant", lambda: {key[0]: rate.used for key, rate in dict(throttling.of_tenants).items() if key[1] == quota}
        )

    return {
        "tenant.produced": used(PRODUCER_BYTE_RATE),
        "tenant.fetched": used(CONSUMER_BYTE_RATE),
        "tenant.throttled": lambda: [
            Observation(rate.throttled_s, {"tenant": name, "quota": quota})
            for (name, quota), rate in dict(throttling.of_tenants).items()
        ],
    }


def _of_dedup(services: Services) -> dict[str, Observe]:
    """Return the observers of deduplication. They report by partition, because a topic's sum would fall when one moves away."""

    def of_each(count: Callable[[Dedup], int]) -> Observe:
        return lambda: [
            Observation(count(partition.dedup), labels_of(partition.tp))
            for partition in list(services.replicas.by_id.values())
            if partition.dedup is not None
        ]

    return {
        "dedup.dropped": of_each(lambda dedup: dedup.dropped),
        "dedup.ids": of_each(lambda dedup: len(dedup.ids)),
    }
