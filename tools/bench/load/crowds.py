"""Loads in which many clients need one node at the same time. Each prepares itself, and then runs inside `crowd.measured`."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.raw import RawConnection, fetch_body, framed, produce, produce_values, request_frame
from tests.support.waiting import wait_until

TIMEOUT_S = 240
SETTLE_S = 1.0  # for work that follows the last response
SESSION_MS = 15_000  # of the members of a share group
BROKER = 4  # the type of a resource with settings
SMALL, WIDE = 10, 100  # partitions of a topic


class Crowd:
    """The clients of one node, which notes its holds in `holds_file`. `size` scales all counts."""

    def __init__(self, address: str, admin: RawConnection, holds_file: Path, size: float) -> None:
        self.admin = admin
        self.longest_ms = 0.0  # of the last measured block
        self._address = address
        self._holds_file = holds_file
        self._size = size
        self.small_topics = self.create("small", self.count(100), SMALL)
        self.wide_topics = self.create("wide", self.count(40), WIDE)
        wait_until(lambda: not admin.ask("find_coordinator", 2, key="any").error_code, timeout_s=TIMEOUT_S, pause_s=0.02)
        wait_until(lambda: not admin.ask("list_groups", 4).error_code, timeout_s=TIMEOUT_S, pause_s=0.02)

    def count(self, full: int) -> int:
        return max(2, round(full * self._size))

    def create(self, prefix: str, count: int, partitions: int, configs: Sequence[dict[str, str]] = ()) -> list[str]:
        """Create topics, and return their names once all partitions can be read."""
        names = [f"{prefix}-{index}" for index in range(count)]
        topics = [{"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": configs} for name in names]
        _check(*self.admin.ask("create_topics", 7, topics=topics, timeout_ms=1000 * TIMEOUT_S).topics)
        for topic in self.admin.ask("fetch", 12, **_fetch_of(names, partitions)).responses:
            _check(*topic.partitions)
        return names

    @contextmanager
    def clients(self, full_count: int) -> Iterator[list[RawConnection]]:
        with ExitStack() as stack:
            clients = []
            for _ in range(self.count(full_count)):
                clients.append(stack.enter_context(RawConnection(self._address, timeout_s=TIMEOUT_S)))
                clients[-1].ask("metadata", 12, topics=[])
            yield clients

    def settle(self) -> None:
        time.sleep(SETTLE_S * self._size)

    @contextmanager
    def measured(self) -> Iterator[None]:
        self.settle()
        self._holds_file.write_text("", encoding="ascii")
        yield
        self.settle()
        self.longest_ms = max(map(float, self._holds_file.read_text(encoding="ascii").split()), default=0.0)


def metadata(crowd: Crowd) -> None:
    with crowd.clients(500) as clients, crowd.measured():
        _ask_all(clients, "metadata", 12, {"topics": [{"name": name} for name in crowd.small_topics]})


def consumer_group(crowd: Crowd) -> None:
    """The members join with one topic, which is quick, and then all subscribe to many."""
    for_all = {"rebalance_timeout_ms": 60_000, "member_epoch": 0, "topic_partitions": []}
    with crowd.clients(250) as clients, crowd.measured():
        for assignor in ("range", "uniform"):
            for topics in (crowd.small_topics[:1], crowd.small_topics):
                group = for_all | {"group_id": assignor, "server_assignor": assignor, "subscribed_topic_names": topics}
                _send_as_members(clients, "consumer_group_heartbeat", group)


def share_group(crowd: Crowd) -> None:
    with crowd.clients(200) as clients, crowd.measured():
        group = {"group_id": "share", "member_epoch": 0, "subscribed_topic_names": crowd.small_topics}
        _send_as_members(clients, "share_group_heartbeat", group)
        wait_until(
            lambda: crowd.admin.ask("list_groups", 5, states_filter=["Empty"], types_filter=["share"]).groups,
            timeout_s=TIMEOUT_S,
            pause_s=0.02,
        )


def classic_group(crowd: Crowd) -> None:
    group: dict[str, Any] = {
        "group_id": "classic",
        "protocol_type": "bench",
        "protocols": [{"name": "any", "metadata": bytes(200)}],
    }
    with crowd.clients(500) as clients, crowd.measured():
        for client in clients:
            client.send("join_group", 3, member_id="", session_timeout_ms=60_000, rebalance_timeout_ms=60_000, **group)
        _check(*(client.receive() for client in clients))


def woken_fetches(crowd: Crowd) -> None:
    (topic,) = crowd.create("woken", 1, 1)
    with crowd.clients(3_000) as clients, crowd.measured():
        for client in clients:
            client.send("fetch", 12, **fetch_body(topic, 0, max_wait_ms=1000 * TIMEOUT_S))
        crowd.settle()
        produce_values(crowd.admin, topic, b"value")
        assert all(client.receive().responses[0].partitions[0].records for client in clients)


def idle_fetches(crowd: Crowd) -> None:
    with crowd.clients(25) as (wide, *clients), crowd.measured():
        for _ in range(3):
            _ask_all([wide], "fetch", 12, _fetch_of(crowd.wide_topics[:21], WIDE))
            _ask_all(clients, "fetch", 12, _fetch_of(crowd.wide_topics[:10], WIDE))


def new_default(crowd: Crowd) -> None:
    change = {"name": "log.retention.ms", "config_operation": 0, "value": "86400000"}
    resource = {"resource_type": BROKER, "resource_name": "", "configs": [change]}
    with crowd.measured():
        _check(*crowd.admin.ask("incremental_alter_configs", 1, resources=[resource]).responses)


def offsets_of_groups(crowd: Crowd) -> None:
    groups = [{"group_id": f"group-{index}", "topics": None} for index in range(crowd.count(1_000))]
    offsets = [{"partition_index": index, "committed_offset": 0} for index in range(SMALL)]
    topics = [{"name": crowd.small_topics[0], "partitions": offsets}]
    for group in groups:
        _check(*crowd.admin.ask("offset_commit", 8, group_id=group["group_id"], topics=topics).topics[0].partitions)
    with crowd.measured():
        _check(*crowd.admin.ask("offset_fetch", 8, groups=groups).groups)


def compressed_records(crowd: Crowd) -> None:
    topics = crowd.create("compacted", 1, 1, [{"name": "cleanup.policy", "value": "compact"}])
    topics += crowd.create("recompressed", 1, 1, [{"name": "compression.type", "value": "gzip"}])
    now_ms = int(time.time() * 1000)
    records = [Record(index, now_ms, b"%d" % index, b"%100d" % index) for index in range(crowd.count(30_000))]
    batch = build_batch(records, compression=Compression.ZSTD)
    with crowd.measured():
        _check(*(produce(crowd.admin, topic, batch) for topic in topics))


LOADS: dict[str, Callable[[Crowd], None]] = {
    "clients request metadata": metadata,
    "a broker's default changes": new_default,
    "offsets of many groups": offsets_of_groups,
    "a batch of many compressed records": compressed_records,
    "idle consumers without sessions": idle_fetches,
    "one record wakes the fetches": woken_fetches,
    "a classic group forms": classic_group,
    "consumer groups subscribe": consumer_group,
    "a share group forms and expires": share_group,
}


def _fetch_of(names: Sequence[str], partition_count: int) -> dict[str, Any]:
    partitions = [{"partition": index, "fetch_offset": 0, "partition_max_bytes": 1 << 20} for index in range(partition_count)]
    return fetch_body("", 0, max_wait_ms=10, topics=[{"topic": name, "partitions": partitions} for name in names])


def _ask_all(clients: Sequence[RawConnection], api: str, version: int, body: dict[str, Any]) -> None:
    """Send the same request on each connection, and wait for the responses without decoding them."""
    request = framed(request_frame(api, version, body))
    for client in clients:
        client.send_bytes(request)
    assert all(client.receive_frame() for client in clients), "the node has closed a connection"


def _send_as_members(clients: Sequence[RawConnection], api: str, body: dict[str, Any]) -> None:
    for index, client in enumerate(clients):
        client.send(api, 1, member_id=f"member-{index}", **body)
    _check(*(client.receive() for client in clients))


def _check(*results: Any) -> None:
    for result in results:
        assert result.error_code == ErrorCode.none, result
