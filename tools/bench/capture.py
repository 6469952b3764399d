"""Sink of order lines in JSON beside pyarrow alone, its memory for a short and a long topic, and the time of its commits."""

import gc
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from statistics import mean, median
from threading import Event

import click
import pyarrow.json
import pyarrow.parquet
from confluent_kafka import Message, Producer
from pyiceberg.catalog import load_catalog

from quorumlog.admin import Admin
from quorumlog.admin.schemas.choice import registry_of
from quorumlog.cli.main import NEW_OBJECTS_MAX
from quorumlog.connect.lake.batch import PendingRows
from quorumlog.connect.lake.decoding import FieldDecoder
from quorumlog.connect.lake.iceberg import IcebergLake
from quorumlog.connect.lake.parquet import ParquetLake
from quorumlog.connect.lake.sink import Options, Sink
from quorumlog.connect.lake.state import Maintenance, SinkCheckpoint
from quorumlog.connect.lake.store import LakeStore
from quorumlog.testing import LocalCluster

TIMEOUT_S = 150.0
# The peak that `wait4` reports would include the memory of this process at the fork.
WITH_PEAK = """import atexit, re, pathlib; from quorumlog.cli.main import main
atexit.register(lambda: print(re.search(r"VmHWM:\\s*(\\d+)", pathlib.Path("/proc/self/status").read_text())[1])); main()"""


