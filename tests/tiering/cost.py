"""Counts the requests to the object store with default settings. docs/reference/tiered-storage.md has the table.

python -m tests.tiering.cost
"""

import os
from collections import Counter
from contextlib import contextmanager

from quorumlog.admin import Admin
from quorumlog.testing import Cluster, MemoryObjects
from tests.support.waiting import wait_until
from tests.tiering.shop import TIERED, TIMEOUT_S, is_backed_up, read, wait_uploaded, write

KINDS = ("put", "copy", "get", "delete", "list")
OBJECTS, OBJECT_BYTES, RECORD_BYTES, ROUNDS = 24, 8 << 20, 1 << 16, 10
MERGED = 65  # after so many uploads, a slow partition has merged its objects
GIGABYTES = OBJECTS * OBJECT_BYTES / 1e9
REQUESTS = Counter()  # of both stores, by kind and key


class CountedObjects(MemoryObjects):
    async def _request(self, action, key):
        REQUESTS[action, key] += 1
        await super()._request(action, key)


@contextmanager
def row(title, units, *folders):
    """Print a table row with the object store requests that the `with` block makes under `folders`, divided by `units`."""
    before = REQUESTS.copy()
    yield
    counts = Counter()
    for (action, key), count in (REQUESTS.copy() - before).items():
        counts[action] += count * key.startswith(folders)
    print(f"| {title} | " + " | ".join(f"{counts[kind] / units:.0f}" for kind in KINDS) + " |")


def main():
    store, value = CountedObjects(), os.urandom(RECORD_BYTES)
    print("| Work | " + " | ".join(KINDS) + " |\n" + "|---" * (len(KINDS) + 1) + "|")
    with Cluster(1, object_store=store) as cluster, Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        cluster.create_topic("orders", configs=TIERED)
        cluster.create_topic("prices", configs={"cleanup.policy": "compact"})
        cluster.advance(5)
        with row("Upload of 1 GB", GIGABYTES, "topics/"):
            for _ in range(OBJECTS):  # one at a time: in a backlog several objects share a manifest
                write(cluster, "orders", [(None, value)] * (OBJECT_BYTES // RECORD_BYTES))
                cluster.advance(2)
        cluster.advance(600)
        cluster.advance(600)
        wait_uploaded(admin, "orders", is_deleted_locally=True)
        with row("Reading 1 GB that is not in the cache", GIGABYTES, "topics/"):
            read(cluster, "orders")
        with row("Restore of 1 GB", GIGABYTES, "topics/", "restore/progress/", "restore/copied/"):
            old = CountedObjects()
            old.objects = dict(store.objects)
            with Cluster(1, object_store=CountedObjects(), restore_from=old):
                pass
        with row("A minute of a slow tiered partition, with merges", MERGED, "topics/"):
            for _ in range(MERGED):
                write(cluster, "orders", [(b"key", b"value")])
                cluster.advance(2)
                cluster.advance(61)
                wait_uploaded(admin, "orders")
        with row("A minute of a compacted partition that changes", ROUNDS, f"backups/{admin.topics.describe('prices').id.hex}"):
            for _ in range(ROUNDS):
                write(cluster, "prices", [(b"key", b"value")])
                cluster.advance(61)
                wait_until(lambda: is_backed_up(admin, store, "prices"), "the backup", timeout_s=TIMEOUT_S)


if __name__ == "__main__":
    main()
