"""The database-independent part of the CDC oracles: runs a capture, and rebuilds rows from its topics.

The oracle for each database generates random tables and statements, runs them between and during the steps of a `Trial`, and
passes the result of SELECT to `Trial.compare`.
"""

import argparse
import json
import random
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from io import BytesIO
from typing import Any
from unittest.mock import patch

import fastavro

from quorumlog.connect.cdc import avro_format
from quorumlog.connect.cdc.change_capture import Capture, CaptureAttempt, open_source
from quorumlog.connect.cdc.config import config_of
from quorumlog.connect.cdc.envelope import topic_of
from quorumlog.connect.cdc.events import CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.json_format import to_json
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.writers import format_of
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.wal.pgoutput import UNCHANGED, Row
from tests.connect.cdc_events import MemoryPublisher, Record, wait_for_turn

ATTEMPTS_MAX = 50
Fields = dict[str, Any]


class FakeSchemaRegistry:
    """An in-memory fake of the schema registry, in which a schema's id is its list index."""

    def __init__(self) -> None:
        self.found: list[tuple[str, Any]] = []
        self._parsed: dict[int, Any] = {}

    def register(self, subject: str, schema: Any) -> int:
        entry = subject, json.loads(json.dumps(schema))
        if entry not in self.found:
            self.found.append(entry)
        return self.found.index(entry)

    def decode(self, record: bytes) -> Any:
        """Decode an Avro record to plain JSON values, ignoring logical types."""
        number = int.from_bytes(record[1:5], "big")
        if number not in self._parsed:
            text = json.dumps(self.found[number][1]).replace('"logicalType"', '"ignored"')
            self._parsed[number] = fastavro.parse_schema(json.loads(text))
        return json.loads(to_json(fastavro.schemaless_reader(BytesIO(record[5:]), self._parsed[number], None)))


@dataclass(slots=True)
class HookedPublisher(MemoryPublisher):
    """An in-memory CDC publisher that calls `after_commit`, so that a test can change the database during a capture."""

    after_commit: Callable[[], None] = lambda: None

    def commit(self, position: CapturePosition) -> None:
        MemoryPublisher.commit(self, CapturePosition.from_json(position.to_json()))
        self.after_commit()


class DeadlineStop:
    """A stop signal that is never set, but fails the test if the capture still runs after a deadline."""

    def __init__(self, limit_s: float = 120) -> None:
        self._deadline = time.monotonic() + limit_s

    def is_set(self) -> bool:
        assert time.monotonic() < self._deadline, "the capture does not end"
        return False

    def wait(self, seconds: float, /) -> None:
        time.sleep(seconds)


