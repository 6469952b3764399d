"""Tests of `quorumlog log`, which dumps and verifies segment files without a running node."""

import json
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from quorumlog.node.__main__ import main as node_program
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import Host, batch_of

BATCHES = 30  # in several segments


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """The directory of a partition with several segment files."""
    host = Host()
    partition = host.leader()
    for number in range(BATCHES):
        batch = batch_of([b"value %d" % number, b"\x1b[31m\xff"], producer_id=7, base_sequence=2 * number)
        inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000)
    target = tmp_path / "orders-0"
    target.mkdir()
    for name in host.segment_names():
        (target / name).write_bytes(host.disk.read_file(f"{host.directory}/{name}"))
    assert len(host.segment_names()) > 2
    return target


def run(*words: object) -> Result:
    return CliRunner().invoke(node_program, ["log", *map(str, words)])


def test_dump_shows_every_record_of_a_partition(directory: Path) -> None:
    """`log dump --records` prints every record, as one JSON line or YAML document per batch."""
    result = run("dump", directory, "--records", "--output", "json")
    assert result.exit_code == 0, result.output
    batches = [json.loads(line) for line in result.output.splitlines()]
    assert list(yaml.safe_load_all(run("dump", directory, "--records", "--output", "yaml").output)) == batches
    values = [record["value"] for batch in batches for record in batch["records"]]
    assert values == [value for number in range(BATCHES) for value in (f"value {number}", "\\x1b[31m\\xff")]
    assert [batch["first_offset"] for batch in batches] == list(range(0, 2 * BATCHES, 2))
    assert batches[1]["producer"] == {"id": 7, "epoch": 0, "first_sequence": 2}


def test_dump_escapes_control_characters(directory: Path) -> None:
    """`log dump` escapes the control characters in record values, so that they cannot affect the terminal."""
    result = run("dump", directory, "--records")
    assert '"value 3"' in result.output
    assert "\x1b" not in result.output


def test_verify_names_the_file_position_and_offset_of_damage(directory: Path) -> None:
    """`log verify` reports the batch that contains a flipped bit, and still reads the rest of the log."""
    path = min(directory.iterdir())
    data = bytearray(path.read_bytes())
    size = len(batch_of([b"value 0", b"\x1b[31m\xff"], producer_id=7, base_sequence=0))
    data[size + 70] ^= 1
    path.write_bytes(data)
    result = run("verify", directory, "--output", "json")
    assert result.exit_code == 1
    ((found,),) = (json.loads(result.output),)
    assert [(error["file"], error["position"], error["offset"]) for error in found["errors"]] == [(str(path), size, 2)]
    assert found["batches"] == BATCHES - 1


@pytest.mark.parametrize(
    ("offsets", "is_corrupt", "summary"),
    [
        ((0, 1, 2, 3, 4), True, "offsets 0 to 4: 1 place is not valid"),
        ((0, 1, 2, 3, 4100), True, "offsets 0 to 3: 2 places are not valid"),
        ((0, 1, 2, 50, 4100), True, "offsets 0 to 4100: 1 place is not valid"),
        ((0, 1, 2, 3, 4100), False, "offsets 0 to 3: 1 place is not valid"),
        ((0, 1, 2, 50, 4100), False, "offsets 0 to 4100: valid (4"),
    ],
)
def test_verify_doubts_a_lone_jump_at_the_end_of_a_log(
    tmp_path: Path, offsets: tuple[int, ...], is_corrupt: bool, summary: str
) -> None:
    """No CRC covers an offset. A log with several jumps is taken as compacted."""
    batch = batch_of([b"value"])
    data = bytearray(b"".join(offset.to_bytes(8, "big") + batch[8:] for offset in offsets))
    if is_corrupt:
        data[len(batch) + 65] ^= 1
    (tmp_path / f"{0:020}.log").write_bytes(data)
    result = run("verify", tmp_path)
    assert summary in result.output
    assert result.exit_code == int("not valid" in summary)


def test_verify_finds_a_missing_segment(directory: Path) -> None:
    """`log verify` reports the offset gap that a deleted segment leaves between two valid files."""
    first, second, *_ = sorted(directory.iterdir())
    assert run("verify", directory, first).exit_code == 0
    second.unlink()
    result = run("verify", directory)
    assert result.exit_code == 1
    assert "the next segment begins at offset" in result.output


def test_a_path_without_segments_is_an_error_of_one_line(tmp_path: Path) -> None:
    """`log verify` fails with a one-line error for an empty directory or a missing file, and creates nothing."""
    for path in (tmp_path, tmp_path / "00000000000000000000.log"):
        result = run("verify", path)
        assert result.exit_code == 1
        assert result.output.count("\n") == 1
    assert not list(tmp_path.iterdir())
