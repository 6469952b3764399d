"""Tests of the output and exit status of `quorumlog check`, for clean, faulty and malformed histories."""

import json
from pathlib import Path

import pytest

from quorumlog.checker.history import HistoryWriter
from tests.checker.given import given
from tests.cli.conftest import Run

LOST = "1 send ok orders-0:a@0 orders-0:b@1 orders-0:c@2 orders-0:d@3 \n 2 poll ok orders-0:[1b,2c,3d] \n 1 send ok orders-1:e"


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "history.jsonl"


def write(path: Path, text: str) -> None:
    with HistoryWriter(path) as writer:
        for operation in given(text):
            writer.write(operation)


def test_a_clean_history_is_status_0(run: Run, path: Path) -> None:
    """For a clean history, `check` prints one line with the counts of operations and processes, and exits with 0."""
    write(path, "1 send ok x:a@0 \n 2 poll ok x:[0a]")
    result = run("check", path)
    assert (result.exit_code, result.output) == (0, "2 operations of 2 processes: no anomalies\n")


def test_an_anomaly_is_status_1_and_shown_with_a_minimal_excerpt(run: Run, path: Path) -> None:
    """`check` prints an anomaly's kind, partition and operations, with only the relevant records, and exits with 1."""
    write(path, LOST)
    result = run("check", path)
    assert result.exit_code == 1
    assert result.output == (
        "lost-write: 1 (a committed value lies before the last one that was read, and nobody read it)\n"
        "  orders-0: 'a' at offset 0 of operation 0 was read by nobody, though 'd' at offset 3 was read by operation 1\n"
        "    operation 0: process 1, 0.000 s to 0.500 s, send ok: sent 'a' to orders-0 at 0; sent 'd' to orders-0 at 3\n"
        "    operation 1: process 2, 1.000 s to 1.500 s, poll ok: polled of orders-0 'd' at 3\n"
        "\n"
        "note: keys with acknowledged values that nobody polled: 2 (orders-0, orders-1). They are not called unseen, since no"
        " reader started over after the acknowledgment and read to the known end.\n"
        "3 operations of 2 processes: 1 anomaly\n"
    )


def test_json_output_describes_each_anomaly(run: Run, path: Path) -> None:
    """The JSON output has each anomaly's kind, partition and operation indexes, and an excerpt in the history format."""
    write(path, LOST)
    result = run("check", path, "--output", "json")
    assert result.exit_code == 1
    verdict = json.loads(result.output)
    assert (verdict["clean"], verdict["operations"], verdict["allowed"], len(verdict["notes"])) == (False, 3, [], 1)
    (anomaly,) = verdict["anomalies"]
    assert (anomaly["kind"], anomaly["key"], anomaly["operations"]) == ("lost-write", "orders-0", [0, 1])
    assert [line["steps"] for line in anomaly["excerpt"]] == [
        [{"send": "orders-0", "value": "a", "offset": 0}, {"send": "orders-0", "value": "d", "offset": 3}],
        [{"poll": "orders-0", "records": [[3, "d"]]}],
    ]


def test_an_allowed_anomaly_is_printed_with_status_0(run: Run, path: Path) -> None:
    """An anomaly that Kafka's semantics allow, such as G0, is printed as allowed and does not fail the check."""
    write(path, "1 send ok x:a@0 y:b@1 \n 2 send ok x:c@1 y:d@0")
    result = run("check", path)
    assert result.exit_code == 0
    assert "allowed: 1 G0 (operations whose sends lie before each other's, in a circle)\n" in result.output


def test_many_of_a_kind_are_counted(run: Run, path: Path) -> None:
    """`--limit` caps the printed anomalies of each kind, and the output says how many more there are."""
    write(path, "1 send ok x:a@0 x:b@1 x:c@2 x:d@3 \n 2 poll ok x:[3d]")
    result = run("check", path, "--max", 2)
    assert result.output.count("was read by nobody") == 2
    assert "lost-write: 3 (" in result.output
    assert "  and 1 more; --max shows them\n" in result.output


def test_a_file_that_is_no_history_is_status_2(run: Run, path: Path) -> None:
    """A missing or malformed history gives exit status 2; the error names the malformed line and the valid values."""
    path.write_text('{"kind": "write"}\n', encoding="utf-8")
    result = run("check", path)
    assert result.exit_code == 2
    assert result.output == (
        f'Error: {path}, line 1: "kind" is "write"; it must be one of assign, poll, seek, send, subscribe, txn, '
        "deliver, accept, release, reject, dead, drained\n"
    )
    assert run("check", path.with_name("absent.jsonl")).exit_code == 2


@pytest.mark.slow
def test_the_report_option_writes_a_report_file(run: Run, path: Path) -> None:
    """`check --report` writes an HTML report, and refuses a file name that ends in neither .html nor .png."""
    write(path, LOST)
    assert run("check", path, "--report", path.with_suffix(".html")).exit_code == 1
    assert "lost-write" in path.with_suffix(".html").read_text(encoding="utf-8")
    result = run("check", path, "--report", path.with_suffix(".txt"))
    assert result.exit_code == 2
    assert "a report must be an .html or a .png file" in result.output
