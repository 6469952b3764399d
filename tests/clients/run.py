"""Runs the client matrix: first the scenarios, with clients in parallel, then node failures under all clients at once."""

import os
import random
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka import ElectionType

from tests.clients import tool_faults, tool_security, tools
from tests.clients.cache import LackingError, kafka_version
from tests.clients.catalogue import PROGRAMS
from tests.clients.driver import Client, NotSupported
from tests.clients.matrix import Cell, Outcome
from tests.clients.peers import Peer
from tests.clients.scenarios import FaultScenario, Scenario, admin, faults, groups, records, shares, transactions
from tests.clients.stage import WAIT_S, ClientScenario
from tests.cluster.raw import RawConnection
from tests.support.waiting import wait_until

SCENARIOS: list[Scenario] = [*records.SCENARIOS, *groups.SCENARIOS, *shares.SCENARIOS, *transactions.SCENARIOS, *admin.SCENARIOS]
FAULT_SECTION = "faults"
SIDE_BY_SIDE = 3
KAFKA_TOOLS = "kafka-tools"
# name -> section, what is done, the command before a tool's name, the version
TOOLS = {
    KAFKA_TOOLS: ("Kafka's tools", tools.KAFKA_TOOLS, tools.java_command, kafka_version),
    "kcat": ("kcat", tools.KCAT, tuple, tools.kcat_version),
}
VICTIM = 2
MEETING_TIMEOUT_S = 300

Chosen = Callable[[str], bool]
_printing = threading.Lock()


def report(cell: Cell) -> Cell:
    """Print the scenario's outcome and reason to stderr unless it passed, and return the cell."""
    if cell.outcome != Outcome.PASSED:
        with _printing:
            print(f"{cell.outcome.value}: {cell.client}: {cell.title}: {cell.text}", file=sys.stderr, flush=True)
    return cell


def run_cell(section: str, title: str, client: str, action: Callable[[], object]) -> Cell:
    """Run `action`, and return a matrix cell that says whether it passed, failed or is not supported."""
    started = time.monotonic()
    outcome, text = Outcome.PASSED, ""
    try:
        action()
    except NotSupported as error:
        outcome, text = Outcome.NOT_SUPPORTED, str(error)
    except Exception as error:
        outcome, text = Outcome.FAILED, f"{type(error).__name__}: {error} ({_failure_location(error)})"
    return report(Cell(section, title, client, outcome, text[-1500:], round(time.monotonic() - started, 2)))


def _failure_location(error: BaseException) -> str:
    """Return the file names and line numbers of the scenario frames in the error's traceback."""
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if "clients" in frame.filename]
    return ", ".join(f"{Path(frame.filename).name}:{frame.lineno}" for frame in frames[1:4])


class Programs:
    """A launcher of client programs for one cluster, which also creates the context for each scenario."""

    def __init__(self, peer: Peer, logs: Path) -> None:
        self._peer = peer
        self._logs = logs

    def start(self, name: str) -> Client:
        return Client(name, PROGRAMS[name](self._peer.access), self._logs / f"{name}.log")

    def new_scenario(self, client: Client) -> ClientScenario:
        return ClientScenario(client, self._peer, lambda: self.start(client.name))


def run_scenarios(programs: Programs, clients: Sequence[Client], chosen: Chosen, rounds: int) -> list[Cell]:
    def run(client: Client) -> list[Cell]:
        return [_run(programs.new_scenario(client), scenario) for scenario in SCENARIOS * rounds if chosen(scenario.title)]

    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        return [cell for cells in pool.map(run, clients) for cell in cells]


def _run(stage: ClientScenario, scenario: Scenario) -> Cell:
    def perform() -> None:
        try:
            scenario.run(stage)
        finally:
            stage.clear()

    return run_cell(scenario.section, scenario.title, stage.client.name, perform)


@contextmanager
def stalling(pids: Sequence[int], stall_max_s: float) -> Iterator[None]:
    """Suspend random processes for random times during the block, to expose races as a busy machine would."""
    is_over = threading.Event()

    def stall() -> None:
        while stall_max_s and not is_over.wait(random.uniform(0, stall_max_s / 4)):
            pid = random.choice(pids)
            os.kill(pid, signal.SIGSTOP)
            is_over.wait(random.uniform(0, stall_max_s))
            os.kill(pid, signal.SIGCONT)

    with ThreadPoolExecutor(1) as pool:
        stalls = pool.submit(stall)
        try:
            yield
        finally:
            is_over.set()
            stalls.result()


def find_tools(peer: Peer, names: Sequence[str], versions: dict[str, str]) -> tuple[dict[str, tools.ToolRunner], list[Cell]]:
    """Return runners for the command-line tools that this machine has, and a "not run" cell for each missing tool.

    The tools' versions are added to `versions`.
    """
    benches: dict[str, tools.ToolRunner] = {}
    lacking: list[Cell] = []
    for name in names:
        section, _, find, version = TOOLS[name]
        try:
            versions[name] = version()
            benches[name] = tools.ToolRunner(peer, find())
        except LackingError as error:
            lacking.append(report(Cell(section, "all", name, Outcome.NOT_RUN, str(error))))
    return benches, lacking


