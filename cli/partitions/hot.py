"""`quorumlog partitions hot`: whether one partition gets most of a topic, and because of which key."""

import contextlib
from collections import Counter
from dataclasses import asdict, dataclass, field
from typing import Any

import click
from confluent_kafka import Message

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.groups.resets import Goal, goal
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data
from quorumlog.cli.partitions.drawing import draw
from quorumlog.cli.partitions.fields import Fields, proposed
from quorumlog.cli.partitions.heavy import SpaceSaving
from quorumlog.cli.partitions.sample import SETTINGS, Range, ranges, read
from quorumlog.cli.partitions.skew import HeavyKey, Load, hot_limit, verdict

KEYS_SHOWN = 10
COUNTERS = 2000


@dataclass(slots=True)
class Tally:
    """What the sampled records add up to. `fields` is there if other keys are to be compared."""

    weighs_bytes: bool
    fields: Fields | None = None
    records: Counter[int] = field(default_factory=Counter)
    sizes: Counter[int] = field(default_factory=Counter)
    keys: SpaceSaving[tuple[bytes, int]] = field(default_factory=lambda: SpaceSaving(COUNTERS))
    without_key: int = 0

    def add(self, message: Message) -> None:
        key, value, partition = _bytes(message.key()), _bytes(message.value()), message.partition()
        assert partition is not None, "a consumed message without its place"
        size = len(key or b"") + len(value or b"")
        self.records[partition] += 1
        self.sizes[partition] += size
        if key is None:
            self.without_key += 1
        else:
            self.keys.add((key, partition), size if self.weighs_bytes else 1)
        if self.fields is not None:
            self.fields.add(key, value)


def _bytes(content: Any) -> bytes | None:
    return None if content is None else bytes(content)


@click.command()
@click.argument("topic")
@click.option("--by-field", is_flag=True, help="The values are JSON objects: compare their fields as keys.")
@click.option(
    "--by", "weight", type=click.Choice(["records", "bytes"]), default="records", show_default=True, help="Weight of a key."
)
@click.option("--from", "since", type=goal, metavar="beginning|-N|AGE|TIME", default="beginning", show_default=True)
@click.option("--sample", type=click.IntRange(min=1), default=50_000, show_default=True, help="Number of records to read.")
@bootstrap_option
@output_option
def hot(topic: str, by_field: bool, weight: str, since: Goal, sample: int, bootstrap_servers: Servers, output: str) -> None:
    """Show how evenly the records of TOPIC spread over its partitions, and the heaviest keys.

    Records from everywhere in the topic are read, in proportion to the size of each partition. Nothing is committed or changed.

    \b
    Which partition is hot, because of which key, and which field would be a better key:
        quorumlog partitions hot orders --by-field
    Only what was written within the last hour:
        quorumlog partitions hot orders --from 1h
    """
    tally = Tally(weight == "bytes")
    with clients.cluster_at(bootstrap_servers):
        consumer = clients.consumer(bootstrap_servers, SETTINGS)
        with contextlib.closing(consumer):
            found = ranges(consumer, topic, since)
            tally.fields = Fields(len(found)) if by_field else None
            for message in read(consumer, topic, found, sample):
                tally.add(message)
    report = summarize(topic, found, tally)
    if output != "table":
        print_data(output, report)
    else:
        draw(report)


def summarize(topic: str, found: dict[int, Range], tally: Tally) -> dict[str, Any]:
    loads = _loads(found, tally)
    keys = [
        HeavyKey(one.item[0].decode(errors="backslashreplace"), one.item[1], _share(one.count, _weight(tally)))
        for one in tally.keys.heaviest(KEYS_SHOWN)
    ]
    report: dict[str, Any] = {
        "topic": topic,
        "records": sum(one.count for one in found.values()),
        "sampled": tally.records.total(),
        "partitions": [
            {"partition": one.partition, "records": found[one.partition].count}
            | {"share": _rounded(one.records), "bytes_share": _rounded(one.bytes)}
            | {"is_hot": len(loads) > 1 and max(one.records, one.bytes) > hot_limit(len(loads))}
            for one in loads
        ],
        "keys": [asdict(one) | {"share": _rounded(one.share)} for one in keys],
        "without_key": _rounded(_share(tally.without_key, tally.records.total())),
        "verdict": verdict(loads, keys, tally.records.total()),
    }
    return report | (_compared(tally.fields, len(loads)) if tally.fields is not None else {})


def _loads(found: dict[int, Range], tally: Tally) -> list[Load]:
    """The sizes of records are those of the sample; their numbers are known."""
    records = sum(one.count for one in found.values())
    bytes_of = {
        number: one.count * tally.sizes[number] / tally.records[number] for number, one in found.items() if tally.records[number]
    }
    return [
        Load(number, _share(one.count, records), _share(bytes_of.get(number, 0), sum(bytes_of.values())))
        for number, one in sorted(found.items())
    ]


def _compared(fields: Fields, partition_count: int) -> dict[str, Any]:
    candidates = fields.candidates()
    rows = [{name: _rounded(value) for name, value in asdict(one).items()} for one in candidates]
    return {"fields": rows, "proposed": proposed(candidates, partition_count)}


def _weight(tally: Tally) -> int:
    return tally.sizes.total() if tally.weighs_bytes else tally.records.total()


def _share(part: float, whole: float) -> float:
    return part / whole if whole else 0.0


def _rounded(value: Any) -> Any:
    return round(value, 4) if isinstance(value, float) else value
