"""Fills the disks of docker-compose.yml in each way, kills the nodes, and follows the manual back. Needs root and Docker.

    python -m tests.compose.full_disks [PART...]

The nodes have their default settings. All parts use one cluster, so each fills disks that have been full before.
"""

import argparse
import json
import signal
import tempfile
from collections.abc import Callable
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from quorumlog.node.repair.stray_names import is_diverged, parse_stray_name
from tests.chaos.command.running import ChaosProcess
from tests.cluster.leaders import metric
from tests.compose.__main__ import running
from tests.compose.full_disks.clients import RECORD_BYTES, Commits, Records, read_in_group
from tests.compose.full_disks.manual import Manual
from tests.compose.full_disks.volumes import DISK_BYTES, PROJECT, Volumes, small_stack
from tests.compose.ledger import PARTITIONS, Ledger
from tests.compose.stack import NODES, Stack, build_image, step
from tests.support.events import create_topic
from tests.support.waiting import wait_until

PARTS = ("records", "retention", "compaction", "commits", "absence", "program", "program_again", "chaos")
MIB = 1 << 20
WAIT_S = 180
USAGE = "quorumlog disk usage"
DELETE_TOPIC = "quorumlog topics delete old-topic"
DELETE_STRAYS = "quorumlog stray delete /var/lib/quorumlog old-topic"


