"""Tests of reports that exceed the size of one config value.

Such reports must arrive complete, and older commands must be able to read the first entry.
"""

import json
from dataclasses import asdict
from types import SimpleNamespace

from quorumlog.admin.configs import state_in
from quorumlog.metadata.events import EventHistory
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import ConfigRecord, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.replicas.requests import DescribeBalanceReply, NodeLoad, PlannedMove
from quorumlog.node.leading.reports import Reporter
from quorumlog.wire.cursor import TEXT_BYTES_MAX
from quorumlog.wire.reports import BALANCE, PLACES, ReportName
from tests.metadata.given import uuid
from tests.node.asking import reported
from tests.node.reports.broker_reports import of_broker


def values_of(entries):
    assert max(len(entry.value.encode()) for entry in entries) <= TEXT_BYTES_MAX
    return {entry.name: entry.value for entry in entries}


def test_each_event_arrives_once_also_if_one_decision_fills_several_pages():
    history, image = EventHistory(), Image("test")
    names = [f"{number:0249}" for number in range(1000)]
    entries = [[TopicRecord(names[n], uuid(n + 1)) for n in range(start, start + 200)] for start in range(0, 1000, 200)]
    entries.append([ConfigRecord(ResourceKind.GROUP, "\N{GRINNING FACE}" * 8000, "consumer.session.timeout.ms", "50000")])
    for index, records in enumerate(map(tuple, entries), start=1):
        old, image = image, replay_all(image, records, index, time_ms=index)
        history.on_image(old, image, records)
    authorizer = SimpleNamespace(refuses=lambda *_: False)
    seen, page = [], {"next_index": 0, "is_last": False}
    while not page["is_last"]:
        name = f"quorumlog.events.{page['next_index']}"
        page = json.loads(values_of(of_broker([name], history=history, authorizer=authorizer))[name])
        seen += [event["topic"] for event in page["events"]]
    assert (seen, page["next_index"]) == ([*names, None], 7)


def test_a_list_is_divided_among_entries_with_one_name():
    items = [{"partition": number, "dirty_ratio": 0.5} for number in range(10_000)]
    entries = reported([Reporter(ReportName("state"), ResourceKind.TOPIC, lambda _: items)], ResourceKind.TOPIC, ["state"])
    assert list(values_of(entries)) == ["state"]
    assert [item for entry in entries for item in json.loads(entry.value)] == items


def test_a_large_plan_arrives_whole_and_its_first_entry_says_that_it_is_incomplete():
    loads = tuple(NodeLoad(node, 1, 1, 1, 1) for node in range(500))
    moves = tuple(PlannedMove("t" * 249, number, (1, 2), (1, 3), 9, "disk") for number in range(1000))
    reply = DescribeBalanceReply(False, False, "", (), loads, loads, moves, True)

    async def request(*_, **__):
        return reply

    values = values_of(of_broker([BALANCE.name], controller=SimpleNamespace(request=request)))
    assert state_in(values, BALANCE.name) == json.loads(json.dumps(asdict(reply)))
    assert json.loads(values[BALANCE.name])["is_complete"] is False


def test_the_places_of_many_nodes_arrive_whole():
    place = {"host": "h" * 200, "rack": "zürich"}
    image = SimpleNamespace(brokers=dict.fromkeys(range(500), SimpleNamespace(**place)))
    assert state_in(values_of(of_broker([PLACES.name], image=image)), PLACES.name) == {str(node): place for node in range(500)}
