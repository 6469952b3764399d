"""Tests of the push gateway's pure logic: the allow list, flow control, failure reports and message headers."""

from types import SimpleNamespace
from urllib.parse import unquote_to_bytes

import h11
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import InvalidInput
from quorumlog.admin.sharing.locked import LockedRecord, Record, RecordPosition
from quorumlog.admin.subscriptions.stored import Outage
from quorumlog.web.gateway.push.allow import AllowList
from quorumlog.web.gateway.push.flow import PAUSE_MAX_S, Flow, retry_after_s
from quorumlog.web.gateway.push.message import is_wanted, message_of
from quorumlog.web.gateway.push.outages import Outages
from quorumlog.web.gateway.push.reports import Reports

SUBSCRIPTION = SimpleNamespace(name="s", topic="t", topic_id="id", content_type="text/plain")
INWARD = """
    127.0.0.1 ::1 ::ffff:127.0.0.1 ::127.0.0.1 ::ffff:0:127.0.0.1 64:ff9b::127.0.0.1 2002:7f00:1:: 0.0.0.0 :: ::ffff:0.0.0.0
    169.254.1.1 ::ffff:169.254.1.1 64:ff9b::169.254.1.1 fe80::1%eth0 224.0.0.1 255.255.255.255 ff02::1
    2001:0:102:304::80ff:fffe
"""


@pytest.mark.parametrize("address", INWARD.split())
def test_wide_entries_do_not_allow_loopback_or_link_local_addresses(address):
    assert AllowList(["public", "0.0.0.0/0", "::/0"]).permitted(address, 80) is None


@pytest.mark.parametrize(
    "address", ["fd20:ce::254", "fd00:c1::a9fe:a9fe", "fd00:a9fe:a9fe::1", "fd00:42::42", "fd00:ec2::254", "192.0.0.192"]
)
def test_wide_entries_do_not_include_the_metadata_services_of_clouds(address):
    assert AllowList(["public", "0.0.0.0/0", "fd00::/8"]).permitted(address, 80) is None


@pytest.mark.parametrize(
    ("entries", "address", "port", "permitted"),
    [
        ("10.2.0.0/16", "10.2.3.4", 80, "10.2.3.4"),
        ("10.2.0.0/16", "::ffff:10.2.3.4", 80, "10.2.3.4"),
        ("10.2.0.0/16", "10.3.0.1", 80, None),
        ("10.2.0.0/16", "64:ff9b::10.2.3.4", 80, None),
        ("10.2.0.0/16, 64:ff9b::/96", "64:ff9b::10.2.3.4", 80, "64:ff9b::a02:304"),
        ("::/0", "::ffff:10.2.3.4", 80, None),
        ("127.0.0.1:8080", "127.0.0.1", 8080, "127.0.0.1"),
        ("127.0.0.1:8080", "127.0.0.1", 8081, None),
        ("[::1]:8080", "::1", 8080, "::1"),
        ("fd00::/8", "fd00::5", 1, "fd00::5"),
        ("public:443", "1.2.3.4", 443, "1.2.3.4"),
        ("public:443", "1.2.3.4", 80, None),
        *[("public", one, 80, None) for one in ("10.0.0.1", "100.64.0.1", "192.0.0.9", "fd00::1", "fec0::1", "2002:a00:1::")],
    ],
)
def test_an_address_needs_an_entry(entries, address, port, permitted):
    found = AllowList([entries]).permitted(address, port)
    assert (found and str(found)) == permitted


@pytest.mark.parametrize("entry", ["", "hook.test", "10.0.0.1/8", "10.0.0.0/8:0", "10.0.0.0/8:70000", "*", "http://10.0.0.1"])
def test_a_wrong_entry_is_refused(entry):
    with pytest.raises(InvalidInput):
        AllowList([entry])


@pytest.mark.parametrize("port", ["", ":24088"])
def test_the_refusal_of_localhost_names_its_address(port):
    with pytest.raises(InvalidInput, match=f"write 127.0.0.1{port} "):
        AllowList([f"localhost{port}"])


def test_the_limit_doubles_until_an_overload_and_then_grows_slowly():
    flow = Flow(32)
    for _ in range(100):
        flow.on_success()
    assert flow.free_slots(30, 0) == 2
    for _ in range(32):
        flow.on_overload(began_at=0, now=1)
    assert (flow.limit, flow.free_slots(0, 1)) == (16, 16)
    for _ in range(17):
        flow.on_success()
    assert flow.limit == 17


def test_a_receiver_that_stays_overloaded_gets_one_request_after_growing_pauses():
    flow, now = Flow(32), 0.0
    for _ in range(20):
        flow.on_overload(began_at=now, now=now)
        pause_s, now = flow.paused_until - now, flow.paused_until
    assert (pause_s, flow.free_slots(0, now - 1), flow.queue_target(now - 1), flow.free_slots(0, now)) == (
        pytest.approx(PAUSE_MAX_S),
        0,
        1,
        1,
    )
    flow.on_success()
    flow.on_overload(began_at=now, now=now, retry_after_s=7)
    assert flow.paused_until == now + 7