def run_tools(benches: dict[str, tools.ToolRunner], chosen: Chosen) -> list[Cell]:
    """Run the chosen scenarios of Kafka's command-line tools and kcat in sequence, and return their result cells."""
    works = [(TOOLS[name][0], title, name, work) for name in benches for title, work in TOOLS[name][1].items()]
    works += [
        ("security", title, name, work)
        for name, bench in benches.items()
        if name == KAFKA_TOOLS and bench.peer.access.authority is not None
        for title, work in tool_security.WORKS.items()
    ]
    return [run_cell(section, title, name, partial(work, benches[name])) for section, title, name, work in works if chosen(title)]


@dataclass(frozen=True, slots=True)
class FaultParticipant:
    """A client or tool that takes part in a node-failure scenario, with its steps and its cleanup function."""

    client: str
    run: Callable[[], Iterator[None]]
    clear: Callable[[], None] = lambda: None


def run_faults(
    programs: Programs, clients: Sequence[Client], benches: dict[str, tools.ToolRunner], peer: Peer, chosen: Chosen
) -> list[Cell]:
    """Run each chosen fault scenario for all clients at once, killing and restarting one node, and return the cells."""
    cells: list[Cell] = []
    find_a_coordinator(peer)
    for scenario in faults.SCENARIOS:
        participants = [_participant(programs.new_scenario(client), scenario) for client in clients]
        if scenario is faults.LEADER:
            participants += [
                FaultParticipant(name, partial(tool_faults.WORKS[name], bench, VICTIM)) for name, bench in benches.items()
            ]
        if participants and chosen(scenario.title):
            cells += _run_with_node_kill(scenario.title, participants, peer)
    return cells


def _participant(stage: ClientScenario, scenario: FaultScenario) -> FaultParticipant:
    return FaultParticipant(stage.client.name, partial(scenario.run, stage, VICTIM), stage.clear)


def _run_with_node_kill(title: str, all_struck: Sequence[FaultParticipant], peer: Peer) -> list[Cell]:
    barrier = threading.Barrier(len(all_struck) + 1)

    def run(struck: FaultParticipant) -> Cell:
        return run_cell(FAULT_SECTION, title, struck.client, partial(run_in_lockstep, struck, barrier))

    with ThreadPoolExecutor(len(all_struck)) as pool:
        running = [pool.submit(run, struck) for struck in all_struck]
        barrier.wait(MEETING_TIMEOUT_S)  # all are ready to begin
        barrier.wait(MEETING_TIMEOUT_S)  # all are in the middle
        peer.kill(VICTIM)
        barrier.wait(MEETING_TIMEOUT_S)
        cells = [future.result() for future in running]
    peer.start(VICTIM)
    wait_until(lambda: _restored(peer), f"node {VICTIM} is in sync again and leads what it prefers to lead", timeout_s=60)
    return cells


def find_a_coordinator(peer: Peer) -> None:
    """Trigger the creation of `__consumer_offsets` while all nodes are up, and wait until its preferred leaders lead.

    The node that is killed later then coordinates some groups.
    """
    # Not with librdkafka's admin client, which can crash while Apache Kafka creates that topic.
    with RawConnection(peer.bootstrap_servers.split(",")[0]) as node:
        wait_until(lambda: node.ask("find_coordinator", 0, key="none").node_id > 0, "a group has a coordinator", timeout_s=WAIT_S)
    wait_until(lambda: _restored(peer), "all nodes lead what they prefer to lead", timeout_s=WAIT_S)


def _restored(peer: Peer) -> bool:
    """Request a preferred leader election, and return whether `__consumer_offsets` is in sync on its preferred leaders."""
    peer.admin.elect_leaders(ElectionType.PREFERRED, None).result(30)
    topics = peer.admin.list_topics(timeout=30).topics.values()
    places = [place for topic in topics if topic.topic == "__consumer_offsets" for place in topic.partitions.values()]
    return all(len(place.isrs) == 3 and place.leader == place.replicas[0] for place in places)


def run_in_lockstep(struck: FaultParticipant, barrier: threading.Barrier) -> None:
    """Run one participant's steps, waiting at the barrier before the start, before the kill and after the kill.

    A participant that has failed still waits all three times, so that it does not block the others.
    """
    steps = struck.run()
    meetings = iter(range(3))
    try:
        try:
            next(steps)
            _wait_at_barrier(barrier, meetings)
            next(steps)
        finally:
            while _wait_at_barrier(barrier, meetings):
                pass
        next(steps, None)
    finally:
        struck.clear()


def _wait_at_barrier(barrier: threading.Barrier, meetings: Iterator[int]) -> bool:
    """Wait at the barrier if `meetings` is not exhausted, and return whether a wait took place."""
    due = next(meetings, None) is not None
    if due:
        barrier.wait(MEETING_TIMEOUT_S)
    return due
