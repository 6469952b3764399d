"""Attacks on the test node by clients that have authenticated."""

import itertools
import random
import statistics
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

from confluent_kafka.admin import NewTopic

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.raw import MEGABYTE, RawConnection, batch, fetch_body, framed, produce, produce_body, request_frame
from tests.support.waiting import wait_until

from .attack import Attack, run_attempts
from .stage import TIMEOUT_S, AttackedNode, administrator

REFUSED = "refused"


def create(stage: AttackedNode, names: Sequence[str]) -> None:
    """Create any missing topics with one partition each, and wait until all have a leader."""
    admin = administrator(stage.cluster)
    known = admin.list_topics(timeout=TIMEOUT_S).topics
    missing = [NewTopic(name, 1) for name in names if name not in known]
    for created in (admin.create_topics(missing) if missing else {}).values():
        created.result(TIMEOUT_S)

    def have_leaders() -> bool:
        topics = admin.list_topics(timeout=TIMEOUT_S).topics
        return all(name in topics and topics[name].partitions[0].leader > 0 for name in names)

    wait_until(have_leaders)


# --- clients that never read

UNREAD, UNREAD_BYTES = "unread", 20 * MEGABYTE
HELD, CLOSED = "connected", "closed"


def unread(stage: AttackedNode, count: int) -> Counter[str]:
    """Open `count` connections that each fetch 60 MB and never read, and count how many the node closes.

    Asserts that a normal client still gets its records.
    """
    create(stage, [UNREAD])
    large = batch(random.Random(1).randbytes(1_000_000))
    wanted = fetch_body(UNREAD, 0, max_bytes=UNREAD_BYTES, partition_max_bytes=UNREAD_BYTES)
    frame = framed(request_frame("fetch", 12, wanted))
    with ExitStack() as stack:
        reader = stack.enter_context(stage.log_in(stage.insider))
        for _ in range(UNREAD_BYTES // len(large)):
            assert produce(reader, UNREAD, large).error_code == ErrorCode.none
        stuck = [stack.enter_context(stage.log_in(stage.insider, receive_buffer_bytes=4096)) for _ in range(count)]
        for connection in stuck:
            with suppress(OSError):
                connection.send_bytes(frame * 3)
        time.sleep(0.2 if stage.is_quick else 3.0)
        answer = reader.ask("fetch", 12, **fetch_body(UNREAD, 0))
        assert answer.responses[0].partitions[0].records, "a client that reads gets no records"
        return Counter(_state(connection) for connection in stuck)


def _state(connection: RawConnection) -> str:
    """Read one byte from the connection, and return whether it is still connected or closed."""
    try:
        return HELD if connection.socket.recv(1) else CLOSED
    except OSError:
        return CLOSED


# --- decompression bombs

BOMBS, BOMB_BYTES = "bombs", 128 * MEGABYTE
BATCHES = 10  # of a request


def bombs(stage: AttackedNode, count: int) -> Counter[str]:
    """Produce batches of under 1 MB that decompress to 128 MiB each, and count the node's error codes."""
    create(stage, [BOMBS])
    record = Record(offset=0, timestamp=int(time.time() * 1000), value=bytes(BOMB_BYTES))
    kinds = (Compression.ZSTD, Compression.GZIP, Compression.LZ4)[:count]
    made = [build_batch([record], compression=kind) for kind in kinds]
    codes: Counter[int] = Counter()
    with stage.log_in(stage.insider) as connection:
        for number in range(count):
            body = produce_body(BOMBS, made[number % len(made)])
            body["topic_data"][0]["partition_data"] *= BATCHES
            answer = connection.ask("produce", 9, **body)
            codes.update(one.error_code for one in answer.responses[0].partition_responses)
    return Counter({REFUSED if code == ErrorCode.invalid_record else ErrorCode(code).name: n for code, n in codes.items()})


# --- names of topics that a user may not see

EXISTING, MISSING = "orders", "ordure"  # of the same length, and neighbours in the alphabet
TOPICS, ASKED = 200, 20_000
SAME, OTHER = "the same response", "another response"
TIMED_ROUNDS, TIMES_ALIKE = 30, 1.5


def names(stem: str, count: int) -> list[str]:
    return [f"{stem}-{index:05}" for index in range(count)]


BODIES: dict[str, tuple[int, Callable[[list[str]], dict[str, Any]]]] = {
    "metadata": (12, lambda names: {"topics": [{"name": name} for name in names], "allow_auto_topic_creation": True}),
    "list_offsets": (7, lambda names: {"replica_id": -1, "topics": _with_partition(names, "partition_index", timestamp=-1)}),
    "fetch": (12, lambda names: fetch_body("", 0) | {"topics": _fetched(names)}),
    "produce": (9, lambda names: {"acks": -1, "timeout_ms": 1000, "topic_data": _produced(names)}),
    "delete_topics": (5, lambda names: {"topic_names": names, "timeout_ms": 1000}),
    "create_partitions": (3, lambda names: {"topics": [{"name": name, "count": 9, "assignments": None} for name in names]}),
    "describe_configs": (4, lambda names: {"resources": [{"resource_type": 2, "resource_name": name} for name in names]}),
}


def _with_partition(names: list[str], index: str, **fields: Any) -> list[dict[str, Any]]:
    return [{"name": name, "partitions": [{index: 0} | fields]} for name in names]


def _fetched(names: list[str]) -> list[dict[str, Any]]:
    return [{"topic": name, "partitions": fetch_body(name, 0)["topics"][0]["partitions"]} for name in names]


def _produced(names: list[str]) -> list[dict[str, Any]]:
    records = batch(b"x")
    return [{"name": name, "partition_data": [{"index": 0, "records": records}]} for name in names]


def forbidden(stage: AttackedNode, count: int) -> Counter[str]:
    """Compare the responses that a user without permissions gets for existing topics and for missing ones.

    Each request names up to 20,000 topics. Returns the count of each outcome.
    """
    create(stage, names(EXISTING, TOPICS))
    others = names("nothing", (ASKED // 10 if stage.is_quick else ASKED) - TOPICS)
    turns = itertools.cycle(BODIES)

    def attempt(_chance: random.Random) -> str:
        api = next(turns)
        with stage.log_in(stage.outsider) as connection:
            responses = [_response(connection, api, names(stem, TOPICS) + others) for stem in (EXISTING, MISSING)]
        return SAME if responses[0] == responses[1].replace(MISSING, EXISTING) else f"{OTHER} of {api}"

    outcomes = run_attempts(attempt, count)
    if not stage.is_quick:
        outcomes += _compared_times(stage)
    return outcomes


def _response(connection: RawConnection, api: str, topics: list[str]) -> str:
    version, body_of = BODIES[api]
    return str(connection.ask(api, version, **body_of(topics)).as_dict())


def _compared_times(stage: AttackedNode) -> Counter[str]:
    """Count the APIs by whether their response time reveals that a topic exists.

    Requests for existing and missing topics alternate, so that the machine's load affects both alike.
    """
    outcomes: Counter[str] = Counter()
    with stage.log_in(stage.outsider) as connection:
        for api in BODIES:
            took: dict[str, list[float]] = {EXISTING: [], MISSING: []}
            for _ in range(TIMED_ROUNDS):
                for stem, times in took.items():
                    started = time.perf_counter()
                    _response(connection, api, names(stem, TOPICS))
                    times.append(time.perf_counter() - started)
            ratio = statistics.median(took[EXISTING]) / statistics.median(took[MISSING])
            alike = 1 / TIMES_ALIKE < ratio < TIMES_ALIKE
            outcomes["the same time" if alike else f"{ratio:.1f} times the time of {api}"] += 1
    return outcomes


ATTACKS = {
    "unread": Attack("clients that never read", unread, frozenset({HELD, CLOSED}), count=60, count_quick=8),
    "bombs": Attack("decompression bombs, ten in each request", bombs, frozenset({REFUSED}), count=10, count_quick=1),
    "forbidden": Attack(
        "requests with 20,000 topics by a user without permissions",
        *(forbidden, frozenset({SAME, "the same time"})),
        count=20,
        count_quick=len(BODIES),
    ),
}
