"""Tests of encoding and decoding the controller's responses."""

import contextlib

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorumlog.host.ports import PeerGone
from quorumlog.metadata.requests import AllocateProducerIdsReply
from quorumlog.node.controller.answers import (
    CommittedReply,
    NotController,
    encode_answer,
    encode_not_controller,
    encode_refusal,
    read_answer,
)
from quorumlog.wire.errors import ClusterError, ErrorCode

REPLY = AllocateProducerIdsReply(first=3000, count=1000)


def test_controller_responses_round_trip() -> None:
    """A committed reply, a refusal, and a redirect to another node each survive encoding and decoding."""
    assert read_answer(encode_answer(CommittedReply(REPLY, 12))) == CommittedReply(REPLY, 12)
    with pytest.raises(ClusterError, match="too late") as refused:
        read_answer(encode_refusal(ErrorCode.stale_broker_epoch, "too late"))
    assert refused.value.code is ErrorCode.stale_broker_epoch
    for leader, hint in ((3, 3), (None, -1)):
        with pytest.raises(NotController) as elsewhere:
            read_answer(encode_not_controller(leader))
        assert elsewhere.value.hint == hint


@given(st.binary(max_size=60))
@example(b"")
@example(encode_refusal(30_000, "no such code"))
@example(b"\x0a\x00")  # a reply of no kind
def test_a_malformed_response_raises_only_expected_errors(data: bytes) -> None:
    """Decoding arbitrary bytes as a controller response raises only errors that the caller handles."""
    with contextlib.suppress(ClusterError, NotController, PeerGone):
        read_answer(data)
