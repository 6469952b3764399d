"""Tests of the guards around pysyncobj: a pinned version, no pickle, and an injected clock and random source."""

import pickle
import random
import socket
from pathlib import Path

import pysyncobj.pickle
import pysyncobj.syncobj
import pytest
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from quorumlog.raft import pysyncobj_guard as guard
from quorumlog.raft.config import QuorumConfig
from tests.fakes.clock import SimClock
from tests.raft.cluster import RaftCluster

SOURCE = Path(pysyncobj.syncobj.__file__).read_bytes()


def test_only_the_expected_library_is_accepted() -> None:
    """Another version or a modified copy of pysyncobj is refused, because quorumlog uses its private names."""
    guard.check_library("0.3.17", SOURCE)
    with pytest.raises(ImportError, match="pysyncobj"):
        guard.check_library("0.3.18", SOURCE)
    with pytest.raises(ImportError, match="unchanged"):
        guard.check_library("0.3.17", SOURCE + b"\n")


class Bomb:
    exploded = False

    def __reduce__(self) -> tuple[object, tuple[object, ...]]:
        return setattr, (Bomb, "exploded", True)


class DiscardingTransport(Transport):  # type: ignore[misc]
    def send(self, node: Node, message: object) -> bool:
        return True


def _receive_large_entry() -> None:
    """Send a pysyncobj node a malicious pickle in two pieces, the way the library transmits large entries."""
    own, peer, transport = Node("own"), Node("peer"), DiscardingTransport(None, None, None)
    bomb = pickle.dumps(Bomb())
    with guard.use_clock_and_rng(SimClock(), random.Random(1)):
        node = pysyncobj.SyncObj(own, [peer], pysyncobj.SyncObjConf(autoTick=False, pollerType="select"), transport=transport)
        assert node.raftCurrentTerm == 0
        message = {"type": "append_entries", "term": 1, "commit_index": 0, "prevLogIdx": 1, "prevLogTerm": 0}
        transport._onMessageReceived(peer, {**message, "transmission": "start", "data": bomb[:10]})
        transport._onMessageReceived(peer, {**message, "transmission": "finish", "data": bomb[10:]})


def test_nothing_in_the_library_unpickles() -> None:
    """A message that reaches the unpickling code of pysyncobj raises an error and executes nothing."""
    Bomb.exploded = False
    with pytest.raises(RuntimeError, match="pickle is disabled"):
        _receive_large_entry()
    assert not Bomb.exploded


def test_without_the_pickle_stub_an_entry_executes_code(monkeypatch: pytest.MonkeyPatch) -> None:
    """With pysyncobj's own pickle module restored (guard S3 off), a received entry can execute code."""
    Bomb.exploded = False
    monkeypatch.setattr(pysyncobj.syncobj, "pickle", pysyncobj.pickle)
    with pytest.raises(TypeError):
        _receive_large_entry()
    assert Bomb.exploded


def test_quorums_with_different_clocks_live_in_one_process() -> None:
    """Each `use_clock_and_rng` block gives pysyncobj its own clock and random source, even when blocks are nested."""
    early, late = SimClock(start_s=1.0), SimClock(start_s=2.0)
    seen = []
    with guard.use_clock_and_rng(early, random.Random(1)):
        seen.append(pysyncobj.syncobj.monotonicTime())
        with guard.use_clock_and_rng(late, random.Random(2)):
            seen += [pysyncobj.syncobj.monotonicTime(), pysyncobj.syncobj.random.random()]
        seen += [pysyncobj.syncobj.monotonicTime(), pysyncobj.syncobj.random.random()]
    assert seen == [1.0, 2.0, random.Random(2).random(), 1.0, random.Random(1).random()]
    with pytest.raises(AttributeError):
        pysyncobj.syncobj.monotonicTime()


def test_the_same_seed_runs_the_same_way() -> None:
    """Two Raft runs with the same seed send identical frames, and a run with another seed differs."""
    assert _trace(1) == _trace(1) != _trace(2)


def _trace(seed: int) -> list[tuple[float, int, int, bytes]]:
    cluster = RaftCluster(3, seed=seed).start_all()
    trace = []
    for number in range(150):
        if number == 50:
            cluster.isolate(cluster.leaders()[0])  # who follows is a matter of chance
        cluster.tick(seconds=0.02)
        for (source, destination), queue in sorted(cluster.links.queues.items()):
            trace += [(cluster.clock.now(), source, destination, frame) for frame in queue]
        cluster.deliver_all()
        for leader in cluster.leaders():
            cluster.propose(leader, "x")
    return trace


@pytest.mark.parametrize(
    "wrong",
    [
        {"voters": ()},
        {"voters": (1, 1, 2)},
        {"voters": (1, -2)},
        {"heartbeat_s": 0.2},
        {"election_timeout_max_s": 0.5},
        {"append_batch_bytes": 1 << 20},
        {"snapshot_chunks_in_flight": 0},
        {"trailing_entries": -1},
    ],
    ids=str,
)
def test_settings_that_cannot_work_are_refused(wrong: dict[str, object]) -> None:
    """`QuorumConfig` refuses unworkable settings with an error that names the setting.

    One case (S12) is a batch size that would send a large command through the core's pickling path.
    """
    settings: dict[str, object] = {"node_id": 1, "voters": (1, 2, 3)} | wrong
    with pytest.raises(ValueError, match=next(iter(wrong)).split("_")[0]):
        QuorumConfig(**settings)  # type: ignore[arg-type]


def test_the_library_leaves_the_module_socket_as_it_was() -> None:
    """Importing pysyncobj does not break `socket.inet_ntop`, because a test cluster shares a process with user code."""
    assert socket.inet_ntop(socket.AF_INET6, bytes(15) + b"\x01") == "::1"
