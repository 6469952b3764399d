"""Tests of the object store client against S3 servers that lack features, deny requests or fail."""

import os
import socket
import ssl
import subprocess
import sys
from asyncio import run

import pytest

from quorumlog.admin.backup import objects as backup
from quorumlog.host import object_clients, object_retries
from quorumlog.host.object_retries import RetryingObjects
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectLocked, ObjectStoreError, StoreUnavailable, StoreUnreachable
from tests.fakes.s3 import FakeS3, Response, refusal, serving
from tests.fakes.s3_errors import PERMANENT, TEMPORARY
from tests.host.certificates import make_authority
from tests.host.trusted_ca import one_trusted_ca
from tests.stores.servers import AZURE_KEY, GOOGLE_KEY
from tests.support.seaweed import KEYS, environment

pytestmark = pytest.mark.slow

__all__ = ["one_trusted_ca"]  # a fixture

SLOW_DOWN, NOT_IMPLEMENTED, DENIED = refusal(503, "SlowDown"), refusal(501, "NotImplemented"), refusal(403, "AccessDenied")


@pytest.fixture(autouse=True)
def waits(monkeypatch):
    """A list of the object store's retry delays, which are recorded instead of slept."""

    async def sleep(seconds):
        waited.append(seconds)

    waited = []
    monkeypatch.setattr(object_clients, "RETRIES", 0)
    monkeypatch.setattr(object_retries, "sleep", sleep)
    monkeypatch.setattr(object_retries, "monotonic", lambda: sum(waited))
    return waited


@pytest.fixture
def s3(monkeypatch):
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    fake = FakeS3()
    with serving(fake.respond) as fake.endpoint:
        yield fake


def has_checksum(request):
    return any(name.startswith("x-amz-checksum-") for name in request.headers)


@pytest.mark.parametrize(
    ("checks", "response", "methods"),
    [
        (True, None, ["PUT"]),
        (False, None, ["PUT", "GET"]),
        *((False, one, ["PUT", "GET"]) for one in (NOT_IMPLEMENTED, refusal(400, "BadDigest"), refusal(500, "InternalError"))),
    ],
)
def test_a_damaged_upload_is_noticed_whatever_the_server_does_with_checksums(s3, checks, response, methods):
    s3.checks_sha256, s3.intercept = checks, lambda request: has_checksum(request) and response
    store, data = s3.open(), os.urandom(600_000)
    for _ in range(2):  # one for each kind of checksum
        run(store.put_verified("key", data))
    assert s3.objects == {"p/key": data}
    s3.take_methods()
    run(store.put_verified("key", data))
    assert s3.take_methods() == methods
    for s3.alter in (lambda body: bytes([body[0] ^ 1]) + body[1:], lambda body: body[:-1], lambda body: body + b"x"):
        with pytest.raises(StoreUnavailable, match=r"BadDigest|other bytes"):
            run(store.put_verified("key", data))


@pytest.mark.parametrize("response", [SLOW_DOWN, DENIED])
def test_a_probe_during_an_outage_is_repeated(s3, response):
    store, s3.intercept = s3.open(), lambda _: response
    with pytest.raises(ObjectStoreError):
        run(store.put_verified("key", b"x"))
    s3.intercept = lambda _: None
    for _ in range(2):
        s3.take_methods()
        run(store.put_verified("key", b"x"))
    assert "GET" not in s3.take_methods()


@pytest.mark.parametrize("checks", [True, False])
def test_a_probe_replaces_no_object(s3, checks):
    store, s3.checks_sha256 = s3.open(), checks
    s3.intercept = lambda request: request.method == "PUT" and bool(s3.objects) and DENIED
    for _ in range(3):
        run(store.put_verified("key", b"x"))
        assert s3.objects.pop("p/key") == b"x"


@pytest.mark.parametrize(
    "intercept",
    [
        lambda request: not has_checksum(request) and refusal(400, "InvalidRequest"),
        lambda request: "if-none-match" in request.headers and NOT_IMPLEMENTED,
        lambda request: "if-none-match" in request.headers and refusal(400, "NotImplemented"),
    ],
)
def test_puts_adapt_once_to_object_lock_and_to_a_lack_of_conditions(s3, intercept):
    store, s3.intercept = s3.open(), intercept
    for key in "ab":
        run(store.put(key, b"x", create_only=True))
    assert (list(s3.objects), len(s3.requests)) == (["p/a", "p/b"], 3)


