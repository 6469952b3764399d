"""A proxy that records the offsets that each consumer fetches, and can limit each response to one batch."""

from collections import defaultdict

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.fetch import decode_fetch
from quorumlog.wire.headers import read_request_header
from tests.clients.relay import INT32, Relay

WITHOUT_REPLICA_ID_FROM = 15  # the version of Fetch


class FetchRelay(Relay):
    """A proxy that records fetch offsets by client id, and gives the clients in `limited` one batch per response.

    Each consumer must read only one partition.
    """

    def __init__(self, bootstrap_servers: str) -> None:
        super().__init__(bootstrap_servers)
        self.offsets: dict[str, list[int]] = defaultdict(list)  # by client id; a repeated offset is noted once
        self.limited: set[str] = set()  # the client ids that get one batch in each response

    def on_request(self, connection: object, frame: bytes) -> bytes:
        header, body = read_request_header(frame)
        if header.api_key != ApiKey.FETCH:
            return frame
        offsets = self.offsets[header.client_id]
        for topic in decode_fetch(header.api_version, frame, body).topics:
            offsets += [partition.fetch_offset for partition in topic.partitions if [partition.fetch_offset] != offsets[-1:]]
        if header.client_id not in self.limited:
            return frame
        max_bytes = body + (8 if header.api_version >= WITHOUT_REPLICA_ID_FROM else 12)
        return frame[:max_bytes] + INT32.pack(1) + frame[max_bytes + INT32.size :]  # the first batch is returned anyway
