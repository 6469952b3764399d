"""Test each client against a dead machine. Exits with 1 if a client with refresh hints is harmed or recovers too slowly."""

import argparse
import math
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

from quorumlog.local.cluster import NODE_COMMAND
from tests.chaos.local_target import LocalTarget
from tests.clients.access import Access
from tests.clients.catalogue import CLIENTS, ONLY_TAILING
from tests.clients.dead_machine import hinting_all
from tests.clients.dead_machine.scene import DEAD, FEED, DeadMachineCluster
from tests.clients.dead_machine.trials import ConsumerTrial, ProducerTrial, TransactionTrial
from tests.clients.driver import REPOSITORY, Client
from tests.clients.matrix import write_tables
from tests.clients.stage import WAIT_S
from tests.support.waiting import wait_until

PAGE = REPOSITORY / "docs" / "development" / "clients.md"
BEGIN = "<!-- written by `make dead-machine ARGS=--write`: do not edit -->\n"
MODES = {"off": "No hints", "on": "Default", "all": "Hints for all"}
SETTINGS = {"offsets_topic_num_partitions": "3", "transaction_state_log_num_partitions": "3"}
PROGRAMS = CLIENTS | ONLY_TAILING | {"kcat": lambda _: [sys.executable, "-m", "tests.clients.dead_machine.kcat"]}
WATCHED_S = 75  # longer than librdkafka's timeout
FREED_WITHIN_S = 12  # a fifth of that timeout


class Case(NamedTuple):
    """One client and workload to test against a dead machine, which is one row of the results table."""

    client: str
    title: str
    start: Callable
    gets_hints: bool = False


CONFLUENT = "confluent-kafka"
NEW_PROTOCOL = partial(ConsumerTrial, settings={"group.protocol": "consumer"})
PIPELINED = {"linger.ms": 0, "batch.num.messages": 1}
CONSUMERS = [
    *(Case(name, "consumer", ConsumerTrial, name in (CONFLUENT, "java", "kcat")) for name in [*CLIENTS, "kcat"]),
    *(Case(name, "consumer, KIP-848", NEW_PROTOCOL, True) for name in (CONFLUENT, "java")),
    *(Case(name, "consumer", partial(ConsumerTrial, partitions=3, patient=True)) for name in ONLY_TAILING),
]
PRODUCERS = [
    Case(CONFLUENT, "producer", partial(ProducerTrial, settings={}), True),
    Case(CONFLUENT, "producer, pipelined", partial(ProducerTrial, pause_ms=10, settings=PIPELINED), True),
    Case(CONFLUENT, "producer, `retries=0`", partial(ProducerTrial, settings={"retries": 0}), True),
    Case(
        CONFLUENT,
        "idempotent producer",
        partial(ProducerTrial, pause_ms=10, settings=PIPELINED | {"enable.idempotence": True}),
        True,
    ),
    Case(CONFLUENT, "one long transaction", partial(ProducerTrial, is_transactional=True), True),
    *(Case(name, "idempotent producer", ProducerTrial) for name in CLIENTS if name != CONFLUENT),
    *(Case(name, "transactions", TransactionTrial, name == CONFLUENT) for name in CLIENTS),
]


def run(mode, names, copies):
    """Isolate one node of a new cluster under load, and return the clients' versions and each case's worst result."""
    command = (sys.executable, "-P", hinting_all.__file__) if mode == "all" else NODE_COMMAND
    settings = SETTINGS | ({"refresh_hints": "false"} if mode == "off" else {})
    with ExitStack() as stack:
        logs = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        target = stack.enter_context(closing(LocalTarget(settings, node_command=command)))
        if target.links is None:
            sys.exit(f"no machine can die here: {'; '.join(target.shortcomings)}")
        commands = {name: PROGRAMS[name](Access(target.bootstrap)) for name in names}
        target.start()
        clients = {name: stack.enter_context(closing(Client(name, commands[name], logs / name))) for name in names}
        cluster = DeadMachineCluster(target)
        stack.enter_context(cluster.feeding())
        trials = {}
        for cases in (CONSUMERS * copies, PRODUCERS):
            started = {case.start(cluster, clients[case.client]): case for case in cases if case.client in names}
            for trial, case in started.items():
                wait_until(trial.is_running, f"{case.client}, {case.title}: it has begun", timeout_s=WAIT_S)
            trials |= started
        assert cluster.leaders(FEED)[DEAD] == cluster.victim, (
            "the leaders have moved before the failure: this machine is too busy"
        )
        target.isolate(cluster.victim)
        isolated_at = time.monotonic()
        while time.monotonic() < isolated_at + WATCHED_S and not all(trial.is_done(isolated_at) for trial in trials):
            time.sleep(1)
        results = {}
        for trial, case in trials.items():
            result = trial.result(isolated_at)
            results[case] = result.worst(results.get(case, result))
        return {name: client.version for name, client in clients.items()}, results


def cell(result):
    """Format a result as a table cell: the dead node's partition's pause, the other partitions' pause, and any harm."""

    def seconds(pause_s):
        return "–" if pause_s is None else "stops" if math.isinf(pause_s) else f"{pause_s:.1f}"

    harms = dict.fromkeys(harm.partition(":")[0] for harm in result.harms)
    return ", ".join([f"{seconds(result.dead_s)} ({seconds(result.healthy_s)})", *harms])


def table(versions, results):
    rows = [["Client", "Work", "Gets hints", *(MODES[mode] for mode in results)], [":--", ":--", ":-:", *["--:"] * len(results)]]
    for name, version in versions.items():
        for case in (case for case in CONSUMERS + PRODUCERS if case.client == name):
            cells = [cell(of_mode[case]) for of_mode in results.values()]
            rows.append([f"{name} {version}", case.title, "yes" if case.gets_hints else "no", *cells])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.clients.dead_machine", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PROGRAMS, default=list(PROGRAMS), help="these clients")
    parser.add_argument("--hints", nargs="+", choices=MODES, default=list(MODES), help="all: also for clients that get none")
    parser.add_argument("--copies", type=int, default=1, help="of each consumer, to find rare failures; the worst one counts")
    parser.add_argument("--write", action="store_true", help="replace the table in the docs")
    chosen = parser.parse_args()
    results = {}
    failures = []
    for mode in chosen.hints:
        versions, results[mode] = run(mode, chosen.only, chosen.copies)
        for case, result in results[mode].items():
            is_slow = max(result.dead_s or 0, result.healthy_s) > FREED_WITHIN_S
            if mode == "on" and case.gets_hints and (is_slow or result.harms):
                failures.append(f"failed: {case.client}, {case.title}: {cell(result)}")
            for harm in result.harms:
                print(f"hints {mode}: {case.client}, {case.title}: {harm}", file=sys.stderr)
    print(table(versions, results), *failures, sep="\n")
    if chosen.write:
        write_tables(PAGE, [table(versions, results)], BEGIN)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
