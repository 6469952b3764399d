"""Tests of `GrpcPeers`, the streams and calls between nodes, over real loopback sockets."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import Any

import grpc
import pytest

from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.host.loop import run
from quorumlog.host.peer_identity import Hello, PeerCredentials, PeerRefused
from quorumlog.host.ports import MESSAGE_BYTES_MAX, Buffer, PeerGone, PeerStream, StorageError
from quorumlog.host.rpc.calls import open_channel
from tests.host.certificates import Authority, make_authority
from tests.host.echo_peers import CLUSTER, LOOPBACK, TIMEOUT_S, check_healthy, pair, serving
from tests.support.waiting import async_wait_until

SEEN_BY_PINGS_S = 1.0  # pings notice a silent peer after that, and never before


@pytest.fixture(scope="module")
def authority() -> Authority:
    return make_authority()


def test_messages_cross_in_order_both_ways() -> None:
    """A peer stream carries messages intact in both directions, including empty and very large ones."""

    async def main() -> None:
        async with pair() as (first, _second):
            stream = await first.connect(2, "echo", TIMEOUT_S)
            messages: list[list[Buffer]] = [[b"a", memoryview(b"bc")], [], [bytes(5_000_000)], [b"last"]]
            for buffers in messages:
                await stream.send(buffers)
                assert await stream.receive() == b"".join(buffers)
            assert stream.node_id == 2
            await stream.close()

    run(main())


def test_mutual_tls_proves_both_names(authority: Authority) -> None:
    """Streams and calls work with mutual TLS, and a call's handler receives the caller's node id."""

    async def main() -> None:
        async with pair(authority.credentials("node-1", CLUSTER), authority.credentials("node-2", CLUSTER)) as (first, second):
            second.serve_call("who", lambda source, request: _value(b"%d %s" % (source, request)))
            assert await first.call(2, "who", b"asks", TIMEOUT_S) == b"1 asks"
            stream = await first.connect(2, "echo", TIMEOUT_S)
            await stream.send([b"x"])
            assert await stream.receive() == b"x"

    run(main())


def test_a_handler_that_returns_ends_the_stream_after_its_last_message() -> None:
    """When a stream's handler returns, the client receives all messages that it sent, and then PeerGone."""

    async def main() -> None:
        async with pair() as (first, second):
            second.serve_stream("two words", lambda stream: _send_all(stream, b"good", b"bye"))
            stream = await first.connect(2, "two words", TIMEOUT_S)
            assert [await stream.receive(), await stream.receive()] == [b"good", b"bye"]
            for attempt in (stream.receive, lambda: stream.send([b"x"]), stream.receive):
                with pytest.raises(PeerGone):
                    await attempt()
            await stream.close()

    run(main())


def test_closing_delivers_what_was_sent_and_ends_the_other_side() -> None:
    """When a client closes a stream, the handler receives all messages sent before, and then ends."""

    async def main() -> None:
        received: list[bytes] = []
        ended = asyncio.Event()

        async def collect(stream: PeerStream) -> None:
            try:
                while True:
                    received.append(await stream.receive())
            finally:
                ended.set()

        async with pair() as (first, second):
            second.serve_stream("collect", collect)
            stream = await first.connect(2, "collect", TIMEOUT_S)
            for number in range(50):
                await stream.send([b"%d" % number])
            await stream.close()
            await stream.close()
            await asyncio.wait_for(ended.wait(), TIMEOUT_S)
            assert received == [b"%d" % number for number in range(50)]
            with pytest.raises(PeerGone, match="closed by this node"):
                await stream.receive()

    run(main())


def test_a_slow_receiver_holds_the_sender_back() -> None:
    """Flow control blocks a stream's sender when the receiver does not read."""

    async def main() -> None:
        async def never_receive(_stream: PeerStream) -> None:
            await asyncio.sleep(60)

        async with pair() as (first, second):
            second.serve_stream("stuck", never_receive)
            stream = await first.connect(2, "stuck", TIMEOUT_S)
            sent = 0
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.5):
                    while sent < 200:
                        await stream.send([bytes(1_000_000)])
                        sent += 1
            assert sent < 50
            await stream.close()

    run(main())


