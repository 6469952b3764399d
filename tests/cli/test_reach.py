"""What is said of a cluster that cannot be worked with: nobody there, no Kafka, no quorum."""

import socket
import struct
import threading
from collections.abc import Callable, Iterator, Sequence

import pytest

from quorumlog.admin.settings.servers import Security, Servers
from quorumlog.cli.connection.reach import Answer, Finding, complaint, query_node, split_address
from tests.cli.conftest import Run

Serve = Callable[[Sequence[bytes]], str]


def frame(correlation_id: int, body: bytes) -> bytes:
    return struct.pack(">ii", 4 + len(body), correlation_id) + body


APIS = frame(18, struct.pack(">hi6h", 0, 2, 18, 0, 4, 55, 0, 2))
OLD_APIS = frame(18, struct.pack(">hi3h", 0, 1, 18, 0, 4))


def quorum(code: int) -> bytes:
    """The answer to DescribeQuorum v0 as far as it is read: node 3 leads, if there is no error."""
    topic = b"\x02\x13__cluster_metadata\x02" + struct.pack(">ihi", 0, 0, 3)
    return frame(55, b"\0" + struct.pack(">h", code) + (b"\x01\0" if code else topic))


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Serves one connection on a port of its own: each answer is sent for one request; then the connection is closed."""
    listeners: list[socket.socket] = []

    def start(answers: Sequence[bytes]) -> str:
        listener = socket.create_server(("127.0.0.1", 0))
        listeners.append(listener)

        def run() -> None:
            connection, _ = listener.accept()
            with connection:
                for answer in answers:
                    connection.recv(1000)
                    connection.sendall(answer)

        threading.Thread(target=run, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    yield start
    for listener in listeners:
        listener.close()


@pytest.mark.parametrize(
    ("answers", "finding"),
    [
        ([APIS, quorum(0)], Finding.GOOD),
        ([APIS, quorum(7)], Finding.LEADERLESS),
        ([APIS, quorum(31)], Finding.GOOD),
        ([APIS], Finding.REFUSING),
        ([APIS, frame(55, b"\0\0\0\x01\0")], Finding.FOREIGN),
        ([OLD_APIS], Finding.GOOD),
        ([b"HTTP/1.1 400 Bad Request\r\n\r\n"], Finding.FOREIGN),
        ([frame(18, b"\0\0")], Finding.FOREIGN),
        ([], Finding.FOREIGN),
    ],
)
def test_each_kind_of_server_is_known(serve: Serve, answers: list[bytes], finding: Finding) -> None:
    """By two answers at most."""
    answer = query_node(serve(answers))
    assert answer.finding is finding
    assert answer.leader == (3 if answers[1:] == [quorum(0)] else None)


@pytest.mark.parametrize(
    ("answers", "finding", "detail"),
    [
        ([frame(17, b"\0\0" + bytes(4)), frame(36, bytes(8)), quorum(0)], Finding.GOOD, ""),
        ([frame(17, b"\0\0" + bytes(4)), frame(36, b"\0\x3a\0\x03bad" + bytes(4))], Finding.REFUSING, "bad"),
        ([frame(17, b"\0\x21" + bytes(4))], Finding.REFUSING, "it does not support PLAIN"),
    ],
)
def test_wrong_credentials_are_known_at_once(serve: Serve, answers: list[bytes], finding: Finding, detail: str) -> None:
    """With the words of the server. A client library would repeat them until its timeout."""
    security = Security("SASL_PLAINTEXT", mechanism="PLAIN", user="alice", password="secret")
    answer = query_node(serve([APIS, *answers]), security)
    assert (answer.finding, answer.detail) == (finding, detail)


def test_tls_without_a_server_that_has_it(serve: Serve) -> None:
    """The operator reads that there is no TLS, not that there is no cluster."""
    answer = query_node(serve([b"HTTP/1.1 400 Bad Request\r\n\r\n"]), Security("SSL"))
    assert answer.finding is Finding.REFUSING and answer.detail.startswith("no TLS connection")


def test_nobody_there_is_known_at_once() -> None:
    """A port that refuses is not waited for."""
    assert query_node("127.0.0.1:1") == Answer("127.0.0.1:1", Finding.SILENT, "connection refused")


def complained(**findings: Finding) -> str | None:
    return complaint(Servers(",".join(findings)), query=lambda address: Answer(address, findings[address]))


def test_one_good_node_is_enough() -> None:
    """A node that is down, or cut off from the others, says nothing about the cluster."""
    assert complained(a=Finding.SILENT, b=Finding.LEADERLESS, c=Finding.GOOD) is None


def test_what_is_wrong_is_said() -> None:
    """A cluster without a quorum, no cluster, and a port of something else are told apart."""
    assert "no quorum" in str(complained(a=Finding.SILENT, b=Finding.LEADERLESS))
    assert str(complained(a=Finding.SILENT, b=Finding.SILENT)).startswith("no node answers at ")
    assert str(complained(a=Finding.FOREIGN)).endswith("is this the port for Kafka clients, and does it need TLS?")


@pytest.mark.parametrize(
    ("text", "place"),
    [("a.b:9092", ("a.b", 9092)), ("[::1]:9092", ("::1", 9092)), ("a", None), ("a:", None), ("a:x", None), ("a:70000", None)],
)
def test_addresses(text: str, place: tuple[str, int] | None) -> None:
    """Names, addresses and IPv6 in brackets, each with a port."""
    assert split_address(text) == place


@pytest.mark.parametrize("servers", ["localhost", "localhost:", "localhost:0", "localhost:9092,,", "http://localhost:9092", ""])
def test_wrong_addresses_are_wrong_usage(run: Run, servers: str) -> None:
    """Said at once, before anything is asked."""
    result = run("topics", "list", "--bootstrap-server", servers)
    assert result.exit_code == 2 and "HOST:PORT" in result.output
