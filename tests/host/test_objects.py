"""Tests of the behaviour specific to each kind of object store. tests/stores has their common contract."""

import asyncio
import errno
import gc
import os
import socket
import subprocess
import sys
import threading
import weakref
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorumlog.host import object_directory
from quorumlog.host.object_directory import THREADS
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.object_urls import parse_object_url
from quorumlog.host.objects import ObjectLocked, ObjectStoreError
from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.node.config import ConfigError, load_config
from tests.support.seaweed import KEYS, READ_ONLY_KEYS, seaweed_server

run = asyncio.run


@pytest.fixture(scope="module")
def seaweed():
    with seaweed_server() as server:
        yield server


def test_a_directory_syncs_the_file_and_every_new_directory(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(os.fstat(fd).st_ino))
    with closing(open_object_store(f"file://{tmp_path}/bucket")) as store:
        run(store.put("a/key", b"x"))
    assert synced == [(tmp_path / name).stat().st_ino for name in ("bucket/a/key", "bucket/a", "bucket", ".")]


def test_a_directory_is_synced_once_for_many_deletions_and_names_a_locked_file(tmp_path, monkeypatch):
    def unlink(path, real=os.unlink):
        if path.name == "a":
            raise OSError(errno.EPERM, "Operation not permitted")
        real(path)

    synced = []
    for name in "abc":
        (tmp_path / name).touch()
    with monkeypatch.context() as patch, pytest.raises(ObjectLocked, match="/a: "):
        patch.setattr(os, "fsync", synced.append)
        patch.setattr(os, "unlink", unlink)
        run(open_object_store(str(tmp_path)).delete_many(list("abc")))
    assert (os.listdir(tmp_path), len(synced)) == (["a"], 1)


def test_damage_behind_the_page_cache_does_not_replace_a_file(tmp_path, monkeypatch):
    store = open_object_store(str(tmp_path))
    run(store.put_verified("key", b"old"))
    monkeypatch.setattr(os, "posix_fadvise", lambda fd, *_: os.pwrite(fd, b"?", 1))
    with pytest.raises(ObjectStoreError, match="other bytes"):
        run(store.put_verified("key", b"new"))
    assert [one.read_bytes() for one in tmp_path.iterdir()] == [b"old"]


def test_a_directory_store_stops_copying_once_copy_file_range_is_unavailable(tmp_path, monkeypatch):
    store = open_object_store(str(tmp_path))
    run(store.put("a", b"x"))
    with monkeypatch.context() as patch:
        patch.delattr(os, "copy_file_range", raising=False)
        assert not run(store.copy_from(store, "a", "b"))
    assert (run(store.copy_from(store, "a", "b")), os.listdir(tmp_path)) == (False, ["a"])


def test_a_directory_that_is_sorted_in_pieces_is_in_order(tmp_path, monkeypatch):
    monkeypatch.setattr(object_directory, "_SORTED_AT_ONCE", 2)
    store, keys = open_object_store(str(tmp_path)), ["a-b/1", "a.b", "a/1", "a0", "b", "c", "d"]
    for key in keys:
        run(store.put(key, b"x"))
    assert [one.key for one in run(store.list())] == keys


def test_a_flipped_bit_in_memory_fails_only_a_verified_put():
    store = MemoryObjects()
    store.faults = ObjectFaults(flipped_bits=1)
    run(store.put("key", bytes(100)))
    assert int.from_bytes(store.objects["key"]).bit_count() == 1
    with pytest.raises(ObjectStoreError, match="other bytes"):
        run(store.put_verified("key", bytes(100)))