class Fillings:
    """The parts of the job. Each begins and ends with a healthy cluster that has little more than the topic `kept`."""

    def __init__(self, stack: Stack, volumes: Volumes, directory: Path) -> None:
        self._stack = stack
        self._volumes = volumes
        self._directory = directory
        self._servers = stack.bootstrap_servers
        self._group_count = 0
        self.manual = Manual(stack)
        create_topic(self._servers, "kept", partitions=PARTITIONS)
        self._kept = Ledger(self._servers, "kept")
        self._kept.produce(1000, per_second=1000)
        self._read_in_groups()  # a cluster in use has its internal topics

    def records(self) -> None:
        """One partition fills the disks, although it is smaller than `segment.bytes`. Deleting half of it is the way out."""
        orders = self._new_records("orders")
        self._fill_and_kill(lambda: orders.write_until(self._are_records_refused))
        orders.verify()
        half = max(orders.acknowledged) // 2
        self.manual.run("quorumlog topics delete-records orders:0 --before 5000", values={"5000": half})
        self._recover()
        orders.verify(start=half)
        self._delete("orders")

    def retention(self) -> None:
        """Old and new records fill the disks. A retention that deletes only the old ones is the way out."""
        orders = self._new_records("orders")
        orders.write_until(lambda: len(orders.acknowledged) * RECORD_BYTES > DISK_BYTES // 3, age_days=2)
        first_new = max(orders.acknowledged) + 100  # behind the records that were abandoned
        self._fill_and_kill(lambda: orders.write_until(self._are_records_refused))
        self.manual.run("quorumlog configs alter topic orders --set retention.ms=1d", "--yes")
        self._recover()
        orders.verify(start=first_new)
        self._delete("orders")

    def compaction(self) -> None:
        """A compacted topic with five keys fills the disks, because its records are too young for a compaction."""
        prices = self._new_records("prices", {"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"})
        self._fill_and_kill(lambda: prices.write_until(self._are_records_refused))
        prices.verify()
        self.manual.run("quorumlog configs alter topic prices --set min.compaction.lag.ms=0", "--yes")
        self.manual.run("quorumlog topics compact prices --wait")
        self._recover()
        count = len(prices.acknowledged)
        prices.write_until(lambda: (len(prices.acknowledged) - count) * RECORD_BYTES > DISK_BYTES)  # without any command
        prices.verify_last_of_keys()
        self._delete("prices")

    def commits(self) -> None:
        """Records fill the disks to the reserve, and commits of offsets to the floor."""
        create_topic(self._servers, "wide", partitions=25)
        self._new_records("old-topic").write_until(self._are_records_refused)
        commits = Commits(self._servers, "wide", partitions=25)
        self._fill_and_kill(commits.write_until_refused)
        assert len(self._below_floor()) >= 2
        commits.verify()
        first, *others = commits.forget_half()
        self.manual.run("quorumlog groups delete old-group", *others, values={"old-group": first})
        self.manual.run("quorumlog topics compact __consumer_offsets --wait")
        wait_until(lambda: not self._below_floor(), timeout_s=WAIT_S)
        self.manual.run(DELETE_TOPIC)
        self._recover()
        commits.verify()
        self._delete("wide")

    def absence(self) -> None:
        """A topic is deleted while one of the full nodes is down. That node keeps the records, until they are deleted there."""
        self._new_records("old-topic").write_until(self._are_records_refused)
        node = min(NODES, key=self._volumes.free_bytes)
        self._stack.kill(node)
        self.manual.run(DELETE_TOPIC)
        self._stack.start(node)
        wait_until(lambda: self._volumes.bytes_of(node, "stray"), timeout_s=WAIT_S)
        assert self._volumes.free_bytes(node) < DISK_BYTES // 2
        self.manual.run_on(node, DELETE_STRAYS, "--yes")
        assert self._volumes.free_bytes(node) > DISK_BYTES // 2
        self._recover()

    def program(self) -> None:
        """Another program takes the last block under running nodes. Its files stay, and a deleted topic is the way out."""
        old = self._new_records("old-topic")
        old.write_until(lambda: len(old.acknowledged) * RECORD_BYTES > DISK_BYTES // 2.5)
        self._volumes.fill("other")
        self._kill_and_start()
        self._examine(largest_use=None)
        assert not any(self._volumes.bytes_of(node, "ballast") for node in NODES)
        old.verify()
        self.manual.run(DELETE_TOPIC)
        self._recover()
        self._volumes.remove("other")

    def program_again(self) -> None:
        """The program also takes the room of the released ballast. The nodes need some of its room back."""
        self._volumes.fill("other")
        wait_until(lambda: not any(self._volumes.bytes_of(node, "ballast") for node in NODES), timeout_s=WAIT_S)
        self._stack.kill(*NODES)
        self._volumes.fill("more")
        self._stack.start(*NODES)
        wait_until(lambda: all("No space left" in self._stack.log_tail(node, 3) for node in NODES), timeout_s=WAIT_S)
        print(self._stack.log_tail(1, 3))
        self._volumes.remove("more")
        self._wait_until_serving()
        self._examine(largest_use="other")
        self._volumes.remove("other")
        self._recover()

    def chaos(self) -> None:
        """`quorumlog chaos` fills a disk, and removes its filler, also after Ctrl-C."""
        options = ("--compose", PROJECT, "--faults", "fill")
        with ChaosProcess(self._directory, *options, "--duration", "90s") as command:
            status, result = command.result(timeout_s=900)
        print(*result["faults"], result["records"], sep="\n")
        assert status == 0 and "fill" in {fault["fault"] for fault in result["faults"]}, result
        with ChaosProcess(self._directory, *options, "--fault-duration", "60s", "--duration", "10m") as command:
            wait_until(self._fillers, timeout_s=WAIT_S)
            command.signal(signal.SIGINT)
            status, result = command.result(timeout_s=900)
        assert (status, result["repairs"], self._fillers()) == (3, [], []), result
        self._recover()

    # --- steps

    def _new_records(self, topic: str, settings: dict[str, str] | None = None) -> Records:
        create_topic(self._servers, topic, partitions=1, config=settings)
        return Records(self._servers, topic)

    def _are_records_refused(self) -> bool:
        """Return whether two nodes are full. The third one then gets no more records, and may have a little room."""
        nearly_full = [node for node in NODES if self._volumes.free_bytes(node) < DISK_BYTES // 4]  # metrics cost CPU time
        return sum(metric(self._stack.http(node), "quorumlog_disk_low") for node in nearly_full) >= 2

    def _below_floor(self) -> list[int]:
        """Return the nodes that refuse commits of offsets, as their /readyz says."""
        return [node for node in NODES if "offsets and new transactions are refused" in self._readiness(node)]

    def _readiness(self, node: int) -> str:
        try:
            response = urlopen(f"http://{self._stack.http(node)}/readyz", timeout=30)
        except HTTPError as unready:
            response = unready
        with response:
            return response.read().decode()

    def _fill_and_kill(self, fill: Callable[[], None]) -> None:
        """Fill the disks, kill the nodes, and examine them. A start removes the journal, so its room is filled, too."""
        fill()
        self._kill_and_start()
        fill()
        self._examine(largest_use="topics")

    def _kill_and_start(self) -> None:
        self._stack.kill(*NODES)
        self._stack.start(*NODES)
        self._wait_until_serving()

    def _wait_until_serving(self) -> None:
        """Wait until a node is ready, and the others lack only replicas that have no room to catch up."""

        def is_serving() -> bool:
            responses = [self._readiness(node) for node in NODES]
            behind = [response for response in responses if "catching up" in response]
            ready = [response for response in responses if json.loads(response)["status"] == "ready"]
            return bool(ready) and len(ready + behind) == len(NODES)

        wait_until(is_serving, timeout_s=WAIT_S, retry_on=OSError)

    def _examine(self, *, largest_use: str | None) -> None:
        """Check that the nodes serve consumers on their full disks, and that the commands explain the state."""
        assert "disk is almost full" in self.manual.run("quorumlog cluster health", status=1)
        self._read_in_groups()
        self._kept.verify()
        self.manual.run(USAGE)
        nodes = json.loads(self.manual.run(USAGE, "--output", "json"))["nodes"]
        assert [node["node"] for node in nodes] == list(NODES)
        for node in nodes:
            uses = node["uses"]
            assert sum(uses.values()) == node["size"], node
            assert largest_use in (None, max(uses, key=uses.get)), node
            free = self._volumes.free_bytes(node["node"])
            assert abs(uses["reserve"] + uses["free"] - free) < 4 * MIB, (node, free)
            unknown = uses["other"] - self._volumes.bytes_of(node["node"], "other")
            assert abs(unknown) < DISK_BYTES // 20, f"the node does not know what takes {unknown} bytes: {node}"

    def _read_in_groups(self) -> None:
        for protocol in ("classic", "consumer"):
            self._group_count += 1
            group = f"readers-{self._group_count}"
            read_in_group(self._servers, "kept", group=group, protocol=protocol, count=len(self._kept.acknowledged))

    def _recover(self) -> None:
        """Wait as the page says, and check that the nodes have their ballast, take records, and have lost none."""
        self._delete_reported_strays()
        self.manual.run("quorumlog cluster health --wait 300")
        assert all(self._volumes.bytes_of(node, "ballast") for node in NODES)
        self._kept.produce(100, per_second=1000)
        self._kept.verify()

    def _delete_reported_strays(self) -> None:
        """Delete what a node that has started late has set aside. The parts check every acknowledged record."""
        for node, point in self._volumes.points.items():
            names = [path.name for path in point.glob("stray/*/") if is_diverged(path.name)]
            for topic in {parse_stray_name(name)[0].topic for name in names}:
                self.manual.run_on(node, DELETE_STRAYS, "--yes", values={"old-topic": topic})

    def _delete(self, topic: str) -> None:
        self.manual.run(DELETE_TOPIC, values={"old-topic": topic})
        wait_until(lambda: all(self._volumes.free_bytes(node) > DISK_BYTES // 2 for node in NODES), timeout_s=WAIT_S)
        self._recover()

    def _fillers(self) -> list[int]:
        return [node for node in NODES if self._volumes.bytes_of(node, "chaos-filler")]


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.compose.full_disks", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("parts", nargs="*", choices=PARTS, help="default: all")
    parts = parser.parse_args().parts
    with step("build the image"):
        build_image()
    with (
        tempfile.TemporaryDirectory() as directory,
        small_stack(Path(directory)) as (stack, volumes),
        running(stack, keep=False),
    ):
        with step("start three nodes on small disks"):
            stack.up()
            stack.wait_until_healthy()
            fillings = Fillings(stack, volumes, Path(directory))
        for name in parts or PARTS:
            part = getattr(fillings, name)
            with step(part.__doc__):
                part()
    assert parts or not fillings.manual.unused, f"the job does not run these commands of the page: {fillings.manual.unused}"


if __name__ == "__main__":
    main()
