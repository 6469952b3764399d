"""Tests of `partitions hot`: approximate key counts, sampling, and the diagnosis."""

import csv
import gzip
import itertools
import json
from collections import Counter

import pytest
from confluent_kafka import Producer
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.hot.fields import Fields, proposed
from quorumlog.admin.diagnosis.hot.heavy import SpaceSaving
from quorumlog.admin.diagnosis.hot.report import examine
from quorumlog.admin.diagnosis.hot.sample import PIECES, pieces
from quorumlog.admin.diagnosis.hot.skew import HeavyKey, Load, verdict
from quorumlog.admin.records.positions import Span
from quorumlog.testing import Cluster


@given(st.integers(1, 8), st.lists(st.tuples(st.integers(0, 20), st.integers(1, 5)), max_size=200))
def test_the_sketch_never_counts_too_little(capacity: int, stream: list[tuple[int, int]]) -> None:
    """`SpaceSaving` overcounts by at most its stated error, keeps every frequent item, and stays within its capacity."""
    sketch, exact = SpaceSaving[int](capacity), Counter[int]()
    for item, weight in stream:
        sketch.add(item, weight)
        exact[item] += weight
    found = {one.item: one for one in sketch.heaviest(1000)}
    assert len(found) <= capacity and sketch.total == exact.total() == sum(one.count for one in found.values())
    assert all(one.count - one.error <= exact[item] <= one.count for item, one in found.items())
    assert {item for item, count in exact.items() if count > exact.total() / capacity} <= found.keys()


@given(st.dictionaries(st.integers(0, 9), st.tuples(st.integers(0, 500), st.integers(0, 5000)), min_size=1), st.integers(1, 2000))
def test_the_sample_is_bounded_and_has_only_distinct_existing_offsets(sizes: dict[int, tuple[int, int]], wanted: int) -> None:
    """A sample has distinct offsets within each partition, covers a small topic fully, and barely exceeds `wanted`."""
    found = {number: Span(start, start + count) for number, (start, count) in sizes.items()}
    parts = pieces(found, wanted)
    total, read = sum(one.count for one in found.values()), sum(one.count for part in parts for one in part.values())
    assert read == total if total <= wanted else wanted <= read <= wanted + PIECES * len(found)
    for number, whole in found.items():
        offsets = [offset for part in parts if number in part for offset in range(part[number].start, part[number].end)]
        assert len(set(offsets)) == len(offsets) and set(offsets) <= set(range(whole.start, whole.end))


def loads(*shares: float) -> list[Load]:
    return [Load(number, share, share) for number, share in enumerate(shares)]


def test_the_verdict_names_partition_and_key() -> None:
    """The diagnosis distinguishes a hot key, a hot partition without a hot key, large records, and an even load."""
    hot, cause = verdict(loads(0.05, 0.9, 0.05), [HeavyKey("UK", 1, 0.88)], 1000)
    assert hot.startswith("Partition 1 is hot: it has 90.0% of the records, 2.7 times") and "'UK' alone makes up 88.0%" in cause
    assert "No single key" in verdict(loads(0.05, 0.9, 0.05), [HeavyKey("UK", 1, 0.1)], 1000)[1]
    assert "too few" in verdict(loads(0.05, 0.9, 0.05), [HeavyKey(key, 1, 0.3) for key in "ab"], 1000)[1]
    assert "90.0% of the bytes" in verdict([Load(0, 0.5, 0.9), Load(1, 0.5, 0.1)], [], 1000)[0]
    assert "are even" in verdict(loads(0.3, 0.4, 0.3), [], 1000)[0]
    assert "Too few" in verdict(loads(1, 0), [], 99)[0]


def test_the_verdict_blames_the_same_key_when_keys_are_ranked_by_bytes() -> None:
    """A high record count is blamed on the most frequent key, even if the report ranks keys by bytes."""
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=2)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        for key, value in [("frequent", b"")] * 199 + [("large", bytes(100_000))]:
            producer.produce("orders", value, key, partition=0)
        assert producer.flush(30) == 0
        del producer  # it would outlive the cluster
        report = examine(admin, "orders", by_bytes=True)
    assert [key.key for key in report.keys] == ["large", "frequent"]
    assert "'frequent' alone makes up 99.5%" in report.verdict[1]


def test_unique_keys_and_values_do_not_get_the_error_of_the_counters_as_their_share() -> None:
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=2)
        with Producer({"bootstrap.servers": cluster.bootstrap_servers}) as producer:
            for number in range(5_000):
                producer.produce("orders", json.dumps({"id": number}), str(number))
            assert producer.flush(30) == 0
        report = examine(admin, "orders", by_field=True)
    assert report.keys == []
    assert report.fields[0].heaviest_share == 1 / 5_000


def test_the_proposed_key_is_an_identifier_that_spreads_the_load() -> None:
    """The proposed key is a recurring id, and not the current key, a unique field, an amount, a time or free text."""
    fields = Fields(6)
    for number in range(3000):
        value = {"country": "UK" if number % 10 else "FR", "customer_id": number % 300, "event": f"e{number}"}
        value |= {"total": f"{number % 97}.50", "at": f"2025-01-01T00:{number % 60:02}", "text": f"a b c {number % 200}"}
        fields.add(b"FR" if number % 10 == 0 else b"UK", json.dumps(value).encode())
    fields.add(b"UK", b"no JSON")
    fields.add(None, None)
    candidates = fields.candidates()
    assert [one.field for one in candidates if one.is_key] == ["country"]
    assert proposed(candidates, 6) == ["customer_id"]
    (customer,) = [one for one in candidates if one.field == "customer_id"]
    assert 290 <= customer.values <= 310


@pytest.mark.extended
def test_customer_or_invoice_is_proposed_for_real_orders_keyed_by_country(real_events: str) -> None:
    """For real orders that are keyed by country, the customer id and the invoice number are proposed as better keys."""
    fields = Fields(6)
    with gzip.open(real_events, "rt", encoding="utf-8", newline="") as file:
        for row in itertools.islice(csv.DictReader(file), 5000):
            fields.add(row["Country"].encode(), json.dumps(row).encode())
    assert set(proposed(fields.candidates(), 6)) == {"CustomerID", "InvoiceNo"}
