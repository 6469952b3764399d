"""An `ObjectStore` in S3, Google Cloud Storage or Azure, through obstore. Importing it loads a library of 15 MB.

Only obstore's blocking functions are used. Its asynchronous ones run Python code in a thread of Rust, which aborts the process
if the interpreter exits meanwhile.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any

from quorumlog.host.object_clients import BucketClients, Client
from quorumlog.host.object_failures import StoreFault
from quorumlog.host.object_threads import ObjectThreads
from quorumlog.host.object_urls import ObjectUrl
from quorumlog.host.objects import (
    COMPARED_BYTES,
    PAGE_KEYS_MAX,
    ObjectInfo,
    ObjectLocked,
    ObjectStore,
    ObjectStoreError,
    StoreUnavailable,
    StoreUnreachable,
    check_folder,
    check_key,
    check_keys,
    check_range,
    check_upload,
)
from quorumlog.host.parallel import in_parallel
from quorumlog.host.ports import Buffer

REQUESTS_MAX = 256  # at once
REQUESTS_OF_CALL_MAX = 16


class BucketObjects:
    """Implements `ObjectStore` for a cloud bucket, and detects from the responses which features its server supports.

    A put is a single request, because unfinished multipart uploads would go unnoticed, and cost money.

    S3 can send an error with the status 200. obstore takes any XML for the empty last page of a listing, and does not expose the
    body. The end of a listing is therefore requested twice, with a check in between that listings work. An outage that spoils
    both requests also fails that check.
    """

    def __init__(self, url: ObjectUrl, credentials: Mapping[str, str], *, timeout_s: float) -> None:
        self.url = str(url)
        self._prefix = check_folder(url.path)
        self._timeout_s = timeout_s
        self._clients = BucketClients(url, credentials, timeout_s=timeout_s)
        self._client = self._writer = self._verified_writer = self._clients.plain
        self._threads = ObjectThreads(REQUESTS_MAX)
        self._unprobed = list(self._clients.checksums)  # the kinds of checksum that were not tried yet, the cheapest first
        self._checks_checksum = False  # the server has rejected a wrong checksum, so uploads need not be read back
        self._has_bucket = False  # a request has succeeded, so the bucket exists
        self._has_conditions: bool | None = None  # whether the server accepts create-only puts; None until one was tried
        self._has_bulk_delete = url.scheme != "gs"
        self._has_copy = url.scheme != "az"  # Azure may finish a copy after its response, and obstore does not wait
        self._confirms_listings = url.scheme == "s3"
        self._known_key = ""  # of the last object that was read, written or listed

    async def put(self, key: str, data: Buffer, *, create_only: bool = False) -> None:
        async with self._call("create" if create_only else "write", key):
            try:
                await self._put(self._writer, key, data, create_only=create_only)
            except StoreFault as failure:
                if not (failure.may_lack_checksum and self._clients.checksums):
                    raise
                writer = self._clients.checksums[-1].right  # a bucket with Object Lock requires a checksum
                await self._put(writer, key, data, create_only=create_only)
                self._writer = writer

    async def put_verified(self, key: str, data: Buffer) -> None:
        is_stored = await self._put_probing_checksums(key, data)
        is_checked = self._checks_checksum
        async with self._call("write", key):
            if not is_stored:
                await (
                    self.put(key, data) if self._verified_writer is self._client else self._put(self._verified_writer, key, data)
                )
        if not is_checked:
            async with self._call("read back", key):
                response = await self._request(self._client.get, self._path(key))
                await self._request(check_upload, f"{self.url}/{key}", data, response.stream(COMPARED_BYTES))

    async def copy_from(self, other: ObjectStore, key: str, new_key: str) -> bool:
        if not (self._has_copy and isinstance(other, BucketObjects) and other._clients.identity == self._clients.identity):
            return False
        async with self._call("copy to", new_key):
            refusal = await _refusal(self._request(self._client.copy, other._path(key), self._path(new_key)))
        if refusal:
            await other._read_first_byte(key)  # the cause may be this object, and not the server
        else:
            # A copy can fail after its status 200, and a server that does not know the request stores an empty object.
            size, new_size = await asyncio.gather(other.size(key), self._size_or_none(new_key))
            if size == new_size:
                return True
        self._has_copy = False
        return False

    async def get(self, key: str) -> bytes:
        path = self._path(key)
        async with self._call("read", key):
            data = await self._request(lambda: bytes(self._client.get(path).bytes()))
        self._known_key = key
        return data

    async def get_range(self, key: str, offset: int, size: int) -> bytes:
        path = self._path(key)
        async with self._call("read", key):
            data = await self._request(lambda: bytes(self._client.get_range(path, start=offset, length=size)))
        self._known_key = key
        return check_range(self.url, key, offset, size, data)

    async def size(self, key: str) -> int:
        async with self._call("read", key):
            try:
                head = await self._request(self._client.head, self._path(key))
            except StoreFault as failure:
                if failure.is_temporary or (failure.is_missing and self._has_bucket):
                    raise
                await self._read_first_byte(key)  # the response to HEAD has no body that names the cause
                head = await self._request(self._client.head, self._path(key))  # the cause has passed
        self._known_key = key
        return int(head["size"])

    async def delete(self, key: str) -> None:
        async with self._call("delete", key):
            refusal = await _refusal(self._request(self._client.delete, self._path(key)))
            if refusal and not refusal.is_missing:
                raise refusal

    async def delete_many(self, keys: Sequence[str]) -> None:
        paths = [self._prefix + key for key in check_keys(keys)]
        if not paths:
            return
        async with self._call("delete", keys[0]):
            refusal = None
            if self._has_bulk_delete and not (refusal := await _refusal(self._request(self._clients.bulk.delete, paths))):
                return
            await self._delete_each(keys)  # obstore reports only the first key that was refused
            if refusal and not refusal.is_missing:
                self._has_bulk_delete = False

    async def list(self, folder: str = "") -> Sequence[ObjectInfo]:
        return sorted([info async for page in self.list_pages(folder) for info in page])

    async def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Sequence[ObjectInfo]]:
        last_key = after
        async for page in self._list_once(folder, after):
            last_key = max(last_key, *(info.key for info in page))
            yield page
        may_be_incomplete = self._confirms_listings
        while may_be_incomplete:
            await self._check_listings_work(folder)
            listed_until = last_key
            count = 0
            async for page in self._list_once(folder, listed_until):
                if missed := [info for info in page if info.key > listed_until]:  # some servers sort in another way
                    last_key = max(last_key, *(info.key for info in missed))
                    count += len(missed)
                    yield missed
            may_be_incomplete = count >= PAGE_KEYS_MAX  # a few new keys of a busy writer must not prolong it for ever

    async def folders(self, folder: str = "") -> Sequence[str]:
        names = await self._folders_once(folder)
        if self._confirms_listings:
            await self._check_listings_work(folder)
            names |= await self._folders_once(folder)
        return sorted(names)

    def close(self) -> None:
        """End the idle threads. obstore closes its connections when the last reference to a client is dropped."""
        self._threads.close()

    def _path(self, key: str) -> str:
        return self._prefix + check_key(key)

    async def _put(self, client: Client, key: str, data: Buffer, *, create_only: bool = False) -> None:
        """Upload an object with this client. If the server does not support `create_only`, overwrite instead."""
        if create_only and self._has_conditions is not False:
            try:
                await self._request(client.put, self._path(key), data, mode="create", use_multipart=False)
            except StoreFault as failure:
                if self._has_conditions or not failure.is_unsupported:  # a caller may rely on what has worked before
                    raise
                self._has_conditions = False
            else:
                self._has_conditions = True
                self._known_key = key
                return
        await self._request(client.put, self._path(key), data, use_multipart=False)
        self._known_key = key

    async def _put_probing_checksums(self, key: str, data: Buffer) -> bool:
        """Upload an object while testing which checksums the server verifies. Return False, without an upload, if no test is due.

        The aim is the cheapest checksum that the server verifies, or else the cheapest that it accepts. For example, with a
        server that ignores CRC-64 and verifies SHA-256:

            first key    wrong CRC-64    accepted: the object is stored, and the caller reads it back
            second key   wrong SHA-256   rejected as a wrong checksum
                         right SHA-256   accepted: later uploads send SHA-256, and are not read back

        The probes have the caller's key and bytes, so they need no other permission, and leave nothing to delete. Some servers
        limit or forbid overwrites, so the first put that is accepted is the upload, and the next key continues the search.
        """

        async def refusal_of(client: Client) -> StoreFault | None:
            async with self._call("write", key):
                try:
                    await self._put(client, key, data)
                except StoreFault as failure:
                    if failure.is_throttled:
                        raise
                    return failure  # also a status 500 or a closed connection, which a wrong checksum may cause each time
            return None

        untested, self._unprobed = self._unprobed, []  # other puts are read back meanwhile
        if not untested:
            return False
        try:
            for number, checksum in enumerate(untested, 1):
                refusal = await refusal_of(checksum.wrong)
                if refusal is None:
                    self._verified_writer = checksum.right if self._verified_writer is self._client else self._verified_writer
                    self._unprobed = untested[number:]
                    return True
                if refusal.is_wrong_checksum and not await refusal_of(checksum.right):
                    self._verified_writer = checksum.right
                    self._checks_checksum = True
                    return True
            await self.put(key, data)  # if this fails, too, the refusals say nothing about checksums
        except BaseException:
            self._unprobed = untested
            raise
        return True

    async def _read_first_byte(self, key: str) -> None:
        """Read one byte of an object, only to raise the error that explains why it cannot be read."""
        async with self._call("read", key):
            refusal = await _refusal(self._request(self._client.get_range, self._path(key), start=0, length=1))
            if refusal and not refusal.is_beyond_end:
                raise refusal

    async def _size_or_none(self, key: str) -> int | None:
        """Return an object's size, or None if it is missing. The key is not validated: other programs may use any characters."""
        async with self._call("read", key):
            try:
                return int((await self._request(self._client.head, self._prefix + key))["size"])
            except StoreFault as failure:
                if not failure.is_missing:
                    raise
                return None

    async def _delete_each(self, keys: Sequence[str]) -> None:
        """Delete the objects with one request each. If some are locked, delete the others, and then raise ObjectLocked."""

        async def lock_of(key: str) -> ObjectLocked | None:
            try:
                await self.delete(key)
            except ObjectLocked as error:
                return error
            return None

        if locked := next(filter(None, (await _for_each(keys, lock_of)).values()), None):
            raise locked

    async def _list_once(self, folder: str, after: str) -> AsyncIterator[Sequence[ObjectInfo]]:
        """Yield the pages of one listing of obstore, which may end too early."""
        start = self._prefix + check_folder(folder)
        pages = self._client.list(start or None, offset=self._prefix + after if after else None, chunk_size=PAGE_KEYS_MAX)
        while True:
            async with self._call("list", folder):
                entries = await self._request(lambda: next(pages, ()))
                if not entries:
                    return
                page = await self._object_infos([entry for entry in entries if entry["path"].startswith(start)])
            if page:
                self._known_key = page[-1].key
                yield page

    async def _folders_once(self, folder: str) -> set[str]:
        async with self._call("list", folder):
            listing = await self._request(self._client.list_with_delimiter, self._prefix + check_folder(folder) or None)
        return {path.rpartition("/")[2] for path in listing["common_prefixes"]}

    async def _check_listings_work(self, folder: str) -> None:
        """Raise StoreUnavailable if the store's top level is listed as empty, although a known object exists."""
        key = self._known_key  # before the listing, which need not have a later object
        async with self._call("list", folder):
            try:
                top = await self._request(self._client.list_with_delimiter, self._prefix or None)
            except StoreFault as failure:
                if failure.is_temporary:
                    raise
                return  # a policy may allow only the listings of some folders
        if key and not (top["common_prefixes"] or top["objects"]) and await self._size_or_none(key) is not None:
            raise StoreUnavailable(
                f"cannot list {self.url}/{folder}: the response has no objects, although {key} exists "
                "(the server or a proxy may be sending errors with the status 200)"
            )

    async def _object_infos(self, entries: Sequence[Mapping[str, Any]]) -> Sequence[ObjectInfo]:
        """Convert the entries of a listing to `ObjectInfo`, leaving out the markers of folders.

        A web console creates a folder as an empty object `NAME/`. obstore lists it as `NAME`, which does not exist.
        """
        objects = [
            ObjectInfo(entry["path"].removeprefix(self._prefix), entry["size"], int(entry["last_modified"].timestamp() * 1000))
            for entry in entries
        ]
        sizes = await _for_each([info.key for info in objects if not info.size], self._size_or_none)
        return [info for info in objects if info.size or sizes[info.key] == 0]

    async def _request[T](self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a blocking function of obstore in a thread, and wrap its errors in `StoreFault`."""

        def send() -> T:
            try:
                return function(*arguments, **options)
            except ObjectStoreError:
                raise
            except BaseException as error:  # a panic in obstore has a class that cannot be imported
                raise StoreFault(error) from None

        result = await self._threads.run(send)
        self._has_bucket = True
        return result

    @asynccontextmanager
    async def _call(self, action: str, key: str) -> AsyncIterator[None]:
        """Apply the store's timeout to the block, and turn a `StoreFault` into an ObjectStoreError with the action and key."""
        where = f"{self.url}/{key}"
        try:
            async with asyncio.timeout(self._timeout_s):
                yield
        except TimeoutError:
            raise StoreUnreachable(f"cannot {action} {where}: no response within {self._timeout_s:g} s") from None
        except StoreFault as failure:
            raise failure.error(action, where, self._clients.secrets) from None


async def _refusal(request: Awaitable[object]) -> StoreFault | None:
    """Await a request, and return the server's permanent refusal, or None after a success. A temporary failure is raised."""
    try:
        await request
    except StoreFault as failure:
        if failure.is_temporary:
            raise
        return failure
    return None


async def _for_each[T](keys: Sequence[str], call: Callable[[str], Awaitable[T]]) -> Mapping[str, T]:
    return dict(zip(keys, await in_parallel(keys, call, REQUESTS_OF_CALL_MAX), strict=True))