@pytest.mark.parametrize(("response", "methods"), [(None, ["POST"] * 2), (NOT_IMPLEMENTED, ["POST"] + ["DELETE"] * 4)])
def test_deletions_are_single_if_the_server_lacks_delete_objects(s3, response, methods):
    store, s3.intercept = s3.open(), lambda request: request.method == "POST" and response
    s3.objects = {f"p/{key}": b"x" for key in "abcd"}
    run(store.delete_many(["a", "b"]))
    run(store.delete_many(["c", "d"]))
    assert (s3.objects, s3.take_methods()) == ({}, methods)


@pytest.mark.extended
@pytest.mark.parametrize(
    "response",
    [
        refusal(403, "AccessDenied", "Access Denied because object protected by object lock."),
        refusal(400, "InvalidRequest", "Object is WORM protected and cannot be overwritten"),
        refusal(409, "BlobImmutableDueToPolicy"),
        refusal(403, "RetentionPolicyNotMet"),
    ],
)
def test_a_locked_object_is_named_and_the_others_are_deleted(s3, response):
    row = b"<DeleteResult><Error><Key>p/0</Key><Code>AccessDenied</Code><Message>no</Message></Error></DeleteResult>"
    s3.intercept = lambda request: Response(200, row) if request.method == "POST" else request.target.endswith("/0") and response
    s3.objects = {f"p/{number}": b"x" for number in range(40)}
    with pytest.raises(ObjectLocked, match="logs/p/0"):
        run(s3.open().delete_many([str(number) for number in range(40)]))
    assert list(s3.objects) == ["p/0"]


def test_folders_of_a_web_console_are_no_objects(s3):
    s3.objects = {"p/": b"", "p/empty": b"", "p/new folder/": b"", "p/topics/": b""}
    assert ([one.key for one in run(s3.open().list())], run(s3.open().list("topics"))) == (["empty"], [])


@pytest.mark.parametrize("response", [None, NOT_IMPLEMENTED, DENIED, refusal(200, "AccessDenied")])
def test_a_server_that_does_not_copy_is_asked_once(s3, response):
    s3.objects, s3.intercept = {"old/a": b"x"}, lambda request: request.method == "PUT" and response
    old, new = s3.open("old"), s3.open("new")
    assert [run(new.copy_from(old, "a", "b")) for _ in range(2)] == [False, False]
    assert s3.take_methods().count("PUT") == 1


def test_nothing_is_copied_between_accounts(s3):
    old = open_object_store(s3.url("old"), {**KEYS, "access_key_id": "other"})
    assert (run(s3.open().copy_from(old, "a", "b")), s3.requests) == (False, [])


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (refusal(301, "PermanentRedirect"), "another region"),
        (refusal(403, "RequestTimeTooSkewed"), "clocks"),
        (refusal(404, "NoSuchBucket"), "bucket does not exist"),
        (refusal(403, "InvalidObjectState"), "archived"),
        (refusal(409, "BlobArchived"), "archived"),
        (refusal(400, "ExpiredToken"), "expired"),
        (DENIED, "lack a permission"),
        (Response(403), "lack a permission"),
    ],
)
def test_a_refusal_names_its_cause_and_is_not_retried(s3, response, cause, waits):
    store, s3.intercept = RetryingObjects(s3.open(), print), lambda _: response
    for call in (store.get, store.size, store.list, store.delete, lambda key: store.put_verified(key, b"x")):
        with pytest.raises(ObjectStoreError, match=cause) as raised:
            run(call("SlowDown"))
        assert (raised.type, waits) == (ObjectStoreError, [])


