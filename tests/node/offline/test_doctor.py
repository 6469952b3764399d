"""Tests of `quorumlog doctor`, which reports the problems of a stopped node's directory and their remedies."""

from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorumlog.host.ports import WriteBatch
from quorumlog.node.__main__ import main as node_program
from quorumlog.node.data_directory import open_storage
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.partition import Partition
from tests.node.offline.examining import run_doctor, segments
from tests.partitions.stage import SETTINGS, TINY, TOPIC_ID, TP, Host, send


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    """The data directory of a cleanly stopped node, with one partition of several segments."""
    words = ["format", "--data-dir", tmp_path, "--cluster-id", "c", "--node-id", "1", "--voters", "1"]
    assert CliRunner().invoke(node_program, list(map(str, words))).exit_code == 0
    with open_storage(str(tmp_path)) as (disk, store):
        partition = Partition.open(TP, TOPIC_ID, node_id=1, disk=disk, store=store, config=TINY, settings=SETTINGS, wall_ms=1000)
        Host().lead(partition)
        for number in range(60):
            send(partition, [b"value %d" % number])
        partition.close()
    return tmp_path


def test_a_sound_directory_has_no_findings(data_dir: Path) -> None:
    """After a clean stop, `doctor` finds no problem and counts the partitions, segments and batches."""
    verdict = run_doctor(data_dir)
    assert verdict["findings"] == []
    assert (verdict["node_id"], verdict["cluster_id"], verdict["partitions"]) == (1, "c", 1)
    assert verdict["segments"] == len(segments(data_dir)) > 2
    assert verdict["batches"] == 60


def flip(data_dir: Path) -> None:
    path = segments(data_dir)[1]
    data = bytearray(path.read_bytes())
    data[70] ^= 1
    path.write_bytes(data)


def corrupt_leader_epoch(data_dir: Path) -> None:
    path = segments(data_dir)[1]
    data = bytearray(path.read_bytes())
    data[15] ^= 2  # a leader epoch, which no CRC covers
    path.write_bytes(data)


def cut(data_dir: Path) -> None:
    path = segments(data_dir)[-1]
    path.write_bytes(path.read_bytes()[:-10])


def remove(at: int) -> Callable[[Path], None]:
    return lambda data_dir: segments(data_dir)[at].unlink()


def remove_directory(data_dir: Path) -> None:
    for path in segments(data_dir):
        path.unlink()
    next((data_dir / "logs").iterdir()).rmdir()


def corrupt_index(data_dir: Path) -> None:
    with open_storage(str(data_dir)) as (_, store):
        keys = Keys(TOPIC_ID, 0)
        key, value = next(iter(store.scan(keys.index(0), keys.end_of(b"i"))))
        batch = WriteBatch()
        batch.put(key, _with_first_position(value))
        store.write(batch)


def _with_first_position(value: bytes) -> bytes:
    count = (len(value) - 8) // 16
    at = 8 + 4 * count + 3  # the last byte of the first position
    return value[:at] + bytes([value[at] ^ 1]) + value[at + 1 :]


@pytest.mark.parametrize(
    ("damage", "problem", "advice"),
    [
        (flip, "CRC-32C", "partitions verify"),
        (corrupt_leader_epoch, "epoch", "partitions verify"),
        (cut, "is cut after", "partitions verify"),
        (remove(0), "the first segment begins at offset", "partitions verify"),
        (remove(1), "the next segment begins at offset", "partitions verify"),
        (remove(-1), "and was synced up to 60", "partitions verify"),
        (remove_directory, "is gone", "partitions verify"),
        (corrupt_index, "1 index entries lead to no batch", "rebuild"),
    ],
)
def test_each_problem_is_named_with_what_to_do(data_dir: Path, damage: Callable[[Path], None], problem: str, advice: str) -> None:
    """`doctor` reports corrupt segments, missing files and a wrong index, each with a remedy."""
    damage(data_dir)
    findings = run_doctor(data_dir)["findings"]
    assert problem in findings[0]["problem"], findings
    assert advice in findings[0]["advice"]


def test_the_quick_check_finds_a_segment_of_the_wrong_size(data_dir: Path) -> None:
    """`doctor --quick`, which reads no records, detects a segment file of the wrong size."""
    assert run_doctor(data_dir, "--quick")["findings"] == []
    segments(data_dir)[1].write_bytes(b"")
    assert "has 0 bytes" in run_doctor(data_dir, "--quick")["findings"][0]["problem"]


def test_other_directories_are_left_as_they_are(tmp_path: Path) -> None:
    """`doctor` rejects a directory that is not a data directory, and creates no files in it."""
    result = CliRunner().invoke(node_program, ["doctor", str(tmp_path)])
    assert result.exit_code == 1
    assert "is not the data directory of a node" in result.output
    assert not list(tmp_path.iterdir())
