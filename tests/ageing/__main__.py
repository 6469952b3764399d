"""Ages a cluster in two stages, a warm-up and the rest, and compares the nodes after them."""

import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from math import ceil
from pathlib import Path

import click

from tests.ageing.aged_cluster import AgedCluster, aged_cluster
from tests.ageing.disruptions import DISRUPTIONS
from tests.ageing.limits import Figures, grown, limit_of
from tests.ageing.operations import OPERATIONS, create_topics, delete_records, use_coordinators
from tests.cluster.raw import bugs_in

Counts = Mapping[str, tuple[int, int]]  # the repetitions in the warm-up, and in all

NAMES = (*OPERATIONS, *DISRUPTIONS)
FORMS: Mapping[str, Counts] = {
    "short": dict.fromkeys(NAMES, (100, 175)) | {"coordinators": (4, 7), "controllers": (6, 12), "restarts": (0, 0)},
    "nightly": dict.fromkeys(NAMES, (500, 3_000))
    | dict.fromkeys(("segments", "elections", "topics"), (1_000, 10_000))
    | {"coordinators": (6, 60), "controllers": (30, 300), "restarts": (2, 20)},
    "weekly": dict.fromkeys(NAMES, (1_000, 10_000)) | {"coordinators": (100, 1_000), "restarts": (100, 1_000)},
}
CLIENTS = {"groups": 12, "producers": 12, "users": 2}  # their requests are small, so several clients share the syncs
EXPIRY_DAYS = 8  # longer than a node keeps producers, transactional ids, tombstones and active segments
EXPIRY_ROUNDS = 3  # an id expires, its tombstone is compacted, and the tombstone is purged
LEVEL_WITHIN_S = 120.0
OWNERS_SHOWN = 12


class Life:
    """The operations that a cluster has gone through."""

    def __init__(self, cluster: AgedCluster) -> None:
        self._cluster = cluster
        self._done = Counter()
        self._numbers = {name: count() for name in NAMES}
        self._lock = threading.Lock()
        self._has_failed = False

    def live_until(self, counts: Mapping[str, int]) -> None:
        """Repeat the operations side by side, and then the disruptions one after the other, until they have these counts."""
        clients = [name for name in counts if name in OPERATIONS for _ in range(CLIENTS.get(name, 1))]
        with ThreadPoolExecutor(len(clients) or 1) as threads:
            for client in [threads.submit(self._repeat, name, counts[name]) for name in clients]:
                client.result()
        for name in counts:
            if name in DISRUPTIONS:
                self._repeat(name, counts[name])

    def _repeat(self, name: str, target: int) -> None:
        perform = (OPERATIONS | DISRUPTIONS)[name]
        fruitless = 0
        try:
            while self._done[name] < target and not self._has_failed:
                repetitions = perform(self._cluster, next(self._numbers[name]))
                fruitless = 0 if repetitions else fruitless + 1
                assert fruitless < 50, f"{name} do not happen"
                with self._lock:
                    if self._done[name] < target <= self._done[name] + repetitions:
                        say(f"{target:,} {name}")
                    self._done[name] += repetitions
        except BaseException:
            self._has_failed = True
            raise


@click.command()
@click.argument("form", type=click.Choice(list(FORMS)))
@click.option("--only", type=click.Choice(NAMES), multiple=True, help="Repeat only this operation.")
def main(form: str, only: tuple[str, ...]) -> None:
    """Age three nodes, and fail unless their memory, files, store, start and stop stay level. Needs root."""
    counts = {name: FORMS[form][name] for name in only or NAMES}
    with tempfile.TemporaryDirectory(prefix="quorumlog-ageing-") as directory, aged_cluster(Path(directory)) as cluster:
        faults = age(cluster, counts, measured_restarts=1 if form == "short" else 2)
    print(*faults, f"ageing: {int(not faults)} passed, {int(bool(faults))} failed", sep="\n")
    sys.exit(1 if faults else 0)


def age(cluster: AgedCluster, counts: Counts, *, measured_restarts: int) -> list[str]:
    """Run both stages, print the figures, and return the faults."""
    life = Life(cluster)
    create_topics(cluster)
    # Much is built at its first use. So the second half of the warm-up begins as the rest will: after a measurement.
    life.live_until({name: warm_up // 2 for name, (warm_up, _) in counts.items()})
    let_expire(cluster)
    cluster.measure()
    life.live_until({name: warm_up for name, (warm_up, _) in counts.items()})
    let_expire(cluster)
    say("warmed up")
    young_restarts = cluster.measure_restarts(measured_restarts)
    young_holdings = cluster.holdings()  # first, because the search gives objects their attribute dictionaries
    young = cluster.measure()

    # The allocator keeps the memory of a peak. So no period may have more producers and groups at once than the warm-up had.
    periods = max(ceil((total - warm_up) / (warm_up // 2)) for warm_up, total in counts.values() if warm_up)
    for period in range(1, periods + 1):
        life.live_until({name: warm_up + (total - warm_up) * period // periods for name, (warm_up, total) in counts.items()})
        let_expire(cluster)
    old_restarts = cluster.measure_restarts(measured_restarts)
    old = cluster.measure()
    deadline = time.monotonic() + LEVEL_WITHIN_S
    while any(grown(young[node_id], old[node_id]) for node_id in old) and time.monotonic() < deadline:
        let_expire(cluster)  # deletions and compactions may lag on a busy machine
        # A measurement collects the garbage, so only the first one shows whether the node does that by itself.
        old = {
            node_id: figures | {"memory_bytes": old[node_id]["memory_bytes"]} for node_id, figures in cluster.measure().items()
        }

    faults = [*bugs_in(cluster.processes), *compare(cluster.RESTARTED, young_restarts, old_restarts)]
    for node_id, holdings in cluster.holdings().items():
        faults += compare(node_id, young[node_id], old[node_id])
        owners = (holdings - young_holdings[node_id]).most_common(OWNERS_SHOWN)
        print(f"node {node_id}  grown most, in bytes: {', '.join(f'{owner} {size:,}' for owner, size in owners)}")
    return faults


def let_expire(cluster: AgedCluster) -> None:
    """Let weeks pass, in which the nodes can drop all that the operations have left."""
    for _ in range(EXPIRY_ROUNDS):
        cluster.pass_days(EXPIRY_DAYS)
        time.sleep(0.5)  # several of the nodes' searches for what has expired
        use_coordinators(cluster)  # only a write closes a segment
        delete_records(cluster)
        cluster.wait_for_compactions()


def compare(node_id: int, young: Figures, old: Figures) -> list[str]:
    """Print a node's figures, and return a fault for each one that is not level."""
    for name in old:
        young_text, old_text, limit_text = (
            f"{round(value, 2):,}" for value in (young[name], old[name], limit_of(name, young[name]))
        )
        print(f"node {node_id}  {name:<24}{young_text:>12} -> {old_text:>12}   at most {limit_text:>12}")
    return [f"node {node_id}: {name} is not level" for name in grown(young, old)]


def say(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)


if __name__ == "__main__":
    main()
