"""From a fault to the next acknowledged and the next read record: nodes killed, stopped, cut off, restarted.

Default settings on both sides. Between two faults the node comes back, is in sync again, and gets back what it led.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace

from tests.clients.cache import LackingError
from tests.cluster.leaders import wait_in_sync
from tools.bench.asking import active_controller, elect_preferred, preferred_leaders, restore_leaders
from tools.bench.contestants import Cluster, Contestant
from tools.bench.figures import ACKNOWLEDGED, MS, NEW_CLIENT, READ, READ_BY_JAVA, Figure, S
from tools.bench.load.java_reader import JavaReader, java_reader
from tools.bench.load.steady import SteadyClients, first_acknowledgment
from tools.bench.workloads import Bench
from tools.bench.workloads.latency import IN_FLIGHT
from tools.bench.workloads.topics import KEPT, PARTITIONS, new_topic

ANSWER_TIMEOUT_S = 150.0  # librdkafka gives up on a silent node after 60 s
SYNC_TIMEOUT_S = 120.0
CALM_S = 1.0
SUSTAINED = {"max.in.flight": IN_FLIGHT}  # otherwise requests queue up at Kafka, and that queue counts as failover
CABLE, CABLE_IMPATIENT = "cable of a leader pulled", "cable of a leader pulled, socket.timeout.ms=5000"
IMPATIENT = {"socket.timeout.ms": 5000}
MOVE_WATCHED_S = 2.0
# librdkafka waits 80 to 120 ms before it sends again what a node no longer leads: the second case shows the cluster's own part.
MOVES: dict[str, dict[str, int]] = {
    "planned move of leadership": {},
    "planned move, retry.backoff.ms=10": {"retry.backoff.ms": 10},
}


@dataclass(frozen=True, slots=True)
class Fault:
    """`strike` returns when the fault has its effect."""

    case: str
    of_controller: bool
    strike: Callable[[int], None]
    undo: Callable[[int], None]


def kills(cluster: Cluster) -> list[Fault]:
    return [
        Fault("kill -9 of a leader", False, cluster.kill, cluster.start),
        Fault("kill -9 of the controller", True, cluster.kill, cluster.start),
    ]


def faults_of_processes(cluster: Cluster) -> list[Fault]:
    return [*kills(cluster), Fault("SIGSTOP of a leader", False, cluster.pause, cluster.resume)]


@dataclass(frozen=True, slots=True)
class SteadyCluster:
    """A cluster's steady clients, and who leads what while all is well."""

    bootstrap_servers: str
    clients: SteadyClients
    topic: str
    preferred: dict[int, int]
    java: JavaReader | None = None

    def wait_calm(self) -> None:
        """All in sync, everybody leads what is theirs, and records flow."""
        bootstrap = self.bootstrap_servers
        wait_in_sync(bootstrap, self.topic, timeout_s=SYNC_TIMEOUT_S)
        restore_leaders(bootstrap, self.topic, self.preferred)
        self.clients.wait_read(self.preferred, time.monotonic(), ANSWER_TIMEOUT_S)
        if self.java is not None:
            self.java.wait_read(self.preferred, time.monotonic(), ANSWER_TIMEOUT_S)
        time.sleep(CALM_S)


