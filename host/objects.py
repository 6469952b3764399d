"""The port `ObjectStore`: a bucket, or a directory that is used as one. `object_stores.open_object_store` opens one.

Keys are relative to the store's URL, with `/` between names. Each call ends within the store's timeout; in
`put_verified`, `copy_from` and listings, each step does.
"""

import re
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import NamedTuple, Protocol

from quorumlog.host.ports import Buffer

TIMEOUT_S = 60.0
PAGE_KEYS_MAX = 1000  # of a page of a listing, and of one `delete_many`
COMPARED_BYTES = 256 << 10  # an upload is read back in pieces that fit into the cache of a CPU

_NAME = re.compile(r"[A-Za-z0-9_.=+-]{1,255}")


class ObjectStoreError(Exception):
    """A call to an object store failed. A put or a delete may still take effect, even later. The text has no credentials."""


class StoreUnavailable(ObjectStoreError):
    """A temporary failure of an object store: the server is overloaded, for example, or an upload arrived damaged."""


class StoreUnreachable(StoreUnavailable):
    """The server has not responded."""


class NoSuchObject(ObjectStoreError):
    """The store has no object with this key."""


class ObjectExists(ObjectStoreError):
    """A create-only put found an existing object.

    An earlier attempt of the same call may have written it: compare the content.
    """


class ObjectLocked(ObjectStoreError):
    """A retention period or a legal hold forbids deleting or replacing the object."""


class ObjectInfo(NamedTuple):
    key: str
    size: int
    modified_ms: int  # by the store's clock


class ObjectStore(Protocol):
    """A store of objects by key, such as an S3 bucket. The code that opens it closes it. Any call may raise ObjectStoreError."""

    url: str  # without options, for messages and comparisons

    async def put(self, key: str, data: Buffer, *, create_only: bool = False) -> None:
        """Store an object atomically and durably. With `create_only`, raise ObjectExists if the key exists.

        Some servers ignore `create_only`, and overwrite.
        """
        ...

    async def put_verified(self, key: str, data: Buffer) -> None:
        """Store an object, and verify by a checksum or by reading it back that all bytes have arrived.

        If it fails, it may leave a damaged object.
        """
        ...

    async def copy_from(self, other: ObjectStore, key: str, new_key: str) -> bool:
        """Copy the object `key` of `other` to `new_key` of this store, inside the server. Raises NoSuchObject.

        Returns False if the server cannot copy it. The caller then puts the bytes, which replace what the attempt may have left.
        """
        ...

    async def get(self, key: str) -> bytes:
        """Return the content of an object. Raises NoSuchObject."""
        ...

    async def get_range(self, key: str, offset: int, size: int) -> bytes:
        """Return exactly `size` bytes (at least one) of an object, from `offset` on.

        Raises NoSuchObject, or ObjectStoreError if the object is too short.
        """
        ...

    async def size(self, key: str) -> int:
        """Return the size of an object in bytes. Raises NoSuchObject."""
        ...

    async def delete(self, key: str) -> None:
        """Delete an object. A missing object is not an error."""
        ...

    async def delete_many(self, keys: Sequence[str]) -> None:
        """Delete up to PAGE_KEYS_MAX objects, in any order. After ObjectLocked, all objects without a lock are deleted."""
        ...

    async def list(self, folder: str = "") -> Sequence[ObjectInfo]:
        """Return all objects below `folder/`, at any depth, sorted by key. The listing may be out of date."""
        ...

    def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        """Yield the objects below `folder/` in pages of 1 to PAGE_KEYS_MAX, beginning after the key `after`.

        The order is the server's. SeaweedFS sorts name by name, so `a/1` comes before `a-b/1` and `a.b`.
        """
        ...

    async def folders(self, folder: str = "") -> Sequence[str]:
        """Return the sorted names of the folders directly in `folder/`. One whose objects were deleted may still be listed."""
        ...

    def close(self) -> None: ...


def check_key(key: str) -> str:
    """Return the key unchanged if it is valid in all kinds of stores.

    Keys are also read from manifests, so an invalid one raises ObjectStoreError, like other faults of the store.
    """
    if not all(_NAME.fullmatch(name) and name not in (".", "..") for name in key.split("/")):
        raise ObjectStoreError(f"{key!r} is not a valid key of an object")
    return key


def check_keys(keys: Sequence[str]) -> Sequence[str]:
    assert len(keys) <= PAGE_KEYS_MAX, len(keys)
    return [check_key(key) for key in keys]


def check_folder(folder: str) -> str:
    """Validate a folder's name, and return the prefix of its keys: empty, or ending with `/`."""
    return check_key(folder.removesuffix("/")) + "/" if folder else ""


def check_upload(where: str, sent: Buffer, pieces: Iterable[bytes]) -> None:
    """Raise StoreUnavailable unless the `pieces` that were read back equal the bytes that were `sent`."""
    rest = memoryview(sent)
    for piece in pieces:
        if len(piece) > len(rest) or not piece.startswith(rest[: len(piece)]):  # `==` of a view is much slower
            break
        rest = rest[len(piece) :]
    else:
        if not rest:
            return
    raise StoreUnavailable(f"cannot write {where}: the store has other bytes than were sent")


def check_range(url: str, key: str, offset: int, size: int, data: bytes) -> bytes:
    """Return the `data` of a range read. Raises ObjectStoreError if it does not have the requested `size`."""
    if len(data) != size:
        raise ObjectStoreError(f"cannot read {url}/{key}: it ends before byte {offset + size}")
    return data