@pytest.mark.parametrize(
    ("url", "keys"),
    [
        ("s3://logs?endpoint=", KEYS),
        ("gs://logs?base_url=", {"service_account_key": GOOGLE_KEY}),
        ("az://logs?account_name=shop&endpoint=", {"account_key": AZURE_KEY}),
    ],
)
def test_a_private_ca_is_trusted_if_the_url_names_it(url, keys, tmp_path):
    made, tls = make_authority().credentials("localhost", "store"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "server").write_bytes(made.certificate_pem + made.key_pem)
    (tmp_path / "ca").write_bytes(b"\xef\xbb\xbf" + made.ca_pem.replace(b"\n", b"\r\n"))
    (tmp_path / "key").write_bytes(made.key_pem)
    tls.load_cert_chain(tmp_path / "server")
    with serving(lambda _: Response(200, b"x"), tls) as endpoint:
        assert run(open_object_store(f"{url}{endpoint}&ca_file={tmp_path}/ca", keys).get("key")) == b"x"
        with pytest.raises(ObjectStoreError, match=r"no trusted CA.*ca_file"):
            run(open_object_store(url + endpoint, keys).get("key"))
        for name, cause in (("none", "No such file"), ("key", "no certificate")):
            with pytest.raises(ObjectStoreError, match=cause):
                open_object_store(f"{url}{endpoint}&ca_file={tmp_path}/{name}", keys)


def test_given_credentials_do_not_mix_with_the_environment(s3, monkeypatch):
    monkeypatch.setenv("AWS_SESSION_TOKEN", "token")
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"{s3.endpoint}/elsewhere")
    for keys in ({**KEYS, "access_key_id": "given"}, None):
        run(open_object_store(s3.url(), keys).put("key", b"x"))
    sent = [
        (one.target, "=given/" in one.headers["authorization"], one.headers.get("x-amz-security-token")) for one in s3.requests
    ]
    assert sent == [("/logs/p/key", True, None), ("/logs/p/key", False, "token")]


@pytest.mark.extended
@pytest.mark.parametrize("response", [SLOW_DOWN, Response(429), Response(502), Response(200, b"", {"content-length": "1"})])
def test_a_command_outlasts_minutes_of_failures_and_says_so(s3, waits, response):
    lines = []
    store = RetryingObjects(s3.open(), lines.append)
    run(store.put("key", b"x"))
    s3.intercept = lambda _: sum(waits) < 300 and response
    assert run(store.get("key")) == b"x"
    assert 10 < len(lines) <= 30 and lines[0].startswith(
        "waiting for the object store, for up to 900 s: cannot read s3://logs/p/key"
    )


@pytest.mark.extended
def test_retries_stop_after_900_seconds(s3):
    s3.intercept = lambda _: SLOW_DOWN
    with pytest.raises(ObjectStoreError, match=r"SlowDown.*retried for 900 s"):
        run(RetryingObjects(s3.open(), print).get("key"))


def test_only_a_server_that_has_responded_is_waited_for(waits):
    with socket.socket() as closed, pytest.raises(StoreUnreachable, match="refused"):
        closed.bind(("127.0.0.1", 0))
        run(
            RetryingObjects(open_object_store(f"s3://a?endpoint=http://127.0.0.1:{closed.getsockname()[1]}", KEYS), print).get(
                "a"
            )
        )
    assert waits == []
    with serving(FakeS3().respond) as endpoint, pytest.raises(NoSuchObject):
        run((store := RetryingObjects(open_object_store(f"s3://logs?endpoint={endpoint}", KEYS), print)).get("a"))
    with pytest.raises(ObjectStoreError, match=r"refused.*retried"):
        run(store.get("a"))


def test_a_long_key_does_not_hide_the_cause():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(StoreUnreachable, match=f"k: {endpoint}: HTTP error.*Connection refused"):
            run(open_object_store(f"s3://a?endpoint={endpoint}", KEYS).get("folder/" * 40 + "k"))


def test_an_interrupted_listing_continues(s3):
    s3.objects = {f"p/{number:04}": b"x" for number in range(2500)}
    s3.intercept = lambda request: "continuation-token" in request.target and SLOW_DOWN
    assert [f"p/{one.key}" for one in run(RetryingObjects(s3.open(), print).list())] == list(s3.objects)


