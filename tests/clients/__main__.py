"""Run the client compatibility matrix. Exits with 1 if a scenario fails, or if one cannot run and CI=true."""

import argparse
import os
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.clients import defaults
from tests.clients.cache import LackingError
from tests.clients.catalogue import CLIENTS, OLD_CLIENTS, ONLY_TAILING, PROGRAMS
from tests.clients.driver import Client
from tests.clients.matrix import BEGIN_OLD, BEGIN_SECURED, Cell, Matrix, Outcome, write_tables
from tests.clients.peers import PEERS
from tests.clients.run import TOOLS, Programs, find_tools, report, run_faults, run_scenarios, run_tools, stalling
from tests.clients.tails.run import run_tails

DOCS = Path(__file__).parents[2] / "docs"
NAMES = [*PROGRAMS, *TOOLS]
MAIN_SCENARIOS = (
    "keys, nulls, headers, times; zstd",
    "acks=all",
    "1 MB taken, 2 MB refused",
    "offsets: first, last, by time",
    "commit, with metadata, and resume",
    "three members come and go: cooperative-sticky",
    "KIP-848: commit and resume",
    "accept, release, reject; the delivery limit",
    "committed and aborted",
    "offsets of a group in a transaction",
    "topics: made, grown, deleted",
    "groups: listed, described",
    "a leader is killed under a producer and consumers",
    "delayed records",
    "batches that compaction has emptied",
    defaults.TITLE,
    "kafka-topics",
    "kafka-consumer-groups",
    "produces and consumes",
)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.clients", description=__doc__)
    parser.add_argument("--only", default="", help=f"of {','.join(NAMES)}")
    parser.add_argument("--old", action="store_true", help="the oldest common librdkafka and Java client instead")
    parser.add_argument("--peer", choices=PEERS, default="quorumlog", help="the cluster that they talk to")
    parser.add_argument("--secure", action="store_true", help="clients use TLS and a password, and need permissions")
    parser.add_argument(
        "-k", "--scenario", default="", help="only scenarios whose title contains one of these, separated by commas"
    )
    parser.add_argument("--quick", action="store_true", help="only the main scenarios of each section, as in CI")
    parser.add_argument("--rounds", type=int, default=1, help="repeat the scenarios without faults, to find rare failures")
    parser.add_argument("--stall-ms", type=int, default=0, help="keep stopping nodes and clients for up to this time")
    parser.add_argument("--write", action="store_true", help="replace the results in the docs")
    parser.add_argument("--output", choices=["table", "json"], default="table")
    parser.add_argument("--logs", type=Path, help="directory for what the programs say, kept")
    return parser.parse_args()


def start(programs: Programs, names: list[str], stack: ExitStack) -> tuple[list[Client], list[Cell]]:
    """Start the named client programs, and return them with a "not run" cell for each that this machine cannot run."""
    running: list[Client] = []
    lacking: list[Cell] = []
    for name in names:
        try:
            running.append(programs.start(name))
            stack.callback(running[-1].close)
        except LackingError as error:
            lacking.append(report(Cell("", "all", name, Outcome.NOT_RUN, str(error))))
    return running, lacking


def main() -> int:
    chosen = arguments()
    only = list(OLD_CLIENTS) if chosen.old else [name for name in chosen.only.split(",") if name]
    if unknown := set(only) - set(NAMES):
        print(f"no such client: {', '.join(sorted(unknown))}; there are {', '.join(NAMES)}", file=sys.stderr)
        return 2
    names = [name for name in CLIENTS | OLD_CLIENTS if name in (only or CLIENTS)]
    tool_names = [name for name in TOOLS if not only or name in only]
    tailing_names = [name for name in ONLY_TAILING if (not only or name in only) and not chosen.secure]
    words = chosen.scenario.split(",")

    def is_chosen(title: str) -> bool:
        return any(word in title for word in words) and (not chosen.quick or title in MAIN_SCENARIOS)

    with ExitStack() as stack:
        logs = chosen.logs or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        logs.mkdir(parents=True, exist_ok=True)
        peer = stack.enter_context(PEERS[chosen.peer](secure=chosen.secure))
        programs = Programs(peer, logs)
        running, cells = start(programs, names, stack)
        tailing, tailed = start(programs, tailing_names, stack)
        versions = {client.name: client.version for client in running + tailing}
        benches, missing_tool_cells = find_tools(peer, tool_names, versions)
        pids = [*filter(None, map(peer.pid, (1, 2, 3))), *(client.pid for client in running)]
        with stalling(pids, chosen.stall_ms / 1000), ThreadPoolExecutor(1) as pool:
            tool_cells = pool.submit(run_tools, benches, is_chosen)
            cells += run_scenarios(programs, running, is_chosen, chosen.rounds)
            cells += missing_tool_cells + tool_cells.result()
        tailed += [] if chosen.secure else run_tails(running + tailing, peer, is_chosen)
        tailed += defaults.run_defaults(running + tailing, is_chosen) if chosen.peer == "quorumlog" and not chosen.secure else []
        cells += run_faults(programs, running, benches, peer, is_chosen)
        bugs = peer.bugs()
    matrix = Matrix(peer.name, versions, cells + tailed)
    parts = [(cells, names), (tailed, names + tailing_names), *((cells, [name]) for name in tool_names)]
    tables = [(Matrix(peer.name, versions, some), clients) for some, clients in parts if some and clients]
    if chosen.output == "json":
        print(matrix.json())
    else:
        for table, clients in tables:
            table.show(clients)
    if chosen.write:
        if chosen.old:
            write_tables(DOCS / "development" / "old-and-tuned-clients.md", [matrix.summary(names)], BEGIN_OLD)
        elif chosen.secure:
            write_tables(DOCS / "compatibility.md", [matrix.summary([*names, *tool_names])], BEGIN_SECURED)
        else:
            write_tables(DOCS / "development" / "clients.md", [table.markdown(clients) for table, clients in tables])
    not_run = [cell for cell in matrix.cells if cell.outcome == Outcome.NOT_RUN]
    for cell in not_run + matrix.failed:  # once more, because a log that is shortened keeps only its end
        report(cell)
    for line in bugs:
        print(f"the cluster has logged: {line}", file=sys.stderr)
    return 1 if matrix.failed or bugs or (not_run and os.environ.get("CI") == "true") else 0


if __name__ == "__main__":
    sys.exit(main())
