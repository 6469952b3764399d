"""Tests of how the console displays records: decoders, fields as columns, and internal topics."""

import json
import struct

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from quorumlog.web.console.api.records.fields import fields_of
from quorumlog.web.console.api.records.internal import internal_json
from tests.admin.situations.stage import SituationBuilder
from tests.cli.queueing import send
from tests.web.shop import HUGE

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def test_fields_keep_their_digits():
    value = b'\xef\xbb\xbf{"a.b": 1.10, "items": [{"id": 12345678901234567890123}], "no": null}'
    found = fields_of(value, ["a.b", "items.0.id", "no", "no.x", "items.1"])
    assert found == [b"1.10", b"12345678901234567890123", b"null", None, None]
    assert [fields_of(odd, ["a"]) for odd in (None, b"7", b'{"\xff": 1}', b"[" * 100_000)] == [[None]] * 4


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("key", [b"", b"\0\1\0\x09g", b"\x01\x77"])
def test_a_malformed_internal_record_raises_value_error(key):
    with pytest.raises(ValueError, match=r"record"):
        internal_json("__consumer_offsets", key, b"")


def test_a_chosen_decoder_shows_and_searches(api, cluster):
    topic = cluster.create_topic(partitions=1)
    send(cluster, topic, b"a\0\xff", key=struct.pack(">d", -2.5))

    def shown(**choice):
        return api.get("record", topic=topic, partition=0, offset=0, **choice)["record"]

    assert [shown(value_decoder=one)["value"]["text"] for one in ("text", "hex")] == [r"a\x00\xff", "61 00 ff"]
    assert "bytes, not 3" in shown(value_decoder="integer")["value"]["problem"]
    lines = api.post("records/search", {"topic": topic, "text": "-2.5", "key_decoder": "float"})
    assert [one["key"]["text"] for line in lines for one in line["records"]] == ["-2.5"]
    api.post("records/page", {"topic": topic, "key_decoder": "pickle"}, expect=400)


def test_internal_topics_are_decoded(api, cluster):
    def latest(topic):
        places = [(one["partition"], one["offset"]) for one in api.post("records/page", {"topic": topic})["records"]]
        records = [api.get("record", topic=topic, partition=number, offset=offset)["record"] for number, offset in places]
        return {
            json.loads(one["key"]["text"])["type"]: one["value"] and json.loads(one["value"]["text"]) for one in records[::-1]
        }

    with Admin(cluster.bootstrap_servers) as admin:
        builder = SituationBuilder(cluster, admin)
        builder.topic()
        builder.join()
        builder.commit(HUGE)
        builder.transaction(1)
        cluster.create_queue()
    groups, transaction = latest("__consumer_offsets"), latest("__transaction_state")["TransactionRecord"]
    assert (groups["OffsetCommit"]["offset"], groups["GroupMember"]["topic_names"]) == (HUGE, [builder.name])
    assert "SharePosition" in groups
    assert (transaction["state"], transaction["partitions"]) == ("ONGOING", [f"{builder.name}-0"])


@pytest.mark.extended
def test_the_page_has_columns_and_decoders_and_names_waiting_records(browse, api, cluster):
    topic = cluster.create_topic(partitions=1, configs={"quorumlog.delay.enable": "true"})
    send(cluster, topic, "later", headers={"deliver-after-ms": "3600000"})
    tab = browse(api)
    page = tab.open(f"records?topic={topic}")
    expect(page.get_by_role("link", name="1 delayed record waits")).to_be_visible()
    send(cluster, topic, json.dumps({"text": "x" * 500, "price": 120.5, "to": {"city": "Oslo"}}), key=struct.pack(">q", HUGE))
    page.get_by_label("Fields as columns").fill("to.city")
    page.get_by_label("Key decoder").select_option("integer")
    expect(page.get_by_role("table", name="records")).to_contain_text(f'{HUGE}"Oslo"')
    tab.open(f"records?topic={topic}&tab=search&path=$.price>100")
    expect(page.get_by_role("cell", name="120.5", exact=True)).to_be_visible()