def test_a_directory_does_not_load_obstore(tmp_path):
    program = "import sys; from quorumlog.host.object_stores import *; open_object_store('.'); sys.exit('obstore' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=60, check=False).returncode == 0


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("", "empty"),
        ("ftp://a/b", "not ftp://"),
        ("s3:/a/b", "s3://BUCKET/PREFIX"),
        ("s3://127.0.0.1:9000/b", "option endpoint"),
        ("s3://id:hunter2@a/b", "cannot contain credentials"),
        ("s3://id:hunter2/x@a/b", "cannot contain credentials"),
        ("s3://a/b?secret_access_key=hunter2", "credentials in the environment"),
        ("s3://a/b?endpoint=http://id:hunter2@127.0.0.1", "cannot contain credentials"),
        ("s3://a/b?endpoint=127.0.0.1:1", "http://HOST:PORT"),
        ("s3://a/b?endpoint=http://127.0.0.1:1", "AWS_ACCESS_KEY_ID"),
        ("https://127.0.0.1/a/b", "endpoint=https://HOST"),
        ("s3://a/b?region=eu west", "option region"),
        ("s3://a/b?region=x?endpoint=http://127.0.0.1:1", "NAME=VALUE&NAME=VALUE"),
        ("az://a/b?endpoint=http://127.0.0.1:1/?sig=hunter2", "option endpoint"),
        ('gs://a/b?service_account={"private_key":"hunter2"}', "option service_account"),
        ("s3://a/b?endpoint=http://127.0.0.1:1&virtual_hosted_style_request=True", "endpoint as http://a.HOST"),
        ("s3://a/b?endpoint=http://127.0.0.1:1/a/", "endpoint without /a"),
        ("s3://a/b/../c", "the prefix must consist"),
        ("file://bucket/a", "file:///path"),
    ],
)
def test_a_wrong_url_is_refused_without_repeating_a_password(url, cause, monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with pytest.raises(ObjectStoreError, match=cause) as raised:
        open_object_store(url)
    assert "hunter2" not in str(raised.value)


def test_prefixes_overlap_if_one_contains_the_other():
    old = parse_object_url("s3://a/b?region=x")
    urls = ["s3://a/b/", "S3://a", "s3://a/b/c", "s3://a/bc", "gs://a/b", "/a/b"]
    assert [old.overlaps(parse_object_url(url)) for url in urls] == [True, True, True, False, False, False]


@pytest.mark.parametrize(
    ("url", "credentials"),
    [
        ("gs://a/b?base_url=http://127.0.0.1:1", {"bearer_token": "hunter2"}),
        ("az://a/b?endpoint=http://127.0.0.1:1&account_name=c", {"sas_key": "sv=1&sig=hunter2"}),
    ],
)
def test_gcs_and_azure_stores_can_be_opened(url, credentials):
    assert open_object_store(url, credentials).url == url.partition("?")[0]


@pytest.mark.slow
def test_s3_names_a_refusal_and_hides_the_keys(seaweed):
    run(seaweed.open("refusals").put("key", b"x"))
    reader = seaweed.open("refusals", READ_ONLY_KEYS)
    assert run(reader.get("key")) == b"x"
    with pytest.raises(ObjectStoreError, match=r"cannot write s3://logs/refusals/key: AccessDenied"):
        run(reader.put("key", b"y"))
    with pytest.raises(ObjectStoreError, match="SignatureDoesNotMatch") as raised:
        run(seaweed.open("refusals", {**KEYS, "secret_access_key": "hunter2"}).get("key"))
    assert "hunter2" not in str(raised.value) and KEYS["access_key_id"] not in str(raised.value)


@pytest.mark.slow
def test_s3_fails_while_its_server_is_dead_and_then_has_the_object(seaweed):
    store, data = seaweed.open("restart"), os.urandom(1 << 20)
    run(store.put("key", data))
    seaweed.kill()
    try:
        with pytest.raises(ObjectStoreError, match="Connection refused"):
            run(store.get("key"))
    finally:
        seaweed.start()
    assert run(store.get("key")) == data


@pytest.mark.parametrize(
    ("faults", "at_once", "later"),
    [
        (ObjectFaults(failing=1), False, False),
        (ObjectFaults(hanging=1), False, False),
        (ObjectFaults(read_only=True), False, False),
        (ObjectFaults(lost_responses=1), True, True),
        (ObjectFaults(late_writes=1, late_s=0.001), False, True),
    ],
)
def test_a_failed_put_in_memory_may_take_effect(faults, at_once, later):
    async def scenario():
        store = MemoryObjects(timeout_s=0.001)
        store.faults = faults
        with pytest.raises(ObjectStoreError):
            await store.put("key", b"x")
        assert ("key" in store.objects) == at_once
        await asyncio.sleep(0.002)
        assert ("key" in store.objects) == later

    run(scenario())


def test_a_stale_listing_omits_recent_puts_and_deletes():
    now = [0.0]
    store = MemoryObjects(now=lambda: now[0])
    run(store.put("old", b"x"))
    store.faults = ObjectFaults(stale_listings_s=5)
    run(store.delete("old"))
    run(store.put("new", b"x"))
    assert [one.key for one in run(store.list())] == ["old"]
    now[0] = 6
    assert [one.key for one in run(store.list())] == ["new"]


def test_a_hanging_directory_store_holds_at_most_one_payload_per_thread(tmp_path, monkeypatch):
    class Data(bytearray):
        pass

    async def scenario(store):
        held = []
        for number in range(3 * THREADS):
            data = Data(b"x")
            held.append(weakref.ref(data))
            with pytest.raises(ObjectStoreError, match="no response"):
                await store.put(f"key-{number}", data)
        del data
        await asyncio.sleep(0)
        gc.collect()
        count = sum(one() is not None for one in held)
        responds.set()
        store._timeout_s = 60
        await store.put("later", b"y")
        return count, await store.get("later")

    responds = threading.Event()
    monkeypatch.setattr(os, "fsync", lambda _: responds.wait(60))
    with closing(open_object_store(str(tmp_path), timeout_s=0.005)) as store:
        count, later = run(scenario(store))
    assert (count <= THREADS, later) == (True, b"y")


def test_opening_a_directory_does_not_touch_it(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(os, "lstat", None)
        patch.setattr(os, "stat", None)
        url = open_object_store(f"{tmp_path}/a/../b/").url
    assert url == f"{tmp_path}/b"


def test_a_mount_point_without_its_mount_takes_no_object(tmp_path):
    mount = tmp_path / "mount"
    (mount / "lost+found" / "file").mkdir(parents=True)
    with closing(open_object_store(str(mount))) as store:
        assert run(store.folders()) == []
        run(store.put("owners/id", b"x"))
        mount.rename(tmp_path / "away")
        mount.mkdir()
        for call in (store.put("topics/a", b"x"), store.get("owners/id"), store.list("topics"), store.delete("owners/id")):
            with pytest.raises(ObjectStoreError, match="is mounted"):
                run(call)
        mount.rmdir()  # it is empty
        (tmp_path / "away").rename(mount)
        run(store.put("topics/a", b"x"))
        assert [one.key for one in run(store.list())] == ["owners/id", "topics/a"]


@pytest.mark.parametrize("value", ["hunter2\n", "hunter2\r", " hunter2", "\ufeffhunter2"])
@pytest.mark.parametrize("name", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"])
def test_a_variable_with_a_line_break_is_named(monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    with pytest.raises(ObjectStoreError, match=f"^{name} has a line break") as raised:
        open_object_store("s3://a/b?endpoint=http://127.0.0.1:1")
    assert "hunter2" not in str(raised.value)


def test_a_panic_of_the_library_is_an_error_of_the_store():
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"s3://a/b?endpoint=http://127.0.0.1:{server.getsockname()[1]}"
        store = open_object_store(url, {**KEYS, "access_key_id": "hunter2\r"})
        with pytest.raises(ObjectStoreError, match=r"cannot read s3://a/b/key: .*panic") as raised:
            run(store.get("key"))
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("url", ["logs/prod", '"s3://logs/prod"', "s3:logs", "AccountName=a;AccountKey=hunter2"])
def test_a_node_refuses_what_would_be_a_relative_directory(url):
    settings = {"node_id": "1", "cluster_id": "a", "voters": "1@127.0.0.1:1", "data_dir": "x", "remote_storage_url": url}
    with pytest.raises(ConfigError, match="must begin with s3://") as raised:
        load_config(environment={}, overrides=settings)
    assert "hunter2" not in str(raised.value)


def test_a_server_that_repeats_the_request_reveals_neither_key_nor_signature():
    sent = []

    class Echo(BaseHTTPRequestHandler):
        def do_GET(self):
            sent.append(self.headers["authorization"])
            self.send_response(403)
            self.end_headers()
            self.wfile.write(f"<Code>Denied</Code><Message>{sent[0]}</Message>".encode())

    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with pytest.raises(ObjectStoreError, match="Denied: AWS4") as raised:
            run(open_object_store(f"s3://a/b?endpoint=http://127.0.0.1:{server.server_port}/", KEYS).get("key"))
    assert KEYS["access_key_id"] not in str(raised.value) and sent[0][-64:] not in str(raised.value)
