"""Attacks by clients that do not complete a TLS handshake, or that request an outdated TLS version."""

import itertools
import random
import socket
import ssl
import subprocess
import time
from collections import Counter
from contextlib import ExitStack, suppress
from functools import partial

from tests.cluster.raw import RawConnection, framed, request_frame
from tests.wire.mutations import mutate

from .attack import Attack, run_attempts
from .stage import AttackedNode

ALERT, HANDSHAKE = 0x15, 0x16  # types of TLS records
REFUSED, CLOSED, HELLO = "refused with an alert", "closed", "answered with a hello"
TLS_1_0, TLS_1_1 = b"\x03\x01", b"\x03\x02"
VERSION_AT = 9  # in a client's hello
HANDSHAKE_LIMIT_S = 10.0  # of the node
GRACE_S = 5.0
BURST = 400  # a node permits 500 handshakes at a time
SENT_AT_ONCE = 100  # bytes of a hello, at most
IN_TIME, TOO_LONG = "still within its time limit", "open after its time limit"
NO_TOOL = "not tested: openssl is not installed"


def hello() -> bytes:
    """Return the bytes of a TLS 1.2 ClientHello."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
    return outgoing.read()


def malformed(stage: AttackedNode, count: int) -> Counter[str]:
    return run_attempts(partial(_send_malformed, stage, hello()), count)


def _send_malformed(stage: AttackedNode, good: bytes, chance: random.Random) -> str:
    noises = (
        chance.randbytes(chance.randrange(1, 2000)),
        framed(request_frame("api_versions", 0, {})),
        b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n",
        good[: chance.randrange(1, len(good))],
        mutate(chance, good),
        good[:3] + b"\xff\xff" + chance.randbytes(20_000),  # a record that is longer than TLS permits
        good[:5] + b"\x01\xff\xff\xff" + good[9:],  # a hello of 16 MiB
        b"\x18\x03\x02\x00\x03\x01\x40\x00",  # Heartbleed
    )
    return first_reply(stage, chance.choice(noises), ends=True)


def first_reply(stage: AttackedNode, data: bytes, *, ends: bool) -> str:
    """Send `data` on a new connection, and classify the node's response.

    If `ends` is true, the client shuts down its sending side after the data.
    """
    with stage.connect() as connection:
        with suppress(OSError):  # it may have refused the first bytes already
            connection.send_bytes(data)
            if ends:
                connection.socket.shutdown(socket.SHUT_WR)
        return reply_of(connection)


def reply_of(connection: RawConnection) -> str:
    """Read one byte from the node, and classify the response, for example as a TLS alert, a hello or a close."""
    try:
        reply = connection.socket.recv(1)
    except TimeoutError:
        return "no response"
    except OSError:
        return CLOSED
    return {b"": CLOSED, bytes([ALERT]): REFUSED, bytes([HANDSHAKE]): HELLO}.get(reply, "answered without TLS")


def burst(stage: AttackedNode, count: int) -> Counter[str]:
    """Open connections by the hundreds, send a ClientHello on all of them at once, and count the outcomes."""
    good, outcomes = hello(), Counter[str]()
    for first in range(0, count, BURST):
        with ExitStack() as stack:
            connections = [stack.enter_context(stage.connect()) for _ in range(min(BURST, count - first))]
            for connection in connections:
                with suppress(OSError):
                    connection.send_bytes(good)
            outcomes.update(reply_of(connection) for connection in connections)
    return outcomes


def slow(stage: AttackedNode, count: int) -> Counter[str]:
    """Keep `count` TLS handshakes unfinished, and count the connections by whether the node closes them in time.

    Every tenth connection keeps sending single bytes.
    """
    good = hello()
    opened = []
    for number in range(count):
        connection = stage.connect()
        opened.append((connection, time.monotonic()))
        with suppress(OSError):
            connection.send_bytes(good[: number % SENT_AT_ONCE])
        connection.socket.setblocking(False)
    stage.log_in(stage.insider).close()  # others can connect meanwhile
    ends_at = opened[-1][1] + (0.5 if stage.is_quick else HANDSHAKE_LIMIT_S + GRACE_S)
    steps = itertools.count()
    while time.monotonic() < ends_at:
        step = next(steps)
        for number in range(0, count, 10):
            with suppress(OSError):
                opened[number][0].socket.send(good[number % SENT_AT_ONCE + step :][:1])
        time.sleep(0.5)
    outcomes = Counter(_state(connection, since) for connection, since in opened)
    for connection, _ in opened:
        connection.close()
    return outcomes


def _state(connection: RawConnection, opened_at: float) -> str:
    try:
        while connection.socket.recv(1000):
            pass
    except BlockingIOError:
        return IN_TIME if time.monotonic() < opened_at + HANDSHAKE_LIMIT_S + GRACE_S / 2 else TOO_LONG
    except OSError:
        pass
    return CLOSED


def downgrade(stage: AttackedNode, count: int) -> Counter[str]:
    good = hello()

    def attempt(chance: random.Random) -> str:
        version = chance.choice((TLS_1_0, TLS_1_1))
        return first_reply(stage, good[:VERSION_AT] + version + good[VERSION_AT + 2 :], ends=False)

    return run_attempts(attempt, count)


def renegotiation(stage: AttackedNode, count: int) -> Counter[str]:
    """Request TLS renegotiation `count` times, and count the outcomes.

    This uses the `openssl` command, because Python's ssl module cannot renegotiate.
    """
    return Counter(_renegotiate(stage) for _ in range(count))


def _renegotiate(stage: AttackedNode) -> str:
    command = ["openssl", "s_client", "-connect", stage.address, "-tls1_2"]
    try:
        client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    except FileNotFoundError:
        return NO_TOOL
    with client:
        assert client.stdin is not None
        assert client.stdout is not None
        output = b""
        for line in client.stdout:  # read to the end of the session description
            output += line
            if b"Extended master secret" in line:
                break
        client.stdin.write(b"R\n")
        client.stdin.flush()
        with suppress(subprocess.TimeoutExpired):
            client.wait(5)
        client.kill()
        output = client.stdout.read()
    if b"RENEGOTIATING" not in output:
        return "no session"
    return "refused" if client.returncode == 1 else "permitted"


ATTACKS = {
    "malformed": Attack(
        "malformed TLS handshakes, and other protocols at the TLS port",
        *(malformed, frozenset({REFUSED, CLOSED, HELLO})),
        count=10_000,
        count_quick=100,
    ),
    "burst": Attack(
        "hundreds of TLS handshakes that begin at the same time", burst, frozenset({HELLO}), count=4_000, count_quick=40
    ),
    "slow": Attack(
        "half-open and slow TLS handshakes, all at once", slow, frozenset({CLOSED, IN_TIME}), count=1_000, count_quick=100
    ),
    "downgrade": Attack("TLS 1.0 and 1.1", downgrade, frozenset({REFUSED, CLOSED}), count=1_000, count_quick=10),
    "renegotiation": Attack(
        "a new handshake in a TLS 1.2 session", renegotiation, frozenset({"refused", NO_TOOL}), count=20, count_quick=1
    ),
}
