"""Tests of decoding MySQL's binary log and GTIDs without a server.

mysql_binlog.json has the events that MySQL 9.6 sent for an INSERT of JSON and a TRUNCATE.
"""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import ChangeEvent
from quorumlog.connect.cdc.mysql.gtids import MariaGtids, MySqlGtids
from quorumlog.connect.cdc.mysql.settings import check_filters
from quorumlog.connect.cdc.mysql.stream import Binlog, CatalogLookup
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.errors import TransientDatabaseError

RECORDED = json.loads((Path(__file__).parent / "mysql_binlog.json").read_text())
SERVER = "3e11fa47-71ca-11e1-9e33-c80aa9429562"


def replay(events: list[str]) -> tuple[list[ChangeEvent], CapturePosition]:
    sent: list[ChangeEvent] = []
    gtids = MySqlGtids(RECORDED["gtids_before"])
    position = CapturePosition(gtids.lsn, tables={"shop.a": ()})
    streaming = StreamRun(
        position, lambda *_: True, lambda _table, event, *_: sent.append(event), tombstones=True, truncates=True
    )
    catalog = SimpleNamespace(is_mariadb=False, is_case_sensitive=True, types=lambda *_: {})
    binlog = Binlog(streaming, gtids, cast(CatalogLookup, catalog))
    for event in events:
        binlog.on_event(bytes.fromhex(event))
    return sent, streaming.position


def test_recorded_binlog_events_decode_to_the_rows_that_select_returned() -> None:
    sent, position = replay(RECORDED["events"])
    assert sent == [ChangeEvent("c", ("1",), None, ["1", RECORDED["selected"]]), ChangeEvent("t", ())]
    assert position.token == RECORDED["gtids_after"]


def test_damaged_events_are_refused() -> None:
    with pytest.raises(TransientDatabaseError, match="wrong checksum"):
        replay([event.replace(b"xxxx".hex(), b"xxxy".hex()) for event in RECORDED["events"]])


def test_gtids_are_a_set() -> None:
    gtids = MySqlGtids(f"{SERVER}:1-3:5:9")
    gtids.add(f"{SERVER}:4")
    assert (str(gtids), gtids.lsn) == (f"{SERVER}:1-5:9-9", 6)
    assert gtids.is_within(f"{SERVER}:1-9") and not gtids.is_within(f"{SERVER}:2-99")
    with pytest.raises(CaptureError, match="have a tag"):
        MySqlGtids(f"{SERVER}:1:admin:1")
    with pytest.raises(CaptureError, match="gtid_strict_mode"):
        MariaGtids("0-1-7").add("0-2-7")


@pytest.mark.parametrize(("only", "ignored"), [("a,b", ""), ("", "c,d")])
def test_databases_that_are_not_logged_are_refused(only: str, ignored: str) -> None:
    check_filters(["a"], only=only, ignored=ignored)
    with pytest.raises(CaptureError, match="lacks the changes of c"):
        check_filters(["a", "c"], only=only, ignored=ignored)
