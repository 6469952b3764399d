"""The node program in a cgroup, with a wall clock that can be advanced, and with a Unix socket for commands.

The directory in `AGEING_DIRECTORY` has the link `cgroup-ID`, the socket `socket-ID`, and the file `days` for the clock.
A command is a line of JSON with the name and the arguments of a method of `Commands`, and so is its response.
"""

import asyncio
import gc
import json
import os
import re
import runpy
import sys
import time
from collections import Counter
from itertools import product
from pathlib import Path

from quorumlog.host.clock import SystemClock
from quorumlog.host.malloc import release_freed_memory
from quorumlog.host.memory import read_used_bytes
from quorumlog.node import process
from quorumlog.node.node import Node
from quorumlog.partitions.log.log import Log
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.decoding import compile_decoder
from quorumlog.wire.encoding import compile_encoder
from quorumlog.wire.schema import MessageDirection, all_fields
from tests.ageing.histories import short_histories
from tests.ageing.holdings import cache_holdings, function_caches, holdings

VARIABLE = "AGEING_DIRECTORY"
DAY_MS = 86_400_000
TOPIC_ID, KIND = slice(5, 21), slice(25, 26)  # in the key of a partition
KEPT_EPOCHS = "epochs of compacted logs"  # they stay for good
RAFT_ENTRIES = "raft/entry"  # their sizes differ so much that only their number says whether they are level
IN_ROCKSDB = ("rocksdb.size-all-mem-tables", "rocksdb.block-cache-usage")


class AdvancedClock(SystemClock):
    ahead_ms = 0

    def wall_ms(self) -> int:
        return super().wall_ms() + AdvancedClock.ahead_ms


class Commands:
    truncations = 0

    def __init__(self, node: Node) -> None:
        self._node = node

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        name, *arguments = json.loads(await reader.readline())
        writer.write(json.dumps(getattr(self, name)(*arguments)).encode() + b"\n")
        writer.close()

    @staticmethod
    def read_days() -> None:
        AdvancedClock.ahead_ms = int(Path(os.environ[VARIABLE], "days").read_text()) * DAY_MS

    def hand_over(self, successor: int) -> None:
        self._node.metadata.quorum.transfer_leadership(successor)

    def state(self) -> dict[str, object]:
        node = self._node
        return {
            "is_controller": node.controller.is_active,
            "may_expire": node.agreed_clock.read().may_expire,
            "memory_limit": node.config.memory_bytes,
            "compactions": node.compactor.passes,
            "is_compacting": any(runner.partition is not None for runner in node.compactor._runners),
            "truncations": Commands.truncations,
            "cpu_s": time.process_time(),
        }

    def memory(self) -> dict[str, int]:
        """Return the memory in use, with its garbage. RocksDB's buffers fill and empty in turn, so they count separately."""
        release_freed_memory()
        rocksdb_bytes = sum(map(self._node.host.store._db.property_int_value, IN_ROCKSDB))
        return {"memory_bytes": read_used_bytes() - rocksdb_bytes, "rocksdb_memory_bytes": rocksdb_bytes}

    def contents(self) -> dict[str, int]:
        """Return the sizes of the heap and of the store without their garbage, which show far smaller leaks."""
        _level_caches()
        gc.collect()
        return {
            "python_blocks": sys.getallocatedblocks(),
            "store_content_bytes": sum(size for kind, size in self._stored().items() if kind not in (RAFT_ENTRIES, KEPT_EPOCHS)),
            "raft_entries": sum(key.startswith(RAFT_ENTRIES.encode()) for key, _ in self._node.host.store.scan(b"", b"\xff")),
        }

    def holdings(self) -> dict[str, int]:
        return holdings(self._node) + cache_holdings() + Counter({f"store {kind}": size for kind, size in self._stored().items()})

    def _stored(self) -> Counter[str]:
        """Return the bytes in the store by the kind of their keys."""
        compacted = {partition.topic_id.bytes for partition in self._node.replicas.by_id.values() if partition.is_compacted}
        sizes = Counter()
        for key, value in self._node.host.store.scan(b"", b"\xff"):
            if not key.startswith(b"part/"):
                kind = re.match(rb"[a-z-]*/?[a-z-]*", key)[0].decode()
            elif key[KIND] == b"e" and key[TOPIC_ID] in compacted:
                kind = KEPT_EPOCHS
            else:
                kind = f"part/{key[KIND].decode()}"
            sizes[kind] += len(key) + len(value)
        return sizes


class MeasuredNode(Node):
    async def start(self) -> None:
        path = Path(os.environ[VARIABLE], f"socket-{self.config.node_id}")
        self._commands = await asyncio.start_unix_server(Commands(self).serve, path)
        await super().start()


def _level_caches() -> None:
    """Empty the caches of functions that have a bound, and load the schemas that the first request of each kind would load.

    The codecs are bounded by the versions of the APIs. A node compiles one when it first gets such a request, which can be late.
    """
    for cached in function_caches():
        if cached.cache_parameters()["maxsize"] is not None or cached in (compile_decoder, compile_encoder):
            cached.cache_clear()
    for api_key, direction in product(ApiKey, MessageDirection):
        all_fields(api_key, direction, ())


def _truncate_and_count(log: Log, offset: int, truncate=Log.truncate, **how: bool) -> None:
    Commands.truncations += offset < log.end_offset
    truncate(log, offset, **how)


def main() -> None:
    node_id = re.search(r"/node-(\d+)\b", " ".join(sys.argv[1:]))[1]  # in the path of its data or of its settings
    Path(os.environ[VARIABLE], f"cgroup-{node_id}", "cgroup.procs").write_text(str(os.getpid()))
    Commands.read_days()
    process.Node = MeasuredNode
    process.SystemClock = AdvancedClock
    Log.truncate = _truncate_and_count
    with short_histories():
        runpy.run_module("quorumlog.node", run_name="__main__")


if __name__ == "__main__":
    main()