def test_the_prefetch_target_follows_the_delivery_rate():
    flow = Flow(32)
    for _ in range(100):
        flow.on_finished(10.5)
    assert [flow.queue_target(now) for now in (10.6, 11.5, 12.5)] == [100, 100, 4]


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("120", 120), ("9" * 5000, 3600), ("Thu, 01 Jan 1970 00:02:00 GMT", 20), ("Thu, 01 Jan 1970 00:00:00 GMT", 0)]
    + [(one, 0) for one in ("", "-1", "nan", "²", "soon", "Thu, 01 Jan 99999999999 00:00:00 GMT")],
    ids=lambda one: str(one)[:30],
)
def test_retry_after_is_parsed_as_seconds_or_a_date_and_capped(header, seconds):
    assert retry_after_s(header, 100) == seconds


def test_failures_that_go_on_are_reported_ever_more_rarely_but_410_at_once():
    reports, times = Reports(), []
    for now in range(100):
        reports.on_failure("again")
        times += [now] if reports.take(now) else []
    assert times == [0, 2, 6, 14, 30, 62]
    reports.on_gone("gone")
    reports.on_failure("later")
    assert reports.take(100) == ("gone", True)


def test_trouble_of_the_cluster_is_reported_only_if_it_lasts():
    reports = Reports()
    for now in (0, 5, 100, 120):
        reports.on_retriable_error("no leader", now)
    assert reports.take(120) is None
    reports.on_retriable_error("no leader", 140)
    assert reports.take(140) == ("no leader", False)


def test_failures_that_last_are_an_outage_which_any_gateway_can_end():
    first, second, outage = Outages(), Outages(), Outage(100_000, "requests")
    second.on_accepted(99)
    for offset in (0, 1):
        first.on_refused(100, RecordPosition(0, offset), is_retry=False)
    assert first.to_store(None, 114) is None
    first.on_refused(115, RecordPosition(0, 0), is_retry=True)
    assert [first.to_store(None, now) for now in (115, 116)] == [outage, None]
    second.on_connected(120)
    assert [second.to_store(one, 120) for one in (outage, Outage(100_000, "connections"))] == [outage, None]
    second.on_accepted(121)
    assert second.to_store(outage, 121) is None


@pytest.mark.parametrize("is_quiet", [False, True])
def test_one_record_that_fails_is_no_outage(is_quiet):
    outages = Outages()
    outages.on_refused(100, RecordPosition(0, 0), is_retry=False)
    if not is_quiet:
        outages.on_accepted(101)
    for now in (105, 115, 135):
        outages.on_refused(now, RecordPosition(0, 0), is_retry=True)
        assert outages.to_store(None, now) is None


def headers_of(**fields):
    return message_of(SUBSCRIPTION, LockedRecord(RecordPosition(0, 0), 1, Record(**fields)), ["whsec_" + "A" * 32], 0).headers


NAMES = st.sampled_from(
    ["ce_specversion", "ce_id", "ce_id\n", "Content-Type", "traceparent", "host", "webhook-id", "a\r\nb: c", "\udcff"]
)
VALUES = st.none() | st.binary() | st.sampled_from([b"a/b\r\nhost: x", b"a/b\n", b" a/b ", b"a/b"])


@given(st.lists(st.tuples(NAMES | st.text(), VALUES)), VALUES)
def test_record_headers_cannot_inject_or_override_http_headers(headers, key):
    own = {name for name, _ in headers_of(key=b"")}
    sent = headers_of(key=key, headers=tuple(headers))
    h11.Request(method="POST", target="/", headers=[("host", "h"), *sent])
    fixed = [name for name, _ in sent if not name.startswith("quorumlog-header-")]
    assert len(fixed) == len(set(fixed))
    assert all(name in own or name == "traceparent" or name.startswith("ce-") for name in fixed)
    assert all(text.isascii() and text.isprintable() for header in sent for text in header)


@given(st.binary())
def test_keys_and_headers_can_be_decoded(data):
    sent = dict(headers_of(key=data, headers=(("h", data),)))
    assert unquote_to_bytes(sent["quorumlog-key"]) == unquote_to_bytes(sent["quorumlog-header-h"]) == data


def test_the_media_type_of_an_event_is_sent_only_as_content_type():
    version, attribute, header = ("ce_specversion", b"1.0"), ("ce_datacontenttype", b"a/b"), ("content-type", b"c/d")
    for headers, wanted in [((attribute,), "a/b"), ((attribute, header), "c/d"), ((header, attribute), "c/d")]:
        sent = dict(headers_of(headers=(version, *headers)))
        assert (sent["content-type"], "ce-datacontenttype" in sent) == (wanted, False)


def test_a_filter_needs_each_name_with_one_of_its_values():
    record = Record(headers=(("a", b"1"), ("a", b"2"), ("b", None)))
    assert is_wanted(record, [("a", "2"), ("a", "3"), ("b", "*")])
    assert not any(is_wanted(record, [("a", "1"), other]) for other in [("b", ""), ("c", "*"), ("A", "1")])
