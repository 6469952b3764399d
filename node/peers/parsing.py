"""Parses the messages of other nodes."""

from google.protobuf.message import DecodeError, Message

from quorumlog.host.ports import PeerGone


def parsed[M: Message](kind: type[M], data: bytes) -> M:
    """Parse `data` as a Protobuf message of type `kind`. Raises PeerGone for invalid bytes, as if their sender were gone."""
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise PeerGone(f"cannot decode {len(data)} bytes as {kind.__name__}: {error}") from error