def measure(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    with contestant.fresh() as cluster, _scene(cluster.bootstrap_servers) as scene:
        for fault in faults_of_processes(cluster):
            for _ in range(bench.scale.faults):
                yield from _measure_fault(scene, fault)
        yield from _measure_rolling_restart(scene, cluster)


def measure_dead_machine(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    """All packets to and from a leader are dropped, so no connection to it is closed."""
    if contestant.networked is None:
        bench.say("a dead machine is not measured: its network namespaces need root, and the programs ip and iptables")
        return
    with contestant.networked() as apart:
        for case, timeouts in {CABLE: {}, CABLE_IMPATIENT: IMPATIENT}.items():
            with ExitStack() as stack:
                scene = stack.enter_context(_scene(apart.bootstrap_servers, SUSTAINED | timeouts, timeouts))
                if case == CABLE:
                    try:
                        java = stack.enter_context(java_reader(apart.bootstrap_servers, scene.topic, PARTITIONS))
                        scene = replace(scene, java=java)
                    except LackingError as error:
                        bench.say(f"no Java consumer is measured: {error}")
                for _ in range(bench.scale.faults):
                    yield from _measure_fault(scene, Fault(case, False, apart.cut, apart.mend))


def measure_kills(contestant: Contestant, bench: Bench, *, of_controller: bool = True) -> Iterator[Figure]:
    """Only kill -9: of a leader, and then, with `of_controller`, of the controller."""
    deadline = time.monotonic() + bench.scale.faults_s
    with contestant.fresh() as cluster, _scene(cluster.bootstrap_servers, SUSTAINED) as scene:
        faults = [fault for fault in kills(cluster) if of_controller or not fault.of_controller]
        for fault in (fault for fault in faults for _ in range(bench.scale.faults)):
            yield from _measure_fault(scene, fault)
            if time.monotonic() > deadline:
                bench.say(f"  no further fault begins: {bench.scale.faults_s:g} s have passed")
                return


def measure_moves(contestant: Contestant, bench: Bench) -> Iterator[Figure]:
    """The longest time without an acknowledgment while leadership moves as planned."""
    for case, settings in MOVES.items():
        with contestant.fresh() as cluster, _scene(cluster.bootstrap_servers, settings) as scene:
            for _ in range(bench.scale.faults):
                yield _measure_move(scene, cluster, case)


@contextmanager
def _scene(
    bootstrap: str, producer_settings: Mapping[str, int] | None = None, consumer_settings: Mapping[str, int] | None = None
) -> Iterator[SteadyCluster]:
    topic = new_topic(bootstrap, config=KEPT)
    wait_in_sync(bootstrap, topic, timeout_s=SYNC_TIMEOUT_S)
    with SteadyClients(bootstrap, topic, PARTITIONS, producer_settings or {}, consumer_settings) as clients:
        yield SteadyCluster(bootstrap, clients, topic, preferred_leaders(bootstrap, topic))


def _measure_fault(scene: SteadyCluster, fault: Fault) -> list[Figure]:
    """What the victim led, and, where it was the controller, what others led: its replicas there were in sync as well.

    Clients that were there may notice only by their own timeouts that a node is silent; a new one shows when the cluster
    is ready.
    """
    scene.wait_calm()
    victim = _victim(scene, of_controller=fault.of_controller)
    led = [partition for partition, leader in scene.preferred.items() if leader == victim]
    others = [partition for partition, leader in scene.preferred.items() if leader != victim]
    struck_at = time.monotonic()
    fault.strike(victim)
    in_effect_at = time.monotonic()
    case = f"{fault.case}, which led" if fault.of_controller else fault.case
    addresses = _without(scene.bootstrap_servers, victim)
    new = first_acknowledgment(addresses, scene.topic, led, ANSWER_TIMEOUT_S) - struck_at
    figures = [Figure(case, NEW_CLIENT, S, new), *_waits(scene, case, led, struck_at, in_effect_at)]
    if fault.of_controller:
        figures += _waits(scene, f"{fault.case}, others led", others, struck_at, in_effect_at)
    fault.undo(victim)
    return figures


def _waits(scene: SteadyCluster, case: str, partitions: list[int], struck_at: float, in_effect_at: float) -> list[Figure]:
    """The time counts from the start of the fault. A record that was produced before the fault had its effect does not end it."""
    waits = {ACKNOWLEDGED: scene.clients.wait_acknowledged, READ: scene.clients.wait_read}
    if scene.java is not None:
        waits[READ_BY_JAVA] = scene.java.wait_read
    striking_s = in_effect_at - struck_at
    return [Figure(case, what, S, striking_s + wait(partitions, in_effect_at, ANSWER_TIMEOUT_S)) for what, wait in waits.items()]


def _without(bootstrap: str, node: int) -> str:
    """The addresses of the others; nodes have the ids 1 to 3 in their order."""
    return ",".join(address for node_id, address in enumerate(bootstrap.split(","), 1) if node_id != node)


def _victim(scene: SteadyCluster, *, of_controller: bool) -> int:
    controller = active_controller(scene.bootstrap_servers)
    candidates = sorted(set(scene.preferred.values()) - {controller})
    return controller if of_controller else candidates[0]


def _measure_move(scene: SteadyCluster, cluster: Cluster, case: str) -> Figure:
    """A node has restarted and led nothing; it gets back its leadership while records flow."""
    scene.wait_calm()
    node = _victim(scene, of_controller=False)
    cluster.stop(node)
    cluster.start(node)
    wait_in_sync(scene.bootstrap_servers, scene.topic, timeout_s=SYNC_TIMEOUT_S)
    scene.clients.wait_read(scene.preferred, time.monotonic(), ANSWER_TIMEOUT_S)
    time.sleep(CALM_S)
    moved_at = time.monotonic()
    elect_preferred(scene.bootstrap_servers, scene.topic, scene.preferred)
    time.sleep(MOVE_WATCHED_S)
    silence = scene.clients.longest_silence(moved_at, moved_at + MOVE_WATCHED_S)
    return Figure(case, "longest time without acknowledgment", MS, 1e3 * silence)


def _measure_rolling_restart(scene: SteadyCluster, cluster: Cluster) -> list[Figure]:
    scene.wait_calm()
    started = time.monotonic()
    for node in sorted(set(scene.preferred.values())):
        cluster.stop(node)
        cluster.start(node)
        wait_in_sync(scene.bootstrap_servers, scene.topic, timeout_s=SYNC_TIMEOUT_S)
    ended = time.monotonic()
    case = "rolling restart"
    return [
        Figure(case, "whole", S, ended - started),
        Figure(case, "longest time without acknowledgment", S, scene.clients.longest_silence(started, ended)),
    ]
