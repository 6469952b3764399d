"""Tests of the offline commands after a power cut that has left some records only in the journal."""

import json
import os
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import WriteBatch
from quorumlog.node.__main__ import main as node_program
from quorumlog.node.data_directory import open_storage
from quorumlog.node.offline.log_files.journaled import ReadOnlyFiles
from quorumlog.node.offline.log_files.stray_records import StrayRecords
from tests.partitions.journal.stage import Storage

from .examining import run_doctor, segments

NOBODY = 65534


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    """A data directory with two logs, of which the first has two of its three records only in the journal."""
    storage = Storage(logs=2)
    storage.commit(b"a", b"b")
    storage.logs[1].log.active.file.sync()
    storage.store.sync()
    storage.cut_power()
    for path in storage.disk.files(""):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(storage.disk.read_file(path))
    with open_storage(str(tmp_path)) as (_, store):
        batch = WriteBatch()
        for key, value in storage.store.scan(b"", b"\xff"):
            batch.put(key, value)
        store.write(batch)
    return tmp_path


def run(*words: object) -> Result:
    return CliRunner().invoke(node_program, list(map(str, words)))


def test_the_doctor_names_the_journal_and_a_rebuild_applies_it(data_dir: Path) -> None:
    before = run_doctor(data_dir)
    [finding] = before["findings"]
    assert before["batches"] == 6
    assert finding["severity"] == "note" and "only in the journal" in finding["problem"]
    assert run("rebuild", "--data-dir", data_dir).exit_code == 0
    verdict = run_doctor(data_dir)
    assert (verdict["findings"], verdict["batches"]) == ([], 6)
    assert run("log", "verify", *data_dir.glob("logs/*")).exit_code == 0


@pytest.mark.parametrize("command", ["dump", "verify"])
def test_files_that_lack_records_are_named_with_what_to_do(data_dir: Path, command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    short, whole = segments(data_dir)
    before = short.read_bytes()
    monkeypatch.chdir(short.parent)
    for path in (short, f"{short.parent}/", short.name, "."):
        result = run("log", command, path)
        assert result.exit_code == 1
        assert f"quorumlog rebuild --data-dir {data_dir}" in result.output
    assert "INCOMPLETE" not in run("log", command, short, "--output", "json").stdout
    assert run("log", command, whole).exit_code == 0
    assert short.read_bytes() == before


def test_the_doctor_finds_damage_in_a_log_whose_end_is_only_in_the_journal(data_dir: Path) -> None:
    with segments(data_dir)[0].open("r+b") as file:
        file.seek(65)
        file.write(b"?")
    assert [finding["severity"] for finding in run_doctor(data_dir)["findings"] if "checksum" in finding["problem"]] == ["error"]


def test_dump_and_salvage_read_the_records_that_are_only_in_the_journal(data_dir: Path) -> None:
    short = segments(data_dir)[0]
    batches = map(json.loads, run("log", "dump", short, "--records", "--output", "json").stdout.splitlines())
    assert [record["value"] for batch in batches for record in batch["records"]] == ["first", "a", "b"]
    salvaged = StrayRecords(short.parent)
    assert ([record.value for records in salvaged.batches() for record in records], salvaged.gaps) == ([b"first", b"a", b"b"], [])


def test_the_files_of_a_running_node_do_not_count_as_incomplete(data_dir: Path) -> None:
    with closing(RealDisk(data_dir)):
        result = run("log", "verify", segments(data_dir)[0], "--output", "json")
    assert (result.exit_code, json.loads(result.stdout)[0]["batches"]) == (0, 3)


def test_a_damaged_or_missing_journal_is_an_error(data_dir: Path) -> None:
    with (data_dir / "journal").open("r+b") as file:
        file.write(b"damage")
    result = run("log", "verify", segments(data_dir)[1], "--output", "json")
    assert result.exit_code == 1
    assert "the block at byte 0 is not valid" in json.loads(result.stdout)[0]["incomplete"]
    assert "the block at byte 0 is not valid" in run_doctor(data_dir)["findings"][0]["problem"]
    assert "the block at byte 0 is not valid" in StrayRecords(segments(data_dir)[1].parent).doubt
    (data_dir / "journal").unlink()
    assert "its file is gone" in run_doctor(data_dir)["findings"][0]["problem"]
    store_files = {path: path.stat().st_mtime_ns for path in (data_dir / "store").iterdir()}
    assert "its file is gone" in StrayRecords(segments(data_dir)[1].parent).doubt
    result = run("log", "verify", segments(data_dir)[1])
    assert (result.exit_code, "its file is gone" in result.stdout) == (1, True)
    assert store_files == {path: path.stat().st_mtime_ns for path in (data_dir / "store").iterdir()}


def test_salvage_completes_a_half_written_batch_from_a_damaged_journal(data_dir: Path) -> None:
    short = segments(data_dir)[0]
    with closing(ReadOnlyFiles().open(str(short))) as whole:
        short.write_bytes(whole.read(0, whole.size() - 10))
    with (data_dir / "journal").open("r+b") as file:
        file.write(b"damage")
    assert [record.value for records in StrayRecords(short.parent).batches() for record in records] == [b"first", b"a", b"b"]


def test_salvage_reads_the_records_behind_a_lost_entry(data_dir: Path) -> None:
    with (data_dir / "journal").open("r+b") as file:
        file.write(b"damage")
    salvaged = StrayRecords(segments(data_dir)[0].parent)
    assert [record.value for records in salvaged.batches() for record in records] == [b"first", b"b"]
    assert list(map(str, salvaged.gaps)) == ["offset 1"]


@pytest.mark.needs("root")
@pytest.mark.parametrize("command", [["doctor"], ["rebuild", "--data-dir"]])
def test_a_command_of_root_leaves_all_files_to_the_user_of_the_node(data_dir: Path, command: list[str]) -> None:
    for path in data_dir.rglob("*"):
        os.chown(path, NOBODY, NOBODY)
    (data_dir / "notes").touch()
    assert run(*command, data_dir).exit_code == 0
    assert (data_dir / "notes").stat().st_uid == 0
    (data_dir / "notes").unlink()
    assert {(path.stat().st_uid, path.stat().st_gid) for path in data_dir.rglob("*")} == {(NOBODY, NOBODY)}
