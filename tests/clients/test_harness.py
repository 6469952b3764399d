"""Tests of the client matrix's harness, without clients: the outcomes of cells, and the generated page."""

import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.clients.__main__ import DOCS, MAIN_SCENARIOS
from tests.clients.driver import NotSupported
from tests.clients.matrix import BEGIN, END, Cell, Matrix, Outcome, write_tables
from tests.clients.run import FaultParticipant, run_cell, run_in_lockstep


def fails() -> None:
    raise AssertionError("two where one was due")


def is_not_supported() -> None:
    raise NotSupported("no such call")


@pytest.mark.parametrize(
    ("action", "outcome", "text"),
    [
        (lambda: None, Outcome.PASSED, ""),
        (is_not_supported, Outcome.NOT_SUPPORTED, "no such call"),
        (fails, Outcome.FAILED, "AssertionError: two where one was due"),
    ],
)
def test_a_cell_shows_whether_its_action_passed_failed_or_is_unsupported(
    action: Callable[[], None], outcome: Outcome, text: str
) -> None:
    cell = run_cell("section", "title", "client", action)
    assert (cell.outcome, cell.text[: len(text)]) == (outcome, text)


def test_a_scenario_that_fails_before_the_kill_does_not_block_the_others() -> None:
    """A scenario that fails before the node is killed still passes every barrier and runs its cleanup."""

    def run() -> Iterator[None]:
        fails()
        yield

    barrier, cleared = threading.Barrier(2), threading.Event()
    other = threading.Thread(target=lambda: [barrier.wait(10) for _ in range(3)])
    other.start()
    with pytest.raises(AssertionError, match="two where one was due"):
        run_in_lockstep(FaultParticipant("client", run, cleared.set), barrier)
    other.join(10)
    assert not other.is_alive()
    assert cleared.is_set()


def test_a_failed_round_is_shown_although_later_ones_passed() -> None:
    cells = [Cell("produce", "acks=all", "java", outcome) for outcome in (Outcome.PASSED, Outcome.FAILED, Outcome.PASSED)]
    assert "| acks=all | **failed** |" in Matrix("quorumlog", {}, cells).markdown(["java"])


def test_write_tables_replaces_only_the_text_between_the_markers(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(f"before\n{BEGIN}old\n{END}after\n")
    cells = [Cell("produce", "acks=all", "java", Outcome.PASSED), Cell("produce", "acks=all", "kafkajs", Outcome.FAILED)]
    matrix = Matrix("quorumlog", {"java": "4.3.1", "kafkajs": "2.2.4"}, cells)
    for _ in range(2):
        write_tables(page, [matrix.markdown(["java", "kafkajs"])])
    table = "|  | java 4.3.1 | kafkajs 2.2.4 |\n| :-- | :-: | :-: |\n| **produce** |  |  |\n| acks=all | passed | **failed** |\n"
    assert page.read_text() == f"before\n{BEGIN}\n{table}\n{END}after\n"
    assert matrix.failed == cells[1:]


def test_the_summary_counts_and_names_what_failed() -> None:
    """The summary counts passed cells and names failed ones, but does not count unsupported ones.

    A section that does not apply to a client stays empty.
    """
    outcomes = {"a": Outcome.PASSED, "b": Outcome.PASSED, "c": Outcome.FAILED, "d": Outcome.NOT_SUPPORTED}
    cells = [Cell("group", title, "java", outcome) for title, outcome in outcomes.items()]
    cells.append(Cell("group", "a", "kafkajs", Outcome.NOT_SUPPORTED))
    table = Matrix("quorumlog", {}, cells).summary(["java", "kafkajs", "kcat"])
    assert table.splitlines()[2] == "| group | 2 passed, **failed**: c | – |  |"


def test_the_main_scenarios_are_rows_of_the_matrix() -> None:
    page = (DOCS / "development" / "clients.md").read_text()
    assert [title for title in MAIN_SCENARIOS if f"| {title} |" not in page] == []
