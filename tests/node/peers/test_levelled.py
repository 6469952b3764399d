"""Tests that a node below level 3 uses the peer message formats of version 0.2. `tests/upgrade` runs that version."""

import asyncio
import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.host.ports import PeerGone
from quorumlog.node.peers.levelled import CALLS, STREAMS, LevelledPeers, _from_older, _to_older
from quorumlog.node.peers.older_formats import OLDER
from quorumlog.proto import peers_pb2 as pb

ID = bytes(range(16))
HERE = {"host": "a", "port": 9}
NUMBER = bytes(7)  # the first bytes of a small int64
SAMPLES = [
    ("RequestController", "response", pb.ControllerAnswer(other_controller=-1), b"\x02" + b"\xff" * 8),
    (
        "KeepSession",
        "response",
        pb.ControllerAnswer(refusal={"error_code": 77, "message": "é"}),
        b"\x01" + NUMBER + "Mé".encode(),
    ),
    ("KeepSession", "response", pb.ControllerAnswer(reply={}, index=5), b"\x00" + NUMBER + b"\x05"),
    ("ObserveMetadata", "response", pb.MetadataUpdate(index=5, snapshot=b"s"), b"\x00" + NUMBER + b"\x05s"),
    ("ObserveMetadata", "response", pb.MetadataUpdate(index=0, records=b""), b"\x01" + NUMBER + b"\x00"),
    (
        "ObserveMetadata",
        "response",
        pb.MetadataUpdate(voters={"voters": [{"node_id": 1, "address": HERE}]}),
        b"\x01" + NUMBER + b'\x00{"1": "a:9"}',
    ),
    ("AwaitImage", "request", pb.MetadataIndex(index=7), NUMBER + b"\x07"),
    ("DescribeQuorum", "response", pb.QuorumState(), b""),
    (
        "DescribeQuorum",
        "response",
        pb.QuorumState(leader=1, term=2, commit_index=3, members=[{"node_id": 4, "last_index": 0, "storage_id": ID}]),
        b"\x00\x00\x00\x01" + NUMBER + b"\x02" + NUMBER + b"\x03" + b"\x00\x00\x00\x04" + b"\xff" * 8 + ID,
    ),
    (
        "ChangeVoters",
        "request",
        pb.VoterChange(kind="UPDATE", node_id=4, timeout_ms=5, storage_id="s", address="a:9"),
        b"\x03\x00\x00\x00\x04\x00\x00\x00\x05s a:9",
    ),
    ("ChangeVoters", "response", pb.VoterChangeOutcome(outcome="REFUSED", reason="no"), b"\x04no"),
    ("ChangeVoters", "response", pb.VoterChangeOutcome(outcome="COMMITTED"), b"\x00"),
    ("ChangeVoters", "response", pb.VoterChangeOutcome(outcome="NOT_LEADER"), b""),
    ("ExchangeAddresses", "request", pb.Address(**HERE), b'["a", 9]'),
    ("ExchangeAddresses", "request", pb.Address(), b""),
    ("ExchangeAddresses", "response", pb.VoterAddresses(voters=[{"node_id": 1, "address": HERE}]), b'{"1": ["a", 9]}'),
    (
        "VerifyTransaction",
        "request",
        pb.TransactionQuestion(
            transactional_id="x", producer_id=7, producer_epoch=1, is_adding=True, partitions=[{"topic": "t", "partition": 3}]
        ),
        b"\x01" + NUMBER + b"\x07\x00\x01\x02x\x02\x02t\x00\x00\x00\x03",
    ),
    (
        "WriteMarkers",
        "request",
        pb.MarkerOrders(
            orders=[{"producer_id": 7, "is_commit": True, "decision": 9, "targets": [{"topic_id": ID, "partition": 3}]}]
        ),
        b"\x02" + NUMBER + b"\x07\x00\x00\x01\x00" + bytes(4) + NUMBER + b"\x09\x02" + ID + b"\x00\x00\x00\x03" + bytes(4),
    ),
    ("WriteMarkers", "response", pb.ErrorCodes(codes=[0, -1]), b"\x00\x00\xff\xff"),
    ("AppendBatch", "response", pb.AppendOutcome(error_code=6, base_offset=-1), b"\x00\x06"),
    ("AppendBatch", "request", pb.ForwardedBatch(topic="t", partition=3, batch=b"b"), b"\x00\x00\x00\x03\x00\x01tb"),
    ("ServeRegistry", "request", pb.RegistryRequest(method="GET", path="/", body=b"\n"), b'["GET", "/", "", false]\n\n'),
    ("ServeRegistry", "response", pb.RegistryAnswer(status=200, about=[b"s"], body=b"{}"), b'[200, ["s"]]\n{}'),
    ("ServeRegistry", "response", pb.RegistryAnswer(), b""),
]


@pytest.mark.parametrize(("method", "side", "message", "older"), SAMPLES)
def test_each_message_has_its_older_bytes(method, side, message, older) -> None:
    form = getattr(OLDER[method], side)
    assert _to_older(form, message.SerializeToString()) == older
    assert type(message).FromString(_from_older(form, older)) == message


def test_the_older_formats_are_those_of_the_declared_methods() -> None:
    assert {method for method, *_ in SAMPLES} == OLDER.keys()
    for name, older in OLDER.items():
        declared = CALLS[name] if name in CALLS else STREAMS[name]
        assert older.response.kind.DESCRIPTOR is declared.output_type
        assert older.request is None or older.request.kind.DESCRIPTOR is declared.input_type


@given(st.sampled_from(SAMPLES), st.integers(0, 60), st.binary(max_size=8))
def test_bytes_that_are_no_message_end_the_call(sample, length, rest) -> None:
    method, side, _, older = sample
    with contextlib.suppress(PeerGone):
        assert isinstance(_from_older(getattr(OLDER[method], side), older[:length] + rest), bytes)


class LoopbackPeers:
    """A fake `Peers` that records each call, and routes it to the node's own handler."""

    def __init__(self) -> None:
        self.handlers, self.calls = {}, []

    def serve_call(self, method, handler) -> None:
        self.handlers[method] = handler

    async def call(self, node_id, method, request, timeout_s):
        self.calls.append((method, request))
        return await self.handlers[method](node_id, request)


@pytest.mark.parametrize(("level", "sent"), [(2, ("image", NUMBER + b"\x07")), (3, ("AwaitImage", b"\x08\x07"))])
def test_the_level_chooses_the_method(level, sent) -> None:
    async def echo(_source, request):
        return request

    loop, request = LoopbackPeers(), pb.MetadataIndex(index=7).SerializeToString()
    peers = LevelledPeers(loop, lambda: level)
    peers.serve_call("AwaitImage", echo)
    assert asyncio.run(peers.call(1, "AwaitImage", request, 1.0)) == request
    assert loop.calls == [sent]