def test_each_message_reaches_a_callback_until_the_end() -> None:
    """`receive_each` passes every message to its callback, including early ones and more than one window of data."""

    async def main() -> None:
        messages = [b"early", *(bytes([number]) * 1_000_000 for number in range(10)), b"", b"last"]
        async with pair() as (first, second):
            second.serve_stream("words", lambda stream: _send_all(stream, *messages))
            stream, received = await first.connect(2, "words", TIMEOUT_S), list[bytes]()
            await asyncio.sleep(0.05)
            with pytest.raises(PeerGone):
                async with asyncio.timeout(TIMEOUT_S):
                    await stream.receive_each(received.append)
            assert received == messages
            await stream.close()

    run(main())


def test_the_error_of_a_callback_reaches_its_task() -> None:
    """An exception in a `receive_each` callback is raised to the caller, before any later message is handled.

    The end of the stream must not hide it: a failed write must stop the node, not only the connection.
    """

    async def answer(stream: PeerStream) -> None:
        await stream.receive()
        await _send_all(stream, b"good", b"bad", b"late")

    async def main() -> None:
        received: list[bytes] = []

        def on_message(message: bytes) -> None:
            received.append(message)
            if message == b"bad":
                raise StorageError("no more disk")

        async with pair() as (first, second):
            second.serve_stream("words", answer)
            stream = await first.connect(2, "words", TIMEOUT_S)
            await stream.send([b"begin"])
            with pytest.raises(StorageError):
                await stream.receive_each(on_message)
            assert received == [b"good", b"bad"]
            with pytest.raises(PeerGone):
                await stream.receive_each(on_message)
            assert received == [b"good", b"bad", b"late"], "the next call continues behind it"
            await stream.close()

    run(main())


