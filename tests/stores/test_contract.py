"""Tests of the behaviour that all object store backends must share."""

import asyncio
import os
import uuid
from asyncio import run
from contextlib import ExitStack, closing

import pytest

from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectStoreError
from quorumlog.local.memory.objects import MemoryObjects

COMPLETE = [
    "memory",
    "directory",
    pytest.param("seaweedfs", marks=pytest.mark.needs("seaweedfs")),
    *(pytest.param(name, marks=[pytest.mark.needs(name), pytest.mark.nightly]) for name in ("minio", "azurite")),
]
# Its XML API has neither conditions nor pages.
FAKE_GCS = pytest.param("fake-gcs", marks=[pytest.mark.needs("fake-gcs"), pytest.mark.nightly])


@pytest.fixture(params=[*COMPLETE, FAKE_GCS])
def kind(request):
    return request.param


@pytest.fixture
def new_store(kind, servers, tmp_path):
    def opened(prefix):
        if kind == "memory":
            return MemoryObjects()
        return open_object_store(str(tmp_path / prefix)) if kind == "directory" else servers(kind).open(prefix)

    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(opened(f"contract/{uuid.uuid4().hex}")))


@pytest.fixture
def store(new_store):
    return new_store()


def test_an_object_is_read_whole_and_in_ranges(store):
    data = os.urandom(300_000)
    run(store.put("a/b=1/c.log", memoryview(data)))
    run(store.put("empty", b""))
    assert (run(store.get("a/b=1/c.log")), run(store.size("a/b=1/c.log"))) == (data, len(data))
    assert (run(store.get("empty")), run(store.size("empty"))) == (b"", 0)
    assert run(store.get_range("a/b=1/c.log", 299_000, 1000)) == data[-1000:]
    for offset in (299_001, 400_000):
        with pytest.raises(ObjectStoreError) as raised:
            run(store.get_range("a/b=1/c.log", offset, 1000))
        assert not isinstance(raised.value, NoSuchObject)


@pytest.mark.parametrize("kind", COMPLETE)
def test_a_put_replaces_unless_it_only_creates(store):
    run(store.put("key", b"first", create_only=True))
    with pytest.raises(ObjectExists):
        run(store.put("key", b"second", create_only=True))
    assert run(store.get("key")) == b"first"
    run(store.put("key", bytearray(b"third")))
    assert run(store.get("key")) == b"third"


def test_a_deleted_object_is_missing_and_can_be_deleted_again(store):
    run(store.put("a/key", b"x"))
    run(store.delete("a/key"))
    run(store.delete("a/key"))
    for call in (store.get("a/key"), store.size("a/key"), store.get_range("a/key", 0, 1)):
        with pytest.raises(NoSuchObject, match="a/key"):
            run(call)
    assert run(store.list()) == []


def test_a_listing_has_the_objects_of_one_folder_in_order(store):
    assert (run(store.list()), run(store.folders())) == ([], [])
    for key in ("a/2", "a/10/x", "a-b/1", "ab/1", "a/1", "top"):
        run(store.put(key, key.encode()))
    assert [(one.key, one.size) for one in run(store.list("a"))] == [("a/1", 3), ("a/10/x", 6), ("a/2", 3)]
    assert run(store.list("a/")) == run(store.list("a"))
    assert len(run(store.list())) == 6
    assert (run(store.folders()), run(store.folders("a")), run(store.list("none"))) == (["a", "a-b", "ab"], ["10"], [])


@pytest.mark.parametrize("key", ["", "/a", "a//b", "../a", "a/./b", "a~", "a b", "ü"])
def test_a_key_cannot_leave_the_prefix_or_be_rewritten(store, key):
    with pytest.raises(ObjectStoreError, match="not a valid key"):
        run(store.put(key, b"x"))


@pytest.mark.parametrize("size", [0, 1, 8 << 20])
def test_a_verified_put_leaves_only_its_object(store, size):
    data = os.urandom(size)
    for buffer in (bytes(size), bytearray(data), memoryview(data)):
        run(store.put_verified("a/key", buffer))
    assert (run(store.get("a/key")) == data, [one.key for one in run(store.list())]) == (True, ["a/key"])


def test_many_objects_are_deleted_even_if_some_are_missing(store):
    for key in ("a/1", "a/2", "b=/1", "kept"):
        run(store.put(key, b"x"))
    run(store.delete_many([]))
    run(store.delete_many(["none/1", "a/1", "a/3", "a/2", "b=/1"]))
    assert [one.key for one in run(store.list())] == ["kept"]


def test_a_copy_is_independent_of_its_source(store, new_store, kind):
    source, data = new_store(), os.urandom(100_000)
    run(source.put("a/b=+1", data))
    is_copied = run(store.copy_from(source, "a/b=+1", "c/d"))
    has_call = kind != "directory" or hasattr(os, "copy_file_range")  # some builds of Python lack it
    assert is_copied == (has_call and kind not in ("azurite", "fake-gcs"))
    if is_copied:
        run(source.delete("a/b=+1"))
        assert run(store.get("c/d")) == data
        with pytest.raises(NoSuchObject, match="a/b"):
            run(store.copy_from(source, "a/b=+1", "c/e"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", COMPLETE)
def test_a_large_folder_is_listed_and_deleted_by_pages(store):
    async def pages(**options):
        return [[one.key for one in page] async for page in store.list_pages("a", **options)]

    async def scenario():
        keys = sorted(f"a/{number % 11}/{number}" for number in range(1010))
        for start in range(0, len(keys), 50):
            await asyncio.gather(*(store.put(key, b"x") for key in keys[start : start + 50]))
        assert await pages() == [keys[:1000], keys[1000:]]
        assert await pages(after=keys[500]) == [keys[501:]]
        async for page in store.list_pages("a"):
            await store.delete_many([one.key for one in page])
        assert await pages() == []

    run(scenario())