class Trial:
    """A CDC capture named `shop` that publishes to in-memory topics. `settings` are entries of its configuration file."""

    def __init__(self, url: str, tables: Sequence[str], **settings: object) -> None:
        registry = {"schema_registry": "http://127.0.0.1:1"} if settings.get("format") == "avro" else {}
        self.config = config_of({"name": "shop", "database": url, "tables": list(tables), **registry, **settings})
        self.cluster, self.schemas = HookedPublisher(), FakeSchemaRegistry()
        self.notices: list[str] = []

    def attempt(self, *, commits: int = 10**9, stop: Any = None, until_current: bool = True) -> bool:
        """Run the capture once, crashing it after `commits` commits, and return whether it caught up. Raises CaptureError."""
        self.cluster.commits_left, stop = commits, stop or DeadlineStop()
        capture = Capture(self.config, {}, stop, lambda progress: self._notice(progress.notice))
        with (
            patch.object(avro_format, "SchemaRegistrar", lambda _url: self.schemas),
            closing(open_source(self.config, capture)) as source,
        ):
            wait_for_turn(source)
            try:
                return CaptureAttempt(capture, source, self.cluster, self.config, stop).run(
                    source.tables(), until_current=until_current
                )
            except TransientClusterError:
                return False

    def _notice(self, text: str) -> None:
        if text and self.notices[-1:] != [text]:
            self.notices.append(text)

    def catch_up(self) -> None:
        assert any(self.attempt() for _ in range(ATTEMPTS_MAX)), f"the capture begins again and again: {self.notices[-3:]}"

    def decode(self, data: bytes | None) -> Any:
        if data is None or self.config.format == "avro":
            return data and self.schemas.decode(data)
        return json.loads(data)["payload"] if self.config.format == "json-with-schema" else json.loads(data)

    def records(self, full_name: str) -> list[Record]:
        return [record for record in self.cluster.records if record.topic == topic_of("shop", full_name)]

    def events(self, full_name: str) -> list[Any]:
        """Return the decoded change events of a table, skipping tombstones."""
        return [self.decode(record.value) for record in self.records(full_name) if record.value]

    def fold(self, full_name: str, is_unavailable: Callable[[str, Any], bool] = lambda _name, _value: False) -> list[Fields]:
        """Apply all change events of a table, and return the resulting rows. Unavailable fields keep their old values."""
        keyed: dict[str, Fields] = {}
        keyless: list[Fields] = []
        last_deleted: Fields = {}  # the row that was deleted last
        for record in self.records(full_name):
            event, key = self.decode(record.value), _text(self.decode(record.key))
            if event is None:
                continue
            if event["op"] == "t":
                keyed, keyless = {}, []
            elif record.key is None:
                if event["op"] in "ud":
                    _remove(keyless, event["before"])
                keyless += [event["after"]] if event["after"] is not None else []
            elif event["op"] == "d":
                last_deleted = keyed.pop(key, {})
            else:
                before = last_deleted if "__debezium.oldkey" in dict(record.headers) else keyed.get(key, {})
                keyed[key] = {
                    name: before.get(name, value) if is_unavailable(name, value) else value
                    for name, value in event["after"].items()
                }
        return [*keyed.values(), *keyless]

    def compare(self, table: CapturedTable, rows: Iterable[Row]) -> None:
        """Assert that the table's events result in exactly `rows`, given in the database's text format.

        A missing field counts as null.
        """
        with patch.object(avro_format, "SchemaRegistrar", lambda _url: self.schemas), closing(open_source(self.config)) as source:
            writer = source.writer(table, format_of(self.config))

        def fields(row: Row) -> Fields:
            return dict(
                self.decode(writer.value(ChangeEvent("r", (), None, row), EventOrigin(0, {}), {"sequence": None}))["after"]
            )

        placeholders = fields([UNCHANGED] * len(table.columns))
        folded = self.fold(
            table.full_name, lambda name, value: bool(value) and _is_unavailable_placeholder(value, placeholders.get(name))
        )
        expected = Counter(_text(fields(row)) for row in rows)
        actual = Counter(_text({name: row.get(name) for name in placeholders}) for row in folded)
        missing, extra = ([text[:600] for text in list(rest)[:3]] for rest in (expected - actual, actual - expected))
        assert actual == expected, f"{table.full_name}\nonly in the table: {missing}\nonly in the topic: {extra}"


def _is_unavailable_placeholder(value: Any, mark: Any) -> bool:
    return bool(value == mark or "__debezium_unavailable_value" in str(value)[:40])


def _text(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def _remove(rows: list[Fields], old: Fields) -> None:
    """Remove the first row that matches `old`. A missing row is no error, because the table may be copied again."""
    for place, row in enumerate(rows):
        if all(row.get(name) == value for name, value in old.items()):
            del rows[place]
            return


def main(description: str, run_seeds: Callable[[Iterable[int], Mapping[str, Any]], None], **options: str) -> None:
    """Parse an oracle's command line, and run its seeds. A difference raises AssertionError.

    `options` maps the names of additional command-line options to their help texts.
    """
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--seed", type=int, default=random.SystemRandom().randrange(10**9), help="the first one; default: a fresh one"
    )
    parser.add_argument("--count", type=int, default=100, help="of seeds")
    for name, text in options.items():
        parser.add_argument(f"--{name}", help=text)
    arguments = parser.parse_args()
    print(f"seeds {arguments.seed} to {arguments.seed + arguments.count - 1}", file=sys.stderr)
    run_seeds(_announced(range(arguments.seed, arguments.seed + arguments.count)), vars(arguments))
    print(f"{arguments.count} seeds: no topic differs from its table")


def _announced(seeds: range) -> Iterator[int]:
    """Yield the seeds, and print a progress line before each, so that a log shows whether a run is slow or hangs."""
    began = time.monotonic()
    for number, seed in enumerate(seeds, 1):
        print(f"{time.monotonic() - began:6.0f} s  seed {seed}, {number} of {len(seeds)}", file=sys.stderr, flush=True)
        yield seed