def test_a_backup_repeats_a_damaged_upload(s3, waits):
    s3.checks_sha256, s3.alter = False, lambda body: body if waits else b"bad"
    with backup.opened(s3.url()) as root:
        (root / "document").write_bytes(b"new")
    assert s3.objects == {"p/document": b"new"}


def test_a_backup_that_lost_its_lock_while_it_waited_does_not_write(s3, waits):
    with backup.opened(s3.url(), lambda _: s3.objects.update({"p/lock": b"other"})) as root, backup.leased(root):
        s3.intercept = lambda request: request.method == "PUT" and not waits and SLOW_DOWN
        with pytest.raises(backup.StoreError, match="taken over"):
            (root / "document").write_bytes(b"old")
    assert s3.objects == {"p/lock": b"other"}


EXITING = """
import asyncio, sys, time
from quorumlog.host.object_stores import open_object_store

class Loop(asyncio.SelectorEventLoop):
    def call_soon_threadsafe(self, *arguments, **options):
        super().call_soon_threadsafe(*arguments, **options)
        time.sleep(0.1)  # as on a busy machine

class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(0.6)

async def main():
    for timeout_s in (0.4, 600):  # one request ends during the exit, and one never
        asyncio.create_task(open_object_store(sys.argv[2], timeout_s=timeout_s).put("key", bytes(8 << 20)))
    await open_object_store(sys.argv[1]).put("key", b"x")

sys.modules["slow_exit"] = SlowExit()
with asyncio.Runner(loop_factory=Loop) as runner:
    runner.run(main())
"""


def test_requests_neither_abort_nor_delay_the_exit(s3):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [sys.executable, "-c", EXITING, s3.url(), f"s3://logs?endpoint=http://127.0.0.1:{silent.getsockname()[1]}"]
        assert subprocess.run(command, timeout=60, check=False).returncode == 0


# --- each documented error, for each request

CALLS = {
    "size": lambda store: store.size("key"),
    "get": lambda store: store.get("key"),
    "get_range": lambda store: store.get_range("key", 0, 2),
    "put": lambda store: store.put("key", b"xy"),
    "create": lambda store: store.put("key", b"xy", create_only=True),
    "put_verified": lambda store: store.put_verified("key", b"xy"),
    "copy": lambda store: store.copy_from(store, "key", "new"),
    "delete": lambda store: store.delete("key"),
    "delete_many": lambda store: store.delete_many(["key", "other"]),
    "list": lambda store: store.list(),
    "folders": lambda store: store.folders(),
}


def outcome_of(call):
    """Run an object store call, and return its result, or the class of its ObjectStoreError."""
    try:
        return run(call)
    except ObjectStoreError as error:
        return type(error)


@pytest.mark.parametrize("code", [*TEMPORARY, *PERMANENT])
def test_no_error_is_taken_for_success_absence_or_existence(s3, code):
    store, s3.intercept = s3.open(), lambda _: (TEMPORARY | PERMANENT)[code]
    outcomes = {name: outcome_of(call(store)) for name, call in CALLS.items()}
    assert outcomes == dict.fromkeys(CALLS, StoreUnavailable if code in TEMPORARY else ObjectStoreError)


@pytest.mark.parametrize("response", [refusal(412, "PreconditionFailed"), Response(412), refusal(409, "BlobAlreadyExists")])
def test_a_failed_condition_means_that_the_object_exists(s3, response):
    s3.intercept = lambda _: response
    assert outcome_of(CALLS["create"](s3.open())) is ObjectExists


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("name", CALLS)
@pytest.mark.parametrize("code", ["RequestTimeout", "ConditionalRequestConflict"])
def test_a_call_succeeds_after_a_single_failure(s3, name, code):
    s3.objects, s3.intercept = {"p/key": b"xy"}, lambda _: len(s3.requests) == 1 and TEMPORARY[code]
    run(CALLS[name](RetryingObjects(s3.open(), print)))
    assert len(s3.requests) > 1


