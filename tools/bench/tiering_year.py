"""What a year of one upload a minute costs: memory, holds of the event loop, failovers, restores, reads and merges."""

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import count
from pathlib import Path

import click
import msgpack
from confluent_kafka import Consumer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import RemoteRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.node.offline.bucket_restore.plan import MAGIC, RESULT, encode_document
from quorumlog.partitions.remote.layout import partition_directory
from quorumlog.partitions.remote.sealed import verify_and_strip_seal
from quorumlog.testing import LocalCluster
from tests.cluster.raw import RawConnection, fetch, to_leader
from tests.support.waiting import wait_until
from tools.bench import held_loop_node
from tools.bench.aged_logs import MINUTE_MS, TOPIC, WEEK, YEAR, AgedLog, aged_log
from tools.bench.aged_store import AgedStore, aged_store
from tools.bench.meters import resident_mib

PARTITIONS, FAILOVERS = 100, 5
DELAY_S, PHASE_S, TIMEOUT_S = 0.1, 12.0, 300.0
YOUNG, RESTORED, MERGED = 60, 4 * WEEK, 4096  # objects; the last two are the samples of a year that is not merged
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "min.insync.replicas": "1"}
SETTINGS = {"retention_check_interval_ms": 2000}


def measure_year(directory: Path) -> None:
    young, year, merged = aged_log(YOUNG), aged_log(YEAR), aged_log(YEAR, minutes_in_object=WEEK)
    with aged_store() as store:
        site = Site(store, directory)
        _node(site, young, year)
        _failovers(site, young, year, merged)
        _restores(site, young, merged)
        _reads(site, year, merged)
        _merges(site, year)


class Site:
    """Starts clusters whose topic has given logs. They are restored from a cluster whose topic is empty."""

    def __init__(self, store: AgedStore, directory: Path) -> None:
        self.store, self._directory, self._names = store, directory, (f"run-{number}" for number in count())
        self._holds = directory / "holds"
        os.environ[held_loop_node.VARIABLE] = str(self._holds)
        with LocalCluster(3, settings={"remote_storage_url": store.url("empty")}) as cluster, _admin(cluster) as admin:
            cluster.create_topic(TOPIC, partitions=PARTITIONS, configs=TIERED)
            admin.logs.flush()
            self._topic_id = admin.topics.describe(TOPIC).id

    @contextmanager
    def cluster(self, logs: Sequence[AgedLog], *, nodes: int = 1, delay_s: float = 0, **settings: int) -> Iterator[LocalCluster]:
        """The nodes get their manifests only when the block begins, so that their start counts for nothing."""
        store, name, command = self.store, next(self._names), [sys.executable, "-P", held_loop_node.__file__]
        store.rewrites[f"{name}/{RESULT}"] = partial(self._with_logs, name, logs)
        store.delay_s, store.withholds_logs = 0, True
        given = SETTINGS | settings | {"remote_storage_url": store.url(name)}
        with LocalCluster(nodes, settings=given, node_command=command, restore_from=store.url("empty")) as cluster:
            cluster.settled()
            time.sleep(2)
            self.longest_hold_ms()
            store.delay_s, store.withholds_logs = delay_s, False
            yield cluster

    def restore_s(self, log: AgedLog) -> float:
        self._mount("empty", [log])
        self.store.delay_s, name = DELAY_S, next(self._names)
        settings = ["node_id=1", "cluster_id=new", "voters=1@127.0.0.1:1", f"data_dir={self._directory / name}"]
        options = [f"--set={one}" for one in (*settings, f"remote_storage_url={self.store.url(name)}")]
        command = [sys.executable, "-P", "-m", "quorumlog.node", "restore", f"--from={self.store.url('empty')}", *options]
        started = time.monotonic()
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
        assert done.returncode == 0 and f" {log.summary.end_offset} " in done.stdout, done.stdout + done.stderr
        self.store.mount({})
        return time.monotonic() - started

    def longest_hold_ms(self) -> float:
        """Since the previous call."""
        holds = self._holds.read_text().split()
        os.truncate(self._holds, 0)
        return max(map(float, holds), default=0.0)

    def _mount(self, prefix: str, logs: Sequence[AgedLog]) -> None:
        self.store.mount({f"{prefix}/{partition_directory(self._topic_id, number)}": log for number, log in enumerate(logs)})

    def _with_logs(self, prefix: str, logs: Sequence[AgedLog], stored: bytes) -> bytes:
        """The result of a restore that has copied these logs without merging them."""
        self._mount(prefix, logs)
        result = msgpack.unpackb(verify_and_strip_seal(stored, MAGIC))
        image, records = (
            load_image(result["metadata"]),
            [RemoteRecord(self._topic_id, n, log.summary) for n, log in enumerate(logs)],
        )
        return encode_document(result | {"metadata": dump_image(replay_all(image, records, image.index + 1))})