def test_the_error_of_a_callback_is_logged_if_its_task_is_cancelled(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        def on_message(_message: bytes) -> None:
            receiving.cancel()
            raise StorageError("no more disk")

        async with pair() as (first, _second):
            stream = await first.connect(2, "echo", TIMEOUT_S)
            receiving: asyncio.Task[None] = asyncio.create_task(stream.receive_each(on_message))
            await stream.send([b"x"])
            await asyncio.wait({receiving}, timeout=TIMEOUT_S)
            assert receiving.cancelled()
            await stream.close()

    run(main())
    assert "no more disk" in caplog.text


def test_closing_releases_a_waiting_send_and_receive() -> None:
    """Closing a stream makes a blocked `send` and `receive` raise PeerGone, not CancelledError."""

    async def main() -> None:
        async def never_receive(_stream: PeerStream) -> None:
            await asyncio.sleep(60)

        async def send_without_end(stream: PeerStream) -> None:
            while True:
                await stream.send([bytes(1_000_000)])

        async with pair() as (first, second):
            second.serve_stream("stuck", never_receive)
            stream = await first.connect(2, "stuck", TIMEOUT_S)
            waiting = [asyncio.create_task(send_without_end(stream)), asyncio.create_task(stream.receive())]
            await asyncio.sleep(0.1)
            await stream.close()
            results = await asyncio.wait_for(asyncio.gather(*waiting, return_exceptions=True), TIMEOUT_S)
            assert [type(result) for result in results] == [PeerGone, PeerGone]

    run(main())


def test_stop_releases_a_call_under_way() -> None:
    """A pending call raises PeerGone when the calling node stops."""

    async def main() -> None:
        async def sleep(_source: int, _request: bytes) -> bytes:
            await asyncio.sleep(60)
            return b""

        async with pair() as (first, second):
            second.serve_call("sleep", sleep)
            call = asyncio.create_task(first.call(2, "sleep", b"", 30))
            await asyncio.sleep(0.05)
            await first.stop(0)
            with pytest.raises(PeerGone):
                await asyncio.wait_for(call, TIMEOUT_S)

    run(main())


def test_a_connection_that_succeeds_during_stop_is_closed() -> None:
    """A connection attempt that overlaps `stop` raises PeerGone, and leaves no open stream."""

    async def main() -> None:
        async with pair() as (first, _second):
            connecting = asyncio.create_task(first.connect(2, "echo", TIMEOUT_S))
            await asyncio.sleep(0)
            await first.stop(0)
            with pytest.raises(PeerGone):
                await connecting
            assert not first._streams

    run(main())


def test_a_receive_that_timed_out_loses_nothing() -> None:
    """A stream still delivers the next message after a `receive` was cancelled by a timeout."""

    async def main() -> None:
        async with pair() as (first, _second):
            stream = await first.connect(2, "echo", TIMEOUT_S)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(stream.receive(), 0.01)
            await stream.send([b"x"])
            assert await stream.receive() == b"x"

    run(main())


def test_stop_ends_streams_of_both_sides_and_late_handlers() -> None:
    """`stop` ends a node's streams at both ends, and cancels handlers that outlast the grace period."""

    async def main() -> None:
        cancelled = asyncio.Event()

        async def stubborn(_stream: PeerStream) -> None:
            try:
                await asyncio.sleep(60)
            finally:
                cancelled.set()

        async with pair() as (first, second):
            second.serve_stream("stubborn", stubborn)
            stream = await first.connect(2, "stubborn", TIMEOUT_S)
            await second.stop(0.01)
            assert cancelled.is_set()
            with pytest.raises(PeerGone):
                await asyncio.wait_for(stream.receive(), TIMEOUT_S)
            with pytest.raises(PeerGone, match="stopped"):
                await second.connect(1, "echo", TIMEOUT_S)

    run(main())


def test_failures_of_handlers_reach_the_caller_as_peer_gone(caplog: pytest.LogCaptureFixture) -> None:
    """An exception in a handler is logged by the server, and ends only that stream or call, with PeerGone."""

    async def main() -> None:
        async def broken(*_arguments: object) -> bytes:
            raise RuntimeError("a bug")

        async with pair() as (first, second):
            second.serve_stream("broken", broken)  # type: ignore[arg-type]
            second.serve_call("broken", broken)
            with pytest.raises(PeerGone):  # by `connect`, if the stream ends before its welcome is read
                await (await first.connect(2, "broken", TIMEOUT_S)).receive()
            with pytest.raises(PeerGone, match="see the log of node 2"):
                await first.call(2, "broken", b"", TIMEOUT_S)
            await check_healthy(first)

    run(main())
    assert caplog.text.count("RuntimeError: a bug") == 2


def test_unknown_unreachable_and_slow_peers_raise_peer_gone() -> None:
    """An unknown address, an unknown method, a timeout and a refused connection each raise PeerGone with the cause."""

    async def main() -> None:
        async def sleep(_source: int, _request: bytes) -> bytes:
            await asyncio.sleep(60)
            return b""

        async with pair() as (first, second):
            second.serve_call("sleep", sleep)
            with pytest.raises(PeerGone, match="address of node 9 is not known"):
                await first.connect(9, "echo", TIMEOUT_S)
            for attempt in (first.connect(2, "none", TIMEOUT_S), first.call(2, "none", b"", TIMEOUT_S)):
                with pytest.raises(PeerGone, match="UNIMPLEMENTED"):
                    await attempt
            with pytest.raises(PeerGone, match=r"node 2 .*DEADLINE_EXCEEDED"):
                await first.call(2, "sleep", b"", 0.05)
            await second.stop(0)
            with pytest.raises(PeerGone, match=r"node 2 .*refused"):
                await first.connect(2, "echo", TIMEOUT_S)

    run(main())


def test_a_peer_that_is_back_is_reached_at_once() -> None:
    """A restarted peer is reachable at once, with no backoff from the earlier failed attempts."""

    async def main() -> None:
        async with serving(1) as (first, _):
            async with serving(2) as (second, port):
                first.set_address(2, LOOPBACK, port)
                second.serve_call("id", lambda _source, request: _value(request))
                assert await first.call(2, "id", b"x", TIMEOUT_S) == b"x"
            for _attempt in range(5):
                for question in (first.connect(2, "echo", TIMEOUT_S), first.call(2, "id", b"", TIMEOUT_S)):
                    with pytest.raises(PeerGone):
                        await question
            async with serving(2, port=port) as (second, _):
                second.serve_call("id", lambda _source, request: _value(request))
                await check_healthy(first)
                assert await first.call(2, "id", b"y", TIMEOUT_S) == b"y"  # during a backoff, gRPC would refuse it

    run(main())


def test_is_refused_only_where_nothing_listens() -> None:
    """`is_refused` is true for a peer whose port is closed, and false for a listening, unresponsive or unknown peer."""

    async def main() -> None:
        async with pair() as (first, second):
            assert not await first.is_refused(2)
            assert not await first.is_refused(9)
            await second.stop(0)
            assert await first.is_refused(2)
            first.set_address(2, "localhost", first._addresses[2][1])
            assert await first.is_refused(2)
            first.set_address(2, "x" * 64, 1)  # longer than DNS permits
            assert not await first.is_refused(2)
            with silent_port() as port:
                first.set_address(2, LOOPBACK, port)
                began = time.perf_counter()
                assert not await first.is_refused(2)
                assert 0.4 < time.perf_counter() - began < TIMEOUT_S

    run(main())


def test_two_nodes_cannot_listen_on_one_port() -> None:
    """Starting a peer server on a port that is in use raises an OSError that names the address."""

    async def main() -> None:
        async with serving(1) as (_first, port):
            with pytest.raises(OSError, match=f"cannot listen for peers on {LOOPBACK}:{port}"):
                async with serving(2, port=port):
                    pass

    run(main())


# Strangers


def test_without_certificates_nothing_leaves_loopback() -> None:
    """A node without certificates refuses to listen on, or connect to, any address other than loopback."""

    async def main() -> None:
        peers = GrpcPeers(cluster_id=CLUSTER, node_id=1)
        with pytest.raises(ValueError, match=r"without certificates .* not on 0\.0\.0\.0"):
            await peers.start("0.0.0.0", 0)
        peers.set_address(2, "192.0.2.1", 1)
        with pytest.raises(PeerGone, match="not on loopback"):
            await peers.connect(2, "echo", TIMEOUT_S)

    run(main())


@pytest.mark.parametrize(
    ("hello", "reason"),
    [
        (Hello("other", 1, 2).to_metadata(), "cluster 'other'"),
        (Hello(CLUSTER, 1, 3).to_metadata(), "for node 3"),
        (Hello(CLUSTER, 2, 2).to_metadata(), "no peer with the id 2"),
        (Hello(CLUSTER, 3, 2).to_metadata(), "certificate is for 'node-1'"),
        ((), "no valid hello"),
        ((*Hello(CLUSTER, 1, 2).to_metadata(), ("quorumlog-protocol", "2")), "protocol version 2"),
        ((*Hello(CLUSTER, 1, 2).to_metadata(), ("quorumlog-source", "one")), "no valid hello"),
        ((*Hello(CLUSTER, 1, 2).to_metadata(), ("quorumlog-cluster-bin", b"\xff")), "no valid hello"),
    ],
)
def test_a_wrong_hello_is_refused(authority: Authority, hello: tuple[tuple[str, str | bytes], ...], reason: str) -> None:
    """Streams and calls with invalid handshake metadata are denied, and the node keeps serving valid peers."""

    async def main() -> None:
        credentials = authority.credentials("node-1", CLUSTER)
        async with pair(credentials, authority.credentials("node-2", CLUSTER)) as (first, second):
            second.serve_call("id", lambda _source, request: _value(request))
            channel = open_channel(2, f"{LOOPBACK}:{first._addresses[2][1]}", credentials)
            stream = channel.stream_stream("/quorumlog.Peer/echo")(metadata=hello)
            with pytest.raises(grpc.aio.AioRpcError, match=reason) as refusal:
                await stream.read()
            assert refusal.value.code() is grpc.StatusCode.PERMISSION_DENIED
            with pytest.raises(grpc.aio.AioRpcError, match=reason):
                await channel.unary_unary("/quorumlog.Call/id")(b"", metadata=hello)
            await channel.close()
            await check_healthy(first)

    run(main())


def test_certificates_of_another_ca_or_cluster_are_refused(authority: Authority) -> None:
    """A peer is rejected if its certificate is from another CA or for another cluster, or if it has none."""

    async def main() -> None:
        good = authority.credentials("node-1", CLUSTER)
        foreign = make_authority().credentials("node-1", CLUSTER)
        forged = PeerCredentials(good.ca_pem, foreign.certificate_pem, foreign.key_pem)
        async with pair(good, authority.credentials("node-2", CLUSTER)) as (first, _second):
            for credentials in (foreign, forged, None):
                stranger = GrpcPeers(cluster_id=CLUSTER, node_id=1, credentials=credentials)
                stranger._addresses = first._addresses
                with pytest.raises(PeerGone):
                    await stranger.connect(2, "echo", TIMEOUT_S)
                await stranger.stop(0)
            other_cluster = GrpcPeers(cluster_id="c2", node_id=1, credentials=authority.credentials("node-1", "c2"))
            other_cluster.cluster_id = CLUSTER
            other_cluster._addresses = first._addresses
            with pytest.raises(PeerGone, match="of cluster 'c2'"):
                await other_cluster.connect(2, "echo", TIMEOUT_S)
            await other_cluster.stop(0)
            await check_healthy(first)

    run(main())


def test_new_certificates_count_for_new_connections(authority: Authority) -> None:
    """After certificates are renewed with a new CA, new connections need that CA, and existing streams continue."""

    async def main() -> None:
        old = {node: authority.credentials(f"node-{node}", CLUSTER) for node in (1, 2)}
        successor = make_authority()
        async with pair(old[1], old[2]) as (first, second):
            stream = await first.connect(2, "echo", TIMEOUT_S)
            second.renew(successor.credentials("node-2", CLUSTER))
            with pytest.raises(PeerGone):
                await first.connect(2, "echo", TIMEOUT_S)
            first.renew(successor.credentials("node-1", CLUSTER))
            new = await first.connect(2, "echo", TIMEOUT_S)
            for one in (stream, new):
                await one.send([b"still here"])
                assert await one.receive() == b"still here"

    run(main())


def test_a_client_certificate_cannot_be_used_as_a_node_certificate(authority: Authority) -> None:
    """A client's certificate from the cluster's own CA is rejected on the peer port, whatever node id it claims."""

    async def main() -> None:
        good = authority.credentials("node-1", CLUSTER)
        async with pair(good, authority.credentials("node-2", CLUSTER)) as (first, _second):
            client = GrpcPeers(cluster_id=CLUSTER, node_id=1, credentials=good)
            client.renew(authority.credentials("alice", CLUSTER))
            client._addresses = first._addresses
            with pytest.raises(PeerGone, match="the certificate is for 'alice'"):
                await client.connect(2, "echo", TIMEOUT_S)
            await client.stop(0.1)

    run(main())


def test_a_server_with_another_nodes_certificate_is_rejected(authority: Authority) -> None:
    """Connecting to a peer fails if the server at its address has the certificate of a different node."""

    async def main() -> None:
        async with pair(authority.credentials("node-1", CLUSTER), authority.credentials("node-2", CLUSTER)) as (first, _second):
            first.set_address(3, *first._addresses[2])
            with pytest.raises(PeerGone, match="node 3"):
                await first.connect(3, "echo", TIMEOUT_S)

    run(main())


def test_a_node_with_a_wrong_certificate_does_not_start(authority: Authority) -> None:
    """Creating `GrpcPeers` with another node's certificate raises an error that names both identities."""
    with pytest.raises(PeerRefused, match="for 'node-2' of cluster 'c1', not for 'node-1' of cluster 'c1'"):
        GrpcPeers(cluster_id=CLUSTER, node_id=1, credentials=authority.credentials("node-2", CLUSTER))


def test_an_oversized_message_ends_only_its_stream() -> None:
    """A message above the size limit fails its stream with RESOURCE_EXHAUSTED, and the node keeps serving peers."""

    async def main() -> None:
        async with pair() as (first, _second):
            options = [("grpc.max_send_message_length", -1)]
            async with grpc.aio.insecure_channel(f"{LOOPBACK}:{first._addresses[2][1]}", options=options) as any_channel:
                channel: Any = any_channel
                stream = channel.stream_stream("/quorumlog.Peer/echo")(metadata=Hello(CLUSTER, 1, 2).to_metadata())
                await stream.write(bytes(MESSAGE_BYTES_MAX + 1))
                with pytest.raises(grpc.aio.AioRpcError) as refusal:
                    await stream.read()
                assert refusal.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
            await check_healthy(first)

    run(main())


def test_rubbish_on_the_port_harms_nobody() -> None:
    """A node closes a peer connection that sends random bytes instead of HTTP/2, and keeps serving other peers."""

    async def main() -> None:
        async with pair() as (first, _second):
            reader, writer = await asyncio.open_connection(LOOPBACK, first._addresses[2][1])
            writer.write(os.urandom(10_000))
            await asyncio.wait_for(reader.read(), TIMEOUT_S)
            writer.close()
            await check_healthy(first)

    run(main())


# Deaths, of a process of its own

CHILD = """
import asyncio, sys
from quorumlog.host.grpc_peers import GrpcPeers
from quorumlog.host.loop import run

async def main():
    peers = GrpcPeers(cluster_id="c1", node_id=2)
    async def hold(stream):
        await stream.send([b"held"])
        await stream.receive()
    peers.serve_stream("hold", hold)
    print(await peers.start("127.0.0.1", 0), flush=True)
    if len(sys.argv) > 1:
        peers.set_address(1, "127.0.0.1", int(sys.argv[1]))
        stream = await peers.connect(1, "hold", 20)
    await asyncio.sleep(60)

run(main())
"""


@asynccontextmanager
async def child_process(*arguments: str) -> AsyncIterator[tuple[int, int]]:
    """Run the peer server of node 2 in a child process, and yield its process id and port."""
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", CHILD, *arguments, stdout=subprocess.PIPE)
    assert process.stdout is not None
    try:
        yield process.pid, int(await process.stdout.readline())
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


def test_kill_9_of_a_serving_peer_is_seen_at_once() -> None:
    """When a serving peer is killed, `receive` and `send` raise PeerGone without a ping timeout, and its port refuses."""

    async def main() -> None:
        async with serving(1) as (first, _), child_process() as (pid, port):
            first.set_address(2, LOOPBACK, port)
            stream = await first.connect(2, "hold", TIMEOUT_S)
            assert await stream.receive() == b"held"
            os.kill(pid, signal.SIGKILL)
            with pytest.raises(PeerGone, match="the connection is gone"):
                await asyncio.wait_for(stream.receive(), TIMEOUT_S)
            with pytest.raises(PeerGone):
                await stream.send([b"x"])
            # Its sockets close one after the other, so the port may take a moment longer than the stream.
            await async_wait_until(
                lambda: first.is_refused(2), "the port of a dead process refuses", timeout_s=TIMEOUT_S, pause_s=0.005
            )

    run(main())


def test_kill_9_of_a_connected_peer_is_seen_by_the_server_at_once() -> None:
    """When a connected peer is killed, the server's handler gets PeerGone without waiting for a ping timeout."""

    async def main() -> None:
        came, reason = asyncio.Event(), asyncio.Future[str]()

        async def hold(stream: PeerStream) -> None:
            came.set()
            try:
                await stream.receive()
            except PeerGone as error:
                reason.set_result(str(error))

        async with serving(1) as (first, port):
            first.serve_stream("hold", hold)
            async with child_process(str(port)) as (pid, _):
                await asyncio.wait_for(came.wait(), TIMEOUT_S)
                os.kill(pid, signal.SIGKILL)
                assert "the connection is gone" in await asyncio.wait_for(reason, TIMEOUT_S)

    run(main())


@pytest.mark.slow
def test_a_silent_peer_is_given_up_after_three_seconds() -> None:
    """A stream to a peer that is frozen with SIGSTOP raises PeerGone after three seconds without a ping response."""

    async def main() -> None:
        async with serving(1) as (first, _), child_process() as (pid, port):
            first.set_address(2, LOOPBACK, port)
            stream = await first.connect(2, "hold", TIMEOUT_S)
            assert await stream.receive() == b"held"
            os.kill(pid, signal.SIGSTOP)
            began = time.perf_counter()
            with pytest.raises(PeerGone, match="nothing has arrived for 3 s"):
                await asyncio.wait_for(stream.receive(), TIMEOUT_S)
            assert time.perf_counter() - began > SEEN_BY_PINGS_S
            assert not await first.is_refused(2)

    run(main())


@pytest.mark.slow
def test_a_refusal_after_a_silence_counts_only_when_the_peer_has_been_reached_again() -> None:
    """A firewall that rejects packets silences the old connections, and refuses new ones while the process runs."""

    async def main() -> None:
        async with serving(1) as (first, _), child_process() as (pid, port):
            first.set_address(2, LOOPBACK, port)
            stream = await first.connect(2, "hold", TIMEOUT_S)
            assert await stream.receive() == b"held"
            os.kill(pid, signal.SIGSTOP)
            with pytest.raises(PeerGone, match="nothing has arrived"):
                await asyncio.wait_for(stream.receive(), TIMEOUT_S)
            with socket.socket() as not_listening:
                not_listening.bind((LOOPBACK, 0))
                first.set_address(2, *not_listening.getsockname())
                assert not await first.is_refused(2)
                os.kill(pid, signal.SIGCONT)
                first.set_address(2, LOOPBACK, port)
                await (await first.connect(2, "hold", TIMEOUT_S)).close()
                first.set_address(2, *not_listening.getsockname())
                assert await first.is_refused(2)

    run(main())


@contextmanager
def silent_port() -> Iterator[int]:
    """Yield a loopback port whose accept queue is full, so that connection attempts get no response."""
    with ExitStack() as stack:
        listener = stack.enter_context(socket.socket())
        listener.bind((LOOPBACK, 0))
        listener.listen(0)
        for _ in range(3):
            waiting = stack.enter_context(socket.socket())
            waiting.setblocking(False)
            waiting.connect_ex(listener.getsockname())
        yield listener.getsockname()[1]


async def _value(value: bytes) -> bytes:
    return value


async def _send_all(stream: PeerStream, *messages: bytes) -> None:
    for message in messages:
        await stream.send([message])
