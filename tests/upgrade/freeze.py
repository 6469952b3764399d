"""Runs a release, and freezes what it has stored: `python -m tests.upgrade.freeze VERSION`.

It writes `archives/VERSION.tar.xz` and `archives/VERSION.json`, which frozen.py describes. Run it once after each release, and
commit both files. If the release stores something new, first add that here, and its check to the tests.

Only the release's own programs and foreign clients talk to its nodes, because the working tree's client refuses old clusters.
"""

import argparse
import json
import os
import shutil
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, ConsumerGroupTopicPartitions, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from quorumlog.local.layout import ReservedPorts
from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import iterate_headers
from tests.cluster.segments import segment_files
from tests.support.waiting import wait_until

from .contents import TIMEOUT_S, call_registry, read_contents, read_transactions, read_values
from .frozen import ARCHIVES, PASSWORD, QUICK_UPLOADS, SCHEMAS, SOON_MS, WITH_ACLS
from .released import RELEASES, Release, install

DAY_MS = 86_400_000
CENTURY_MS = 36_500 * DAY_MS
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1"}
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": str(CENTURY_MS)}
PORT_SHIFT = 50  # so that no stored port is one that a test reserves later
QUIET_S = 4  # a bucket that has not changed for this time has everything

SEND_TASKS = """
import sys
from celery import Celery

with Celery(broker=sys.argv[1]) as app:
    app.send_task("note", ["waiting"])
    app.send_task("note", ["delayed"], countdown=int(sys.argv[2]))
"""


class ReleasedCluster(LocalCluster):
    """A one-node cluster of a release, with methods that write to it."""

    def __init__(self, freezer: Freezer, name: str, **settings: object) -> None:
        self.program = freezer.program
        settings |= {"auto_create_topics": False}
        self._ports = ReservedPorts(1)
        self._clients = ExitStack()
        base_port = self._ports.base_port + PORT_SHIFT
        super().__init__(1, freezer.directory / name, base_port, settings, node_command=self.program.node_command)

    def close(self) -> None:
        self._clients.close()
        super().close()
        self._ports.release()

    @cached_property
    def admin(self) -> AdminClient:
        return self._clients.enter_context(AdminClient({"bootstrap.servers": self.bootstrap_servers, "log_level": 0}))

    def run(self, *words: object, text: str = "") -> None:
        """Run a command of the release against this cluster."""
        self.program.run(*words, "--bootstrap-server", self.bootstrap_servers, text=text)

    def run_python(self, source: str, *arguments: object) -> None:
        subprocess.run([self.program.python, "-P", "-c", source, *map(str, arguments)], check=True, timeout=TIMEOUT_S)

    def create(self, topic: str, settings: dict[str, str], partitions: int = 1) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, 1, config=settings)])[topic].result(TIMEOUT_S)

    def producer(self, **settings: object) -> Producer:
        named = {name.replace("_", "."): value for name, value in settings.items()}
        return Producer({"bootstrap.servers": self.bootstrap_servers, "enable.idempotence": True, "log_level": 0, **named})

    def write(self, topic: str, values: Iterable[str | None], *, producer: Producer | None = None, **fields: Any) -> None:
        """Produce the values, by default with a new producer and to partition 0. `fields` are arguments of `produce`."""
        producer, errors = self.producer() if producer is None else producer, []
        producer.list_topics(topic, timeout=TIMEOUT_S)
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **{"partition": 0, **fields})
        assert producer.flush(TIMEOUT_S) == 0 and not any(errors), errors

    def commit(self, group: str, topic: str, offset: int) -> None:
        offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset, metadata="noted")])
        [place] = self.admin.alter_consumer_group_offsets([offsets])[group].result(TIMEOUT_S).topic_partitions
        assert place.error is None, place.error

    def finish_jobs(self, group: str, topic: str, outcomes: dict[str, AcknowledgeType]) -> None:
        """Join a share group, and acknowledge the records with these values. Others that arrive meanwhile are released."""
        settings = {"group.id": group, "share.acknowledgement.mode": "explicit", "log_level": 0}
        consumer, waiting = ShareConsumer({"bootstrap.servers": self.bootstrap_servers, **settings}), dict(outcomes)
        consumer.subscribe([topic])

        def has_finished() -> bool:
            for job in consumer.poll(0.2):
                consumer.acknowledge(job, waiting.pop(job.value().decode(), AcknowledgeType.RELEASE))
            consumer.commit_sync()
            return not waiting

        wait_until(has_finished, f"the jobs of {group}", timeout_s=TIMEOUT_S)
        consumer.close()

    def wait_for_uploads(self) -> None:
        """Wait until the node has written nothing to its bucket for QUIET_S."""
        bucket = self.directory / "bucket"

        def is_quiet() -> bool:
            return time.time() - max(os.stat(folder).st_mtime for folder, _, _ in os.walk(bucket)) > QUIET_S

        time.sleep(QUIET_S)
        wait_until(is_quiet, "the uploads", timeout_s=TIMEOUT_S, pause_s=0.5, retry_on=FileNotFoundError)