def _node(site: Site, young: AgedLog, year: AgedLog) -> None:
    """One node leads all partitions. Its inventory lasts longer than the run, and so continues in the later phases."""
    with site.cluster([young] * PARTITIONS) as cluster:
        _read_each(cluster, YOUNG)
        _say(f"longest hold of the loop, loading {PARTITIONS} young partitions", site.longest_hold_ms(), "ms", most=20)
        young_mib, sizes_mib = _memory_mib(cluster), []

    def phase(title: str, work: Callable[[], object]) -> None:
        work()
        _say(f"longest hold of the loop, {title}", site.longest_hold_ms(), "ms", most=20)
        sizes_mib.append(_memory_mib(cluster))

    def deleting(change: Callable[[], object]) -> None:
        change()
        before = site.store.deleted_count
        wait_until(lambda: site.store.deleted_count > before, timeout_s=TIMEOUT_S, pause_s=0.02)
        time.sleep(PHASE_S)

    with site.cluster([year] * PARTITIONS, remote_merge_objects=0) as cluster, _admin(cluster) as admin:
        phase(f"loading {PARTITIONS} partition-years", partial(_read_each, cluster, YEAR))
        phase("inventory", partial(time.sleep, PHASE_S))
        phase("search by time", partial(_search, cluster))
        retention = {"retention.ms": str((YEAR - WEEK) * MINUTE_MS)}
        phase("retention", partial(deleting, partial(admin.configs.alter, Resource.topic(TOPIC), retention)))
        phase("deleting the topic", partial(deleting, partial(cluster.delete_topic, TOPIC)))
    with site.cluster([year] * PARTITIONS) as cluster:
        _read_each(cluster, YEAR)
        site.longest_hold_ms()
        phase("merging", partial(deleting, lambda: None))
    what = f"memory: {young_mib:.0f} MiB with young partitions, up to {max(sizes_mib):.0f} after these phases; per partition-year"
    _say(what, (max(sizes_mib) - young_mib) / PARTITIONS, "MiB", most=1)


def _read_each(cluster: LocalCluster, end: int) -> None:
    with to_leader(cluster, TOPIC) as node:
        for partition in range(PARTITIONS):
            _read_at(node, partition, end // 2)


def _read_at(node: RawConnection, partition: int, offset: int) -> None:
    wait_until(lambda: fetch(node, TOPIC, offset, partition=partition).records, timeout_s=TIMEOUT_S, pause_s=0.02)


def _search(cluster: LocalCluster) -> None:
    """For the last day, which needs all pages."""
    asked = {"partition_index": 0, "current_leader_epoch": -1, "timestamp": int(time.time() * 1000) - 1440 * MINUTE_MS}
    with to_leader(cluster, TOPIC) as node:
        ask = partial(
            node.ask, "list_offsets", 7, replica_id=-1, isolation_level=0, topics=[{"name": TOPIC, "partitions": [asked]}]
        )
        started = time.monotonic()
        wait_until(lambda: ask().topics[0].partitions[0].offset > YEAR - WEEK, timeout_s=TIMEOUT_S, pause_s=0.02)
        click.echo(f"first search by time in a year that is not merged, without a delay: {time.monotonic() - started:.1f} s")


def _failovers(site: Site, *logs: AgedLog) -> None:
    """From the request for another leader to its first old record. Each turn has its own partition, so no cache helps."""
    times_s = []
    with site.cluster(logs * FAILOVERS, nodes=3, delay_s=DELAY_S) as cluster:
        for partition, log in enumerate(logs * FAILOVERS):
            successor, started = cluster.leader(TOPIC, partition) % 3 + 1, time.monotonic()
            cluster.move(TOPIC, partition, to=successor)
            with to_leader(cluster, TOPIC, partition) as node:
                _read_at(node, partition, log.summary.end_offset // 2)
            times_s.append(time.monotonic() - started)
    young_s, *others_s = (statistics.median(times_s[at :: len(logs)]) for at in range(len(logs)))
    for kind, took_s in zip(("year that is not merged", "merged year"), others_s, strict=True):
        _say(f"a new leader serves a young topic in {young_s:.2f} s, a {kind} in {took_s:.2f}", took_s / young_s, "times", most=2)


def _restores(site: Site, young: AgedLog, merged: AgedLog) -> None:
    _say("restore of a merged year", site.restore_s(merged), "s", most=300)
    fixed_s, part_s = site.restore_s(young), site.restore_s(aged_log(RESTORED))
    what = f"restore of a year that is not merged, from {fixed_s:.1f} s for {YOUNG} objects and {part_s:.1f} s for {RESTORED}"
    _say(what, fixed_s + (part_s - fixed_s) * YEAR / RESTORED, "s", most=300)


def _reads(site: Site, year: AgedLog, merged: AgedLog) -> None:
    for kind, log, limit_s in (("merged year", merged, TIMEOUT_S), ("year that is not merged", year, 2 * PHASE_S)):
        with site.cluster([log], delay_s=DELAY_S, remote_merge_objects=0) as cluster:
            settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "bench", "fetch.queue.backoff.ms": "10"}
            with closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
                consumer.assign([TopicPartition(TOPIC, 0, 0)])
                read, started = 0, time.monotonic()
                while (took_s := time.monotonic() - started) < limit_s and read < YEAR:
                    read += sum(one.error() is None for one in consumer.consume(1000, 0.1))
        _say(f"full read of a {kind}, from {read} records", took_s * YEAR / read, "s", most=300)


def _merges(site: Site, year: AgedLog) -> None:
    with site.cluster([year], delay_s=DELAY_S):
        started = time.monotonic()
        wait_until(lambda: site.store.deleted_count >= MERGED, timeout_s=TIMEOUT_S, pause_s=0.02)
        took_s, done = time.monotonic() - started, site.store.deleted_count
    click.echo(f"merging a year, from {done} objects in {took_s:.0f} s: {took_s * YEAR / done / 60:.0f} minutes")


def _admin(cluster: LocalCluster) -> Admin:
    return Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S)


def _memory_mib(cluster: LocalCluster) -> float:
    return resident_mib([cluster.pid(1) or 0])


def _say(what: str, value: float, unit: str, *, most: float) -> None:
    click.echo(f"{what}: {value:.{2 if value < 10 else 0}f} {unit}, {'met' if value <= most else 'MISSED'} (at most {most:g})")
