"""Tests of the errors that `Admin` reports if a server is unreachable, is not Kafka, has no quorum or denies access."""

import socket
import threading
import time
from contextlib import suppress

import pytest

from quorumlog.admin import Admin, AdminError, InvalidInput, Unavailable, Unsupported
from quorumlog.admin.connection import split_address
from quorumlog.wire.codec import encode_response
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.headers import encode_response_header, read_request_header

LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "secret"}


def offering(*apis):
    return {"api_keys": [{"api_key": api, "min_version": 0, "max_version": 1} for api in apis]}


def quorum(code):
    return {"error_code": code, "topics": [] if code else [{"partitions": [{"leader_id": 3}]}]}


APIS = offering(ApiKey.DESCRIBE_QUORUM, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)


@pytest.fixture
def serve():
    """A function that starts a scripted server, and returns its address.

    Each request gets the next response, given as a body or as raw bytes. Then the server closes the connection.
    It serves up to two connections, because a client tries again if its first request gets no response.
    """
    listeners = []

    def start(*responses):
        listeners.append(listener := socket.create_server(("127.0.0.1", 0)))

        def run():
            with suppress(OSError), listener.accept()[0] as connection:
                for response in responses:
                    request = connection.recv(10_000)
                    if not request:  # the client has no further request
                        return
                    if isinstance(response, dict):
                        api, version, number, _ = read_request_header(request[4:])[0]
                        frame = encode_response_header(api, version, number) + encode_response(api, version, response)
                    connection.sendall(len(frame).to_bytes(4) + frame if isinstance(response, dict) else response)
                connection.recv(10_000)

        for _ in range(2):
            threading.Thread(target=run, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    yield start
    for listener in listeners:
        with suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)  # wakes a thread that still waits for a connection
        listener.close()


def contact(*addresses, **properties):
    with Admin({"bootstrap.servers": ",".join(addresses), **properties}) as admin:
        return admin.transport.contact()


@pytest.mark.parametrize(
    ("responses", "controller"), [([APIS, quorum(0)], 3), ([APIS, quorum(31)], None), ([offering(ApiKey.METADATA), {}], None)]
)
def test_a_healthy_server_may_hide_or_lack_its_quorum(serve, responses, controller):
    found = contact(serve(*responses))
    assert (found.controller, found.complaint) == (controller, None)


@pytest.mark.parametrize(
    ("responses", "properties", "sentence"),
    [
        ([APIS], {}, "it may need credentials"),
        ([APIS, b"\0\0\0\x05\0\0\0\x02\0"], {}, "does not speak Kafka's protocol"),
        ([b"HTTP/1.1 400 Bad Request\r\n\r\n"], {}, "is this the port for Kafka clients, and does it need TLS?"),
        ([], {}, "closes the connection without a response: is the node still starting"),
        ([b"HTTP/1.1 400 Bad Request\r\n\r\n"], {"security.protocol": "SSL"}, "no TLS connection"),
        ([APIS, {}, {"error_code": 58, "error_message": "bad"}], LOGIN, "refuses this client (bad)"),
        ([APIS, {"error_code": 33, "mechanisms": ["GSSAPI"]}], LOGIN, "it does not support PLAIN; it supports GSSAPI"),
        ([APIS, {"error_code": 34}], LOGIN, "this listener does not use SASL"),
    ],
)
def test_the_error_says_why_a_server_cannot_be_used(serve, responses, properties, sentence):
    with pytest.raises(AdminError) as failure:
        contact(serve(*responses), **properties)
    assert sentence in str(failure.value)


def test_a_dead_node_does_not_hide_that_the_others_may_need_tls(serve):
    with pytest.raises(Unavailable, match="does it need TLS"):
        contact(f"127.0.0.1:1,{serve()}")


def test_a_cluster_that_has_never_responded_is_not_waited_for(monkeypatch):
    monkeypatch.setattr(time, "sleep", lambda _: pytest.fail("a retry"))
    with pytest.raises(Unavailable, match=r"no node answers at 127\.0\.0\.1:1: connection refused"):
        Admin("127.0.0.1:1").topics.all()


def test_a_node_that_knows_a_leader_is_preferred(serve):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        good = serve(APIS, quorum(0))
        assert contact("127.0.0.1:1", f"127.0.0.1:{silent.getsockname()[1]}", serve(APIS, quorum(7)), good).address == good


def test_a_cluster_without_a_quorum_is_refused(serve):
    with pytest.raises(Unavailable, match="the cluster has no quorum"):
        Admin(f"127.0.0.1:1,{serve(APIS, quorum(7))}").topics.all()


def test_a_missing_api_is_named(serve):
    with pytest.raises(Unsupported, match="does not support the request Metadata in version 4 or later"):
        Admin(serve(APIS, quorum(0))).topics.all()


@pytest.mark.parametrize(
    ("text", "place"),
    [("a.b:9092", ("a.b", 9092)), ("[::1]:9092", ("::1", 9092)), ("a", None), ("a:", None), ("a:x", None), ("a:70000", None)],
)
def test_an_address_is_split_into_host_and_port_if_it_is_valid(text, place):
    assert split_address(text) == place


def test_a_wrong_address_is_invalid_input():
    with pytest.raises(InvalidInput, match="'localhost' is not HOST:PORT"):
        Admin("localhost").topics.all()