class Freezer:
    """Makes a release write the folders of its archive into `directory`, and collects in `expected` what they contain."""

    def __init__(self, release: Release, directory: Path) -> None:
        self.program = install(release, directory / "program")
        self.directory = directory / "data"
        self.expected: dict[str, Any] = {"backups": []}
        self._release = release
        self._since = release.is_at_least

    def write_all(self) -> None:
        if self._since("0.5"):
            self._write_pair()
        if self._release.version == "0.3.0":
            self._write_buckets_with_transactions()
        with ReleasedCluster(self, "source") as source:
            self._write_source(source)
            with ReleasedCluster(self, "main", **self._main_settings(), snapshot_every_entries=10) as main:
                self._write_topics(main)
                self._write_groups(main)
                if self._since("0.2"):
                    self._write_rules(main, "")
                    self._write_schemas(main)
                if self._since("0.3"):
                    self._write_tiers_and_growth(main)
                    self._write_share_groups(main)
                if self._since("0.4"):
                    self._write_queues(main)
                self._back_up(main)
                if self._since("0.3"):  # a backup does not have these whole
                    self._write_delays(main)
                    main.run("mirror", "create", "copy", "--source", source.bootstrap_servers, "--topic", "copied")
                    wait_until(lambda: read_values(main, "copied") == ["a", "b"], "the copy", timeout_s=TIMEOUT_S)
                for number in range(10):  # so that the snapshot has all of the above
                    main.create(f"filler-{number}", {})
                    main.admin.delete_topics([f"filler-{number}"])[f"filler-{number}"].result(TIMEOUT_S)
            with ReleasedCluster(self, "main", **self._main_settings()) as main:
                self._write_behind_snapshot(main)
                self._kill_with_unfinished_work(main)
            self.expected["source"] = read_contents(source, self._release)
            source.kill(1)
        if self._release.version == "0.3.0":
            self._begin_restore()

    def _main_settings(self) -> dict[str, object]:
        settings: dict[str, object] = {"transaction_max_timeout_ms": DAY_MS}
        if self._since("0.3"):
            settings |= (
                QUICK_UPLOADS | WITH_ACLS | {"remote_storage_url": self.directory / "main/bucket", "remote_object_bytes": 256}
            )
        if self._since("0.4"):
            settings |= {"remote_page_objects": 8, "remote_merge_objects": 0}
        if self._since("0.6"):
            settings |= {"coordinator_snapshot_bytes": 1024}
        return settings

    def _write_source(self, source: ReleasedCluster) -> None:
        """Write a topic at the lowest level that the release can return to, and raise the level again."""
        source.create("copied", {"retention.ms": "-1"})
        source.write("copied", ["a"])
        can_lower = self._since("0.2") and not self._since("0.7")
        if can_lower:
            source.run("features", "downgrade", 1, "--yes")
        source.create("lowered", {"retention.ms": "-1"})
        source.write("copied", ["b"])
        source.commit("billing", "copied", 1)
        if can_lower:
            source.run("features", "upgrade", "--yes")
        source.create("raised", {"retention.ms": "-1"})

    def _write_topics(self, main: ReleasedCluster) -> None:
        kept = {"retention.ms": "-1"}
        if self._since("0.2"):
            main.run("configs", "alter", "broker", "--all-brokers", "--set", "log.retention.ms=-1")
            kept = {}
        main.create("orders", kept | {"max.message.bytes": "500000"}, partitions=2)
        main.write("orders", (f"order {number}" for number in range(10)), key="ann", headers={"shop": "east"})
        main.write("orders", ["a month old"], partition=1, timestamp=round(1000 * time.time()) - 30 * DAY_MS)

        main.create("compressed", kept)
        for codec in ("gzip", "snappy", "lz4", "zstd"):
            main.write("compressed", [codec * 50] * 5, producer=main.producer(compression_type=codec))

        main.create("trimmed", kept)
        main.write("trimmed", "abcde")
        main.run("topics", "delete-records", "trimmed:0", "--before", 2, *(["--yes"] if self._since("0.2") else []))

        main.create("prices", COMPACTED)
        for key, values in {"tea": ["1", "2", "3"], "milk": ["4", None], "rice": ["5"]}.items():
            main.write("prices", values, key=key)
        main.run("topics", "compact", "prices", "--wait", *(["--yes"] if self._since("0.4") else []))
        main.write("prices", ["6"], key="rice")

        main.create("events", kept | {"quorumlog.dedup.window.ms": str(DAY_MS)})
        for event_id in ("first", "second", "first"):
            main.write("events", [event_id], headers={"event-id": event_id})

        main.create("payments", TIERED if self._since("0.3") else kept)
        till = self._begin_transaction(main, "committed", offset=3)
        till.commit_transaction(TIMEOUT_S)
        till = self._begin_transaction(main, "aborted", offset=4)
        till.abort_transaction(TIMEOUT_S)

    def _begin_transaction(self, main: ReleasedCluster, value: str, *, offset: int) -> Producer:
        """Write the value to `payments`, and an offset of the group `till`, and return the producer of the open transaction."""
        producer = main.producer(transactional_id="till", transaction_timeout_ms=DAY_MS)
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        main.write("payments", [value], producer=producer)
        with Consumer({"bootstrap.servers": main.bootstrap_servers, "group.id": "till"}) as consumer:
            producer.send_offsets_to_transaction([TopicPartition("orders", 0, offset)], consumer.consumer_group_metadata())
        return producer

    def _write_groups(self, main: ReleasedCluster) -> None:
        main.commit("billing", "orders", 1)
        for group, protocol in {"classic": "classic", "modern": "consumer"}.items():
            settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
            with Consumer({"bootstrap.servers": main.bootstrap_servers, "enable.auto.commit": False, **settings}) as consumer:
                consumer.subscribe(["compressed"])
                consumer.commit(consumer.poll(TIMEOUT_S), asynchronous=False)

    def _write_rules(self, main: ReleasedCluster, prefix: str) -> None:
        """Create a user with ACLs and a quota, and a tenant. Their names begin with `prefix`."""
        confirmed = ["--yes"] if self._since("0.4") else []
        user = f"{prefix}ann"
        password_file = self.directory.parent / "password"
        password_file.write_text(PASSWORD)
        main.run("users", "create", user, "--password-file", password_file)
        main.run("acls", "create", "--user", user, "--operation", "read", "--resource", "topic:ord", "--prefix", *confirmed)
        main.run("acls", "create", "--user", user, "--operation", "write", "--resource", "topic:orders", "--deny", *confirmed)
        main.run("quotas", "alter" if self._since("0.4") else "set", "producer_byte_rate=1000000", "--user", user)
        if self._since("0.3"):
            main.run("tenants", "create", f"{prefix}shop", "--user", f"{prefix}bob", "--limit", "partitions.max=7", *confirmed)

    def _write_schemas(self, main: ReleasedCluster) -> None:
        for subject, schema in SCHEMAS.items():
            call_registry(main.schema_registry_url, f"/subjects/{subject}/versions", schema)
        call_registry(main.schema_registry_url, "/config/avro", {"compatibility": "FULL"}, "PUT")

    def _write_tiers_and_growth(self, main: ReleasedCluster) -> None:
        main.create("tiered", TIERED)
        count = 20 if self._since("0.4") else 600  # more objects than one page has
        main.write("tiered", (f"{number:<300}" for number in range(count)), producer=main.producer(batch_num_messages=1))
        main.commit("archivist", "tiered", 7)

        main.create("grown", {})
        main.run("topics", "grow", "grown", 2, "--keep-order", "--wait-for-producers", "0s", "--yes")

    def _write_delays(self, main: ReleasedCluster) -> None:
        main.create("reminders", (TIERED if self._since("0.4") else {}) | {"quorumlog.delay.enable": "true"})
        main.write("reminders", ["at once"])
        for name in ("tomorrow", "cancelled"):
            main.write("reminders", [name], headers={"deliver-after-ms": str(DAY_MS), "deliver-id": name})
        main.write("reminders", [""], headers={"deliver-cancel": "cancelled"})

    def _write_share_groups(self, main: ReleasedCluster) -> None:
        main.create("work", TIERED)
        main.write("work", ["accepted", "released", "rejected", "accepted too"])
        main.run("configs", "alter", "group", "workers", "--set", "share.auto.offset.reset=earliest")
        accept, reject = AcknowledgeType.ACCEPT, AcknowledgeType.REJECT
        main.finish_jobs("workers", "work", {"accepted": accept, "rejected": reject, "accepted too": accept})
        main.write("work", ["waiting"])
        main.run("subscriptions", "create", "hook", "--topic", "orders", "--url", "https://shop.invalid/orders")
        self._keep_forever(main, "dlq.hook")

    def _write_queues(self, main: ReleasedCluster) -> None:
        main.run("queues", "create", "images", "--partitions", 1, "--attempts", 7)
        self._keep_forever(main, "images", "dlq.images")
        for job in ("accepted", "rejected"):
            main.write("images", [job], headers={"event-id": job})
        main.finish_jobs("images", "images", {"accepted": AcknowledgeType.ACCEPT, "rejected": AcknowledgeType.REJECT})
        wait_until(lambda: read_values(main, "dlq.images") == ["rejected"], "the dead-letter record", timeout_s=TIMEOUT_S)
        main.write("images", ["waiting"], headers={"event-id": "waiting"})
        if self._since("0.5"):
            main.run("queues", "pause", "images")

    def _keep_forever(self, main: ReleasedCluster, *topics: str) -> None:
        for topic in topics:
            main.run("configs", "alter", "topic", topic, "--set", "retention.ms=-1")

    def _back_up(self, main: ReleasedCluster) -> None:
        if self._since("0.2"):
            main.run("backup", "create", self.directory / "backup", *(["--allow-loss"] if self._since("0.4") else []))
            self.expected["backups"].append(read_contents(main, self._release))

    def _write_behind_snapshot(self, main: ReleasedCluster) -> None:
        """Write metadata that only the Raft log has, and continue the backup."""
        main.create("late-orders", {"retention.ms": "-1"})
        main.write("late-orders", ["a", "b"])
        main.write("orders", ["order 10"])
        main.commit("late-billing", "late-orders", 1)
        main.commit("billing", "orders", 2)
        if self._since("0.2"):
            self._write_rules(main, "late-")
        self._back_up(main)

    def _kill_with_unfinished_work(self, main: ReleasedCluster) -> None:
        """Kill the node while a transaction is open, delayed records wait, and the last batch is only in the journal."""
        _open_transaction = self._begin_transaction(main, "open", offset=5)
        self.expected["main"] = read_contents(main, self._release)
        self.expected["transactions"] = read_transactions(main)
        main.create("journaled", {"retention.ms": "-1"})
        if self._since("0.3"):
            main.create("alarms", {"quorumlog.delay.enable": "true"})
            soon_ms = round(1000 * time.time()) + SOON_MS
            main.write("alarms", ["soon"], headers={"deliver-after-ms": str(SOON_MS)})
            if self._since("0.5"):
                main.run_python(SEND_TASKS, f"quorumlog://{main.bootstrap_servers}", SOON_MS // 1000)
                self._keep_forever(main, "celery")
            main.wait_for_uploads()
            assert 1000 * time.time() < soon_ms - 5_000, "the delayed records must still wait at the kill"

        data_dir, producer, values = main.nodes[0].data_dir, main.producer(), []

        def is_journaled() -> bool:
            values.append(f"journaled record {len(values)}")
            main.write("journaled", values[-1:], producer=producer)
            journal = data_dir / "journal"
            return not self._since("0.4") or (journal.exists() and values[-1].encode() in journal.read_bytes())

        wait_until(is_journaled, "a record in the journal", timeout_s=TIMEOUT_S, pause_s=0)
        main.kill(1)
        self.expected |= {"journaled": values, "killed at ms": round(1000 * time.time())}
        if self._since("0.4"):  # a power failure would lose the batch in the segment, which is not synced
            [segment] = segment_files(data_dir, "journaled", 0)
            positions = [position for position, _ in iterate_headers(segment.read_bytes())]
            if len(positions) == len(values):  # otherwise the node had the batch still in memory
                os.truncate(segment, positions[-1])

    def _write_pair(self) -> None:
        """Write a primary and its standby that have changed their roles, so that the primary has an ended mirror."""
        with ReleasedCluster(self, "primary") as primary, ReleasedCluster(self, "standby") as standby:
            standby.run("configs", "alter", "broker", "--all-brokers", "--set", "log.retention.ms=-1")
            standby.create("orders", {})
            standby.write("orders", ["a"])
            standby.commit("billing", "orders", 1)
            primary.run("mirror", "standby", "shop", "--source", standby.bootstrap_servers, "--sync-interval", 0.1)
            primary.run("mirror", "promote", "shop")
            standby.run("mirror", "standby", "shop", "--source", primary.bootstrap_servers, "--sync-interval", 0.1)
            primary.write("orders", ["b"])
            primary.create("returns", {})
            wait_until(lambda: "returns" in standby.admin.list_topics(timeout=TIMEOUT_S).topics, "the topic", timeout_s=TIMEOUT_S)
            wait_until(lambda: read_values(standby, "orders") == ["a", "b"], "the copy", timeout_s=TIMEOUT_S)
            for cluster in (standby, primary):
                cluster.kill(1)

    def _write_buckets_with_transactions(self) -> None:
        """Copy the bucket of a cluster without upload watermarks after an abort, a deletion of a key, and a commit."""
        bucket, copies = self.directory / "transactional/bucket", self.directory / "transactions"
        with ReleasedCluster(self, "transactional", **QUICK_UPLOADS, remote_storage_url=bucket) as cluster:
            for topic, settings in {
                "a": TIERED,
                "b": TIERED,
                "c": {"cleanup.policy": "compact", "delete.retention.ms": "1"},
            }.items():
                cluster.create(topic, settings)
            producer = cluster.producer(transactional_id="job")
            producer.init_transactions(TIMEOUT_S)

            def transact(values: dict[str, str | None], *, is_commit: bool) -> None:
                producer.begin_transaction()
                for topic, value in values.items():
                    cluster.write(topic, [value], producer=producer, key="key")
                (producer.commit_transaction if is_commit else producer.abort_transaction)(TIMEOUT_S)

            def copy_bucket(name: str) -> None:
                cluster.wait_for_uploads()
                shutil.copytree(bucket, copies / name)

            transact({"c": "aborted"}, is_commit=False)
            copy_bucket("aborted")

            cluster.write("c", ["deleted"], key="key")
            transact({"a": "1", "c": None}, is_commit=True)
            transact({"c": "aborted"}, is_commit=False)  # compaction keeps the last marker of a producer
            for _ in range(4):
                cluster.run("topics", "compact", "c", "--wait")
                time.sleep(QUIET_S)
            cluster.wait_for_uploads()
            # As if the uploads of `a` had been stuck: only the backup of `c` has changed.
            shutil.copytree(copies / "aborted", copies / "deleted", ignore=shutil.ignore_patterns("backups"))
            shutil.copytree(bucket / "backups", copies / "deleted/backups")

            transact({"a": "2", "c": "2"}, is_commit=True)
            copy_bucket("committed")
        shutil.rmtree(cluster.directory)

    def _begin_restore(self) -> None:
        """Restore the first of two nodes from the bucket `committed`."""
        bucket = self.directory / "begun"
        settings = ["node_id=1", "cluster_id=after", "voters=1@127.0.0.1:1", f"data_dir={self.directory.parent}/restored"]
        options = [f"--set={setting}" for setting in (*settings, f"remote_storage_url={bucket}")]
        self.program.run("restore", "--from", self.directory / "transactions/committed", "--nodes=1,2", *options)


def pack(directory: Path, archive: Path) -> None:
    """Write the directory as an archive, without logs, configuration files and the names of the files' owners."""

    def neutral(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        name = Path(entry.name).name
        if name in ("node-1.log", "node-1.toml", "LOG", "ballast") or name.startswith("LOG.old"):
            return None
        return entry.replace(uid=0, gid=0, uname="", gname="", mtime=int(entry.mtime), deep=False)

    with tarfile.open(archive, "w:xz") as tar:
        for path in sorted(directory.iterdir()):
            tar.add(path, path.name, filter=neutral)


def main() -> None:
    releases = {release.version: release for release in RELEASES}
    parser = argparse.ArgumentParser(prog="python -m tests.upgrade.freeze", description="Freeze the stored data of a release.")
    parser.add_argument("version", choices=releases, help="a version in tests/upgrade/releases.txt")
    version = parser.parse_args().version
    with tempfile.TemporaryDirectory(prefix="frozen-", dir="/tmp") as directory:  # the stored data contains this path
        freezer = Freezer(releases[version], Path(directory))
        freezer.write_all()
        ARCHIVES.mkdir(exist_ok=True)
        pack(freezer.directory, ARCHIVES / f"{version}.tar.xz")
    (ARCHIVES / f"{version}.json").write_text(json.dumps(freezer.expected, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
