"""What it costs a leader to look into produced batches (`quorumlog.record.validation`): in one process, without disk."""

import time

import click

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import Host

LEVELS = ("uncompressed", "all")


@click.command("validation")
@click.option("--rounds", default=200)
def command(rounds: int) -> None:
    """The time to append a batch, by what is read of it: records like log lines, of varying length."""
    click.echo(f"{'us a batch':34}" + "".join(f"{level:>14}" for level in LEVELS))
    for compression in Compression:
        for record_bytes, count in ((100, 1), (100, 10), (100, 1000), (1000, 16), (1000, 500)):
            batch = build_batch([_record(number, record_bytes) for number in range(count)], compression=compression)
            costs = [_append_us(batch, level, rounds) for level in LEVELS]
            name = f"{compression.name.lower()}, {count} of {record_bytes} bytes"
            click.echo(f"{name:24}{len(batch):>8} B" + "".join(f"{cost:14.1f}" for cost in costs))


def _record(number: int, size: int) -> Record:
    lines = (
        b'{"customer": "c%d", "total": %d.50, "country": "UK"}, ' % (number * 7919 % 5003, n * number % 997) for n in range(20)
    )
    words = b"".join(lines)
    return Record(number, 1000 + number // 50, b"c%d" % (number % 5003), words[: size * (50 + number * 31 % 100) // 100])


def _append_us(batch: bytes, level: str, rounds: int) -> float:
    """The least of several turns: others work on this machine, too."""
    partition = Host(config=TopicConfig(quorumlog_record_validation=level)).leader()
    best = float("inf")
    for _ in range(10):
        started = time.thread_time()
        for _ in range(rounds // 10):
            inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000)
        best = min(best, (time.thread_time() - started) / (rounds // 10))
    return best * 1e6