@pytest.mark.parametrize(
    ("name", "response"),
    [
        ("get", Response(200, b"x", {"content-length": "2"})),
        ("get_range", Response(206, b"x", {"content-length": "2", "content-range": "bytes 0-1/2"})),
        ("list", Response(200, b"<ListBucketResult>", {"content-length": "99"})),
        ("list", Response(200, b"<ListBucketResult><Contents><Key>p/")),
        ("folders", Response(200, b"<ListBucketResult>")),
        ("copy", refusal(200, "InternalError")),
        ("copy", refusal(200, "SlowDown")),
        ("put", refusal(200, "InternalError")._replace(headers={})),
        ("get", Response(408)),
    ],
)
def test_an_incomplete_response_or_an_error_with_status_200_is_temporary(s3, name, response):
    s3.objects, s3.intercept = {"p/key": b"xy"}, lambda _: len(s3.requests) == 1 and response
    with pytest.raises(StoreUnavailable):
        run(CALLS[name](s3.open()))


@pytest.mark.parametrize("code", ["InternalError", "AccessDenied"])
@pytest.mark.parametrize("form", ["{}", "<DeleteResult>{}</DeleteResult>", "<DeleteResult>"])
def test_a_bulk_deletion_that_fails_with_status_200_is_repeated(s3, form, code):
    body = form.format(f"<Error><Key>p/key</Key><Code>{code}</Code><Message>no</Message></Error>").encode()
    s3.objects, s3.intercept = {"p/key": b"xy"}, lambda _: len(s3.requests) == 1 and Response(200, body)
    run(CALLS["delete_many"](RetryingObjects(s3.open(), print)))
    assert s3.objects == {}


def test_an_upload_outlasts_a_temporary_redirect(s3):
    s3.intercept = lambda request: len(s3.requests) == 1 and Response(307, b"", {"location": s3.endpoint + request.target})
    run(CALLS["put"](RetryingObjects(s3.open(), print)))
    assert s3.objects == {"p/key": b"xy"}


# --- listings that fail with the status 200

NO_LISTINGS = [refusal(200, "InternalError"), Response(200, b"<html><body>Maintenance</body></html>")]


@pytest.mark.extended
def test_a_listing_that_is_truncated_anywhere_is_temporary(s3):
    body = b'<?xml version="1.0"?>\n<ListBucketResult><Name>a</Name></ListBucketResult>'
    store = s3.open()
    for size in range(len(body)):
        s3.intercept = lambda _, size=size: Response(200, body[:size])
        assert outcome_of(store.list()) is StoreUnavailable, size


@pytest.mark.parametrize("response", NO_LISTINGS)
@pytest.mark.parametrize("name", ["list", "folders"])
def test_a_failed_first_listing_is_no_empty_bucket(s3, name, response):
    s3.objects, s3.intercept = {"p/a/key": b"x"}, lambda _: len(s3.requests) <= 2 and response
    assert len(run(CALLS[name](s3.open()))) == 1


@pytest.mark.parametrize("name", ["list", "folders"])
@pytest.mark.parametrize("earlier", ["size", "get", "get_range", "put", "create", "list"])
def test_listings_that_keep_failing_are_reported(s3, name, earlier):
    store, s3.objects = s3.open(), {"p/key": b"xy"}
    run(CALLS[earlier](store))
    s3.intercept = lambda request: "list-type" in request.target and NO_LISTINGS[0]
    with pytest.raises(StoreUnavailable, match="although key exists"):
        run(CALLS[name](store))
    s3.objects, s3.intercept = {}, lambda _: None
    assert run(CALLS[name](store)) == []


@pytest.mark.parametrize("failing", [{2}, {3}, {2, 5}, range(2, 12)])
def test_a_failed_page_does_not_end_a_listing(s3, failing):
    def fail(request):
        return "list-type" in request.target and len(s3.requests) in failing and NO_LISTINGS[0]

    s3.objects, s3.intercept = {f"p/a/{number:04}": b"x" for number in range(2001)}, fail
    assert [f"p/{info.key}" for info in run(RetryingObjects(s3.open(), print).list("a"))] == list(s3.objects)


def test_a_listing_needs_no_permission_for_other_folders(s3):
    s3.objects, s3.intercept = {"p/a/key": b"x"}, lambda request: "delimiter" in request.target and DENIED
    assert [info.key for info in run(s3.open().list("a"))] == ["a/key"]
