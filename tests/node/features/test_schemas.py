"""Tests that the schema registry serves reads while it validates a new schema."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

from quorumlog.local.memory.machine import Machine
from quorumlog.local.memory.runners import LoopWorker
from quorumlog.testing import Cluster


def test_reads_are_answered_while_a_schema_is_examined(monkeypatch) -> None:
    is_held, has_begun = threading.Event(), threading.Event()

    def delay_s() -> float:
        if is_held.is_set():
            has_begun.set()
        return 1e6 if is_held.is_set() else 0.0

    monkeypatch.setattr(Machine, "_make_worker", lambda _, name: LoopWorker(delay_s) if name == "schemas" else LoopWorker())
    with Cluster() as cluster, ThreadPoolExecutor(1) as pool:

        def ask(path: str, schema: str | None = None):
            body = None if schema is None else json.dumps({"schema": schema}).encode()
            with urlopen(cluster.schema_registry_url + path, body, timeout=30) as answer:
                return json.load(answer)

        assert ask("/subjects/a/versions", '"int"') == {"id": 1}
        is_held.set()
        try:
            examined = pool.submit(ask, "/subjects/b/versions", '"long"')
            assert has_begun.wait(30)
            assert ask("/subjects") == ["a"]
            assert ask("/schemas/ids/1?format=resolved")["schema"] == '"int"'
            assert ask("/subjects/a", '{"type": "int"}')["id"] == 1
        finally:
            is_held.clear()
        assert examined.result() == {"id": 2}
        assert ask("/subjects") == ["a", "b"]
