"""Tests of the CDC core: exactly-once publishing under random crashes, pgoutput parsing, positions and settings."""

from dataclasses import replace

import pytest

from quorumlog.connect.cdc.config import config_of
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import CapturedTable
from quorumlog.connect.cdc.position import CapturePosition, CopiedRange, Key, PositionError
from quorumlog.connect.wal.pgoutput import UNCHANGED, ChangeMessage, PgoutputError, parse
from tests.connect.cdc_world import NAME, Attempt, CdcSimulation

SEEDS = 100


def test_each_change_is_published_once_and_in_order() -> None:
    """A simulated capture publishes each change once and in order, despite crashes during copies and transactions."""
    copied = changes = 0
    for seed in range(SEEDS):
        world = CdcSimulation(seed)
        world.run()
        assert (seed, world.anomalies()) == (seed, set())
        copied += sum(event.op == "r" for event in world.log)
        changes += sum(event.op != "r" for event in world.log)
    assert copied > SEEDS and changes > 30 * SEEDS


class ForgetsThePartsOfACopy(CdcSimulation):
    """A CDC simulation with a planted bug: the entire table counts as copied at the position of the last part."""

    def commit(self, attempt: Attempt, position: CapturePosition) -> None:
        parts = position.tables.get(NAME, ())
        super().commit(attempt, replace(position, tables={NAME: parts[-1:]} if parts else position.tables))


class SortsKeysItself(CdcSimulation):
    """A CDC simulation with a planted bug: keys are compared in Python's order instead of the database's."""

    def is_key_at_most(self, _table: CapturedTable, key: Key, last: Key) -> bool:
        return key <= last


class StreamsWhatIsCopied(CdcSimulation):
    """A CDC simulation with a planted bug: a finished copy forgets its log position, so changes are repeated."""

    def commit(self, attempt: Attempt, position: CapturePosition) -> None:
        is_copied = position.is_copied(NAME)
        super().commit(attempt, replace(position, tables={NAME: (CopiedRange(0, None),)}) if is_copied else position)


class ForgetsPartialTransactions(CdcSimulation):
    def commit(self, attempt: Attempt, position: CapturePosition) -> None:
        super().commit(attempt, replace(position, partial=None))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("planted", "anomaly"),
    [
        (ForgetsThePartsOfACopy, "lost"),
        (SortsKeysItself, "twice"),
        (StreamsWhatIsCopied, "twice"),
        (ForgetsPartialTransactions, "twice"),
    ],
)
def test_planted_bugs_are_found(planted: type[CdcSimulation], anomaly: str) -> None:
    for seed in range(SEEDS):
        world = planted(seed)
        world.run()
        if anomaly in world.anomalies():
            return
    pytest.fail(f"{SEEDS} seeds do not find it")


def test_pgoutput_parses_null_and_unchanged_values_and_rejects_unknown_formats() -> None:
    row = b"\0\x03nut\0\0\0\x01x"
    assert parse(b"U\0\0\0\x07N" + row) == ChangeMessage(7, "u", None, [None, UNCHANGED, "x"])
    assert parse(b"D\0\0\0\x07O" + row) == ChangeMessage(7, "d", [None, UNCHANGED, "x"], None)
    assert parse(b"O" + bytes(8) + b"origin\0") is None
    with pytest.raises(PgoutputError, match="format 'b', expected is text"):
        parse(b"I\0\0\0\x07N\0\x01b\0\0\0\x01x")
    with pytest.raises(PgoutputError, match="b'S' is not in version 1"):
        parse(b"S")


def test_positions_are_checked() -> None:
    position = CapturePosition(2**33, (5, 6), {NAME: (CopiedRange(7, ("a", "b")), CopiedRange(8, None)), "public.old": ()})
    assert CapturePosition.from_json(position.to_json()) == position
    for text in (b"", b"{}", b"[]", b'{"lsn": "7", "partial": null, "tables": {}}'):
        with pytest.raises(PositionError, match="is not a position"):
            CapturePosition.from_json(text)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"tables": ["public.*"]}, "name is missing"),
        ({"name": "a b"}, "name is 'a b'; allowed are"),
        ({"tables": ["orders"]}, "tables must be a list such as"),
        ({"tables": "public.orders"}, "expected is a list of texts"),
        ({"table": []}, "there is no setting 'table'; allowed are name, tables"),
        ({"partitions": True}, "partitions is True; expected is a number"),
        ({"format": "xml"}, "allowed are json, json-with-schema, avro"),
        ({"format": "avro"}, "format avro needs schema_registry"),
        ({"database": ""}, "database is missing"),
    ],
)
def test_wrong_settings_are_explained(settings: dict[str, object], message: str) -> None:
    right = {"name": "shop", "tables": ["public.*"], "database": "postgresql://localhost/shop"}
    config_of(right)
    with pytest.raises(CaptureError) as error:
        config_of(settings if message == "name is missing" else {**right, **settings})
    assert message in str(error.value)