@click.command("capture")
@click.option("--records", default=1_000_000, help="Of the long topic. The short one has a tenth.")
@click.option("--commits", type=click.IntRange(200), default=2_000, help="Of 100 rows each, into one Iceberg table.")
def command(records: int, commits: int) -> None:
    """Rows per second into Parquet and Iceberg, beside pyarrow alone; the memory for a topic ten times as long; commit times."""
    gc.set_threshold(NEW_OBJECTS_MAX)  # as the command does
    with LocalCluster(nodes=1) as cluster, tempfile.TemporaryDirectory() as name, Admin(cluster.bootstrap_servers) as admin:
        directory, topics = Path(name), {count: cluster.create_topic(partitions=3) for count in (records // 10, records)}
        for count, topic in topics.items():
            _produce(cluster.bootstrap_servers, topic, count)
        (file := directory / "lines.json").write_bytes(b"\n".join(_lines(records)))
        for form in ("parquet", "iceberg"):
            alone, alone_cpu = _timed(partial(_alone, file, directory / f"alone-{form}", form), records)
            ours, ours_cpu = _timed(partial(_capture, admin, topics[records], directory / form, form, records), records)
            click.echo(f"{form}: {ours:,.0f} rows/s, pyarrow alone {alone:,.0f}: {ours / alone:.2f}")
            click.echo(
                f"{form}: {ours_cpu:,.0f} rows a processor second, pyarrow alone {alone_cpu:,.0f}: {ours_cpu / alone_cpu:.2f}"
            )
            peaks = [f"{_peak_mib(cluster, topic, directory / f'{form}-{count}', form):.0f}" for count, topic in topics.items()]
            click.echo(f"{form}: at most {' and '.join(peaks)} MiB for {records // 10:,} and {records:,} records")
        _many_commits(admin, directory / "commits", commits)


def _many_commits(admin: Admin, directory: Path, count: int) -> None:
    """Each time includes the maintenance after the commit. The very first commit, which adds the columns, is left out."""
    decoder, lines, times_ms = FieldDecoder(lambda: registry_of(None, admin.servers)), enumerate(_lines(100 * count)), []
    with closing(LakeStore(str(directory))) as store:
        lake = IcebergLake(store.url, store, None, "bench", may_create=True)
        table, state = lake.table("lines"), SinkCheckpoint("lines", "", layout=lake.layout)
        table.recover()
        for number in range(1, count + 1):
            batch = PendingRows(state.kind, decoder, lake.layout)
            batch.add(batch.prepare([Message(partition=0, offset=offset, value=line) for offset, line in islice(lines, 100)]))
            state, began = replace(state, number=number, offsets=[100 * number], kind=batch.kind), time.monotonic()
            table.commit(state, *batch.tables())
            table.maintain(Maintenance())
            times_ms.append(1000 * (time.monotonic() - began))
            if number in (count // 10, count):
                catalogue = load_catalog("quorumlog", uri=f"sqlite:///{directory}/catalog.db")
                sizes = [one.file.file_size_in_bytes for one in catalogue.load_table("bench.lines").scan().plan_files()]
                click.echo(
                    f"{number:,} commits: {len(sizes)} data files of {sum(sizes):,} bytes, {len(store.names('bench'))} in all"
                )
    for average in (mean, median):
        first, last = average(times_ms[1:21]), average(times_ms[-100:])
        click.echo(
            f"{average.__name__} of a commit: {first:.0f} ms for the first 20, {last:.0f} ms for the last 100: {last / first:.2f}"
        )


def _lines(count: int) -> Iterator[bytes]:
    for number in range(count):
        line = {
            "InvoiceNo": str(536_365 + number // 20),
            "StockCode": str(20_000 + number * 7_919 % 4_000),
            "Description": f"WHITE HANGING HEART T-LIGHT HOLDER {number * 7_919 % 4_000}",
            "Quantity": number % 48,
            "InvoiceDate": f"2010-12-01T08:{number // 20 % 60:02}:00",
            "UnitPrice": number % 2_000 / 100,
            "CustomerID": 12_000 + number // 20 % 4_000,
            "Country": "United Kingdom",
        }
        yield json.dumps(line).encode()


def _produce(servers: str, topic: str, count: int) -> None:
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "linger.ms": 50, "log_level": 2})
    for number, line in enumerate(_lines(count)):
        while len(producer) > 50_000:
            producer.poll(0.05)
        producer.produce(topic, line, b"%d" % (number // 20))
    if producer.flush(TIMEOUT_S):
        raise click.ClickException("the records are not acknowledged")


def _timed(work: Callable[[], None], count: int) -> tuple[float, float]:
    """Rows per second, and per second of this process's CPU time."""
    began, began_cpu = time.monotonic(), time.process_time()
    work()
    return count / (time.monotonic() - began), count / (time.process_time() - began_cpu)


def _alone(file: Path, directory: Path, form: str) -> None:
    directory.mkdir()
    rows = pyarrow.json.read_json(file)
    if form == "parquet":
        pyarrow.parquet.write_table(rows, directory / "rows.parquet", compression="zstd")
    else:
        catalogue = load_catalog("alone", uri=f"sqlite:///{directory}/catalog.db", warehouse=f"file://{directory}")
        catalogue.create_namespace("bench")
        catalogue.create_table("bench.rows", rows.schema).append(rows)


def _capture(admin: Admin, topic: str, directory: Path, form: str, count: int) -> None:
    with closing(LakeStore(str(directory))) as store:
        lake = ParquetLake(store) if form == "parquet" else IcebergLake(store.url, store, None, "bench", may_create=True)
        decoder = FieldDecoder(lambda: registry_of(None, admin.servers))
        if (rows := Sink(admin, lake, decoder, Options(until_current=True), Event()).run([topic]).rows) != count:
            raise click.ClickException(f"{rows} of {count} records were captured")


def _peak_mib(cluster: LocalCluster, topic: str, directory: Path, form: str) -> float:
    """With commits so small that the short topic needs several."""
    words = ["lake", "run", str(directory), "--topic", topic, "--format", form, "--until-end", "--commit-size", "4MiB"]
    program = [sys.executable, "-c", WITH_PEAK, *words, "-b", cluster.bootstrap_servers]
    return int(subprocess.run(program, capture_output=True, check=True, timeout=TIMEOUT_S).stdout.split()[-1]) / 1024
