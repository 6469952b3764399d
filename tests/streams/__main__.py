"""Check exactly-once processing with stream engines and Kafka's TransactionalMessageCopier.

Exits with 1 when something was wrong, or not run and CI=true.
"""

import argparse
import os
import random
import shutil
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests.clients.cache import LackingError
from tests.clients.peers import PEERS, Peer
from tests.streams.copying import copy_rounds
from tests.streams.engines import ENGINES, USUAL
from tests.streams.lines import work
from tests.streams.pipelines.catalogue import PIPELINES
from tests.streams.pipelines.trial import Report, trial
from tests.streams.run import Plan, Result, run, say
from tests.streams.tenants import run_tenants

KEPT = Path(__file__).parents[2] / ".run" / "streams"
ENDLESS = 1_000_000
COPIER, TENANTS = "copier", "tenants"
SECTIONS = (*ENGINES, COPIER, *PIPELINES, TENANTS)
COPY_KILLS = 3
QUICK = {"rows": 3_000, "minutes": 0.2, "kills": 1, "records": 6_000}
NORMAL = {"rows": 20_000, "minutes": 1.0, "kills": ENDLESS, "records": 60_000}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.streams", description=__doc__)
    parser.add_argument(
        "--engine",
        default="",
        help=f"of {', '.join(SECTIONS)}, or `all`; by default {', '.join(USUAL)}, and {COPIER} after them",
    )
    parser.add_argument("--rows", type=int, help=f"so many order lines, {NORMAL['rows']} by default")
    parser.add_argument("--minutes", type=float, help=f"over which they are produced, {NORMAL['minutes']} by default")
    parser.add_argument("--kills", type=int, help="at most so many, while lines are produced; 0 for none, no limit by default")
    parser.add_argument("--records", type=int, help=f"that are copied, {NORMAL['records']} by default")
    parser.add_argument("--seed", type=int, help="draws who is killed and when")
    parser.add_argument("--peer", choices=PEERS, default="quorumlog", help="the cluster that they work on")
    parser.add_argument("--quick", action="store_true", help=f"{QUICK['rows']} lines in {QUICK['minutes'] * 60:.0f} s, one kill")
    chosen = parser.parse_args()
    for name, value in (QUICK if chosen.quick else NORMAL).items():
        if getattr(chosen, name) is None:
            setattr(chosen, name, value)
    return chosen


def main() -> int:
    chosen = arguments()
    names = [name for name in chosen.engine.split(",") if name] or [*USUAL, COPIER]
    names = list(SECTIONS) if names == ["all"] else names
    if unknown := sorted(set(names) - set(SECTIONS)):
        print(f"no such engine: {', '.join(unknown)}; there are {', '.join(SECTIONS)}", file=sys.stderr)
        return 2
    # A time limit ends us by SIGTERM: the nodes must go with us.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    plan = Plan(random.randrange(1 << 32) if chosen.seed is None else chosen.seed, chosen.minutes * 60, chosen.kills)
    directory = KEPT / f"{chosen.peer}-{plan.seed}"
    shutil.rmtree(directory, ignore_errors=True)
    print(f"seed {plan.seed}; logs in {directory}", file=sys.stderr, flush=True)
    is_clean = True
    try:
        if engines := [name for name in names if name in ENGINES]:
            result = run_engines(chosen.peer, engines, chosen.rows, plan, directory)
            show(result)
            is_clean = result.is_clean
        if COPIER in names:
            is_clean &= run_copier(chosen, plan, directory)
        for name in (name for name in names if name in PIPELINES):
            is_clean &= run_pipeline(name, chosen, plan, directory / name)
        if TENANTS in names:
            is_clean &= print_report(TENANTS, run_tenants(chosen.rows, directory / TENANTS))
    except LackingError as error:
        print(f"NOT RUN: {error}", file=sys.stderr)
        return int(os.environ.get("CI") == "true")
    return int(not is_clean)


def run_copier(chosen: argparse.Namespace, plan: Plan, directory: Path) -> bool:
    """Run Kafka's transactional copier without and then with node kills. Print the results, and return whether all passed.

    A quick run has only the round with kills.
    """
    kills = min(plan.kills, COPY_KILLS)
    rounds = [kills] if chosen.quick or not kills else [0, kills]
    is_clean = True
    with PEERS[chosen.peer]() as peer:
        for copy in copy_rounds(peer, chosen.records, rounds, plan.seed, directory, say(time.monotonic())):
            rate = copy.records / copy.took_s
            print(f"{COPIER}: {copy.records} records in {copy.took_s:.0f} s ({rate:.0f} a second), {len(copy.strikes)} killed")
            for sentence in copy.wrong:
                print(f"WRONG: {COPIER}: {sentence}")
            is_clean &= not copy.wrong
        wrong = [f"the cluster has logged: {line}" for line in peer.bugs()]
        for sentence in wrong:
            print(f"WRONG: {sentence}")
        if wrong or not is_clean:
            keep_logs(peer, directory)
    return is_clean and not wrong


def run_pipeline(name: str, chosen: argparse.Namespace, plan: Plan, directory: Path) -> bool:
    """Run the named pipeline on a new cluster, print its report, and return whether it passed."""
    with PEERS[chosen.peer]() as peer:
        report = trial(peer, PIPELINES[name], chosen.rows, plan, directory)
        if report.wrong:
            keep_logs(peer, directory)
    return print_report(name, report)


def print_report(name: str, report: Report) -> bool:
    for sentence in report.facts:
        print(f"{name}: {sentence}", flush=True)
    for sentence in report.wrong:
        print(f"WRONG: {name}: {sentence}", flush=True)
    return not report.wrong


def run_engines(peer_name: str, names: Sequence[str], rows: int, plan: Plan, directory: Path) -> Result:
    orders = work(rows, random.Random(plan.seed))
    with PEERS[peer_name]() as peer:
        result = run(peer, [ENGINES[name] for name in names], orders, plan, directory)
        if not result.is_clean:
            keep_logs(peer, directory)
    for state in directory.glob("state-*"):
        shutil.rmtree(state, ignore_errors=True)
    return result


def keep_logs(peer: Peer, directory: Path) -> None:
    for node_id in (1, 2, 3):
        (directory / f"node-{node_id}.log").write_text(peer.log(node_id))


def show(result: Result) -> None:
    print(f"{result.peer}, seed {result.seed}: {len(result.work.lines)} {result.work.source} in {result.fed_s:.0f} s, ", end="")
    print(f"{len(result.strikes)} killed, {result.took_s:.0f} s in all")
    for course in result.courses:
        engine = course.engine
        when = "never done" if course.ready_s is None else f"done after {course.ready_s:.0f} s"
        print(
            f"{engine.name} {engine.version}: {when}; ended by itself {engine.died} times, stood still {course.standstills} times"
        )
        for complaint in sorted(set(engine.complaints)):
            print(f"  a thread of it began anew after {engine.complaints.count(complaint)} x {complaint}")
        for sentence in course.wrong:
            print(f"WRONG: {engine.name}: {sentence}")
    for sentence in result.wrong:
        print(f"WRONG: {sentence}")
    if result.is_clean:
        print("equal to the batch computation: none lost, none twice")


if __name__ == "__main__":
    sys.exit(main())
