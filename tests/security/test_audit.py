"""Tests of the content, redaction and size limits of the audit log."""

import json
from typing import Any

import pytest

from quorumlog.security import audit
from quorumlog.security.audit import WINDOW_S, AuditTrail, errors_in, redact_request
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.errors import ErrorCode

ALTER_CONFIGS, ALTER_CREDENTIALS = 44, 51


def lines_of(trail: AuditTrail, now: float) -> list[dict[str, Any]]:
    return [json.loads(line) for line in trail.take(now, wall_ms=1_700_000_000_123).splitlines()]


def test_the_same_denial_is_counted() -> None:
    """A repeated denial is logged once and then summarized with a count, separately for each principal."""
    trail = AuditTrail(node_id=1)
    for principal in ["User:alice"] * 1000 + ["User:bob"]:
        trail.add("denied", {"principal": principal}, now=1.0, wall_ms=1_700_000_000_123, is_repeatable=True)
    first, second = lines_of(trail, now=2.0)
    assert first == {"time": "2023-11-14T22:13:20.123+00:00", "node": 1, "event": "denied", "principal": "User:alice"}
    assert second["principal"] == "User:bob"
    (repeated,) = lines_of(trail, now=1.0 + WINDOW_S)
    assert (repeated["principal"], repeated["repeated"]) == ("User:alice", 999)
    assert lines_of(trail, now=1.0 + 3 * WINDOW_S) == []


def test_a_flood_is_bounded_and_displaces_no_other_events(monkeypatch: pytest.MonkeyPatch) -> None:
    """Denials beyond the byte limit are dropped and counted, while change events are still logged."""
    monkeypatch.setattr(audit, "WINDOW_BYTES_MAX", 10_000)
    trail = AuditTrail(node_id=1)
    for number in range(5_000):
        trail.add("denied", {"principal": f"User:{number}"}, now=1.0, wall_ms=0, is_repeatable=True)
    trail.add("change", {"principal": "User:admin"}, now=1.0, wall_ms=0)
    lines = lines_of(trail, now=2.0)
    assert len(lines) < 200
    assert lines[-1]["principal"] == "User:admin"
    (left_out,) = lines_of(trail, now=1.0 + WINDOW_S)
    assert left_out["event"] == "left out"
    assert left_out["count"] == 5_000 - (len(lines) - 1)


def test_the_buffer_of_unwritten_lines_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """The audit buffer stays bounded if nothing drains it for an hour, as when the disk hangs."""
    monkeypatch.setattr(audit, "HELD_BYTES_MAX", 10_000)
    trail = AuditTrail(node_id=1)
    for second in range(3600):
        trail.add("change", {"text": "x" * 100}, now=float(second), wall_ms=0)
    assert len(trail.take(3600.0, 0)) < 12_000


def test_no_secret_is_shown() -> None:
    """An audited request omits password hashes, and hides the values of settings that may be secrets."""
    upsertion = {"name": "alice", "mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": b"secret"}
    body = {"deletions": [], "upsertions": [upsertion]}
    request = decode_request(ALTER_CREDENTIALS, 0, encode_request(ALTER_CREDENTIALS, 0, body))
    assert redact_request(request, frozenset()) == {"upsertions": [{"name": "alice", "mechanism": 1, "iterations": 4096}]}
    configs = [{"name": "retention.ms", "value": "5"}, {"name": "plugin.password", "value": "secret"}]
    resource = {"resource_type": 2, "resource_name": "t", "configs": configs}
    request = decode_request(ALTER_CONFIGS, 1, encode_request(ALTER_CONFIGS, 1, {"resources": [resource]}))
    values = [one["value"] for one in redact_request(request, frozenset({"retention.ms"}))["resources"][0]["configs"]]
    assert values == ["5", "(hidden)"]


def test_long_requests_are_cut_off() -> None:
    """A long list in an audited request is reduced to its first 200 items and a count of the rest."""
    names = [f"t{number}" for number in range(1_000)]
    request = decode_request(20, 5, encode_request(20, 5, {"topic_names": names}))
    items = redact_request(request, frozenset())["topic_names"]
    assert items == [*names[:200], "and 800 more"]


def test_errors_are_named_with_what_they_concern() -> None:
    """The audit log lists only the failed items of a response, each with its name and error."""
    topics = [{"name": "a", "error_code": ErrorCode.none}, {"name": "b", "error_code": ErrorCode.topic_already_exists}]
    assert errors_in({"topics": topics}) == [{"name": "b", "error": "TOPIC_ALREADY_EXISTS"}]


def test_a_long_name_is_cut_off() -> None:
    request = decode_request(20, 5, encode_request(20, 5, {"topic_names": ["a" * 256, "b" * 257]}))
    assert redact_request(request, frozenset())["topic_names"] == ["a" * 256, "b" * 256 + "..."]


def test_a_flood_of_one_kind_leaves_room_for_other_kinds_of_the_same_event(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "WINDOW_BYTES_MAX", 1)
    trail = AuditTrail(node_id=1)
    for kind in ("failed", "failed", "succeeded"):
        trail.add("login", {"result": kind}, now=1.0, wall_ms=0, kind=kind)
    assert [line["result"] for line in lines_of(trail, now=2.0)] == ["failed", "succeeded"]
    trail.add("change", {}, now=1.0 + WINDOW_S, wall_ms=0)
    assert [(line["event"], line.get("of")) for line in lines_of(trail, 1.0 + WINDOW_S)] == [
        ("left out", "failed"),
        ("change", None),
    ]
