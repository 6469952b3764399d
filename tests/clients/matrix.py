"""Formats the results of the client matrix for the terminal, as JSON, and as tables in the docs."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path

from rich.console import Console
from rich.table import Table


class Outcome(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_SUPPORTED = "not supported"  # by the client
    NOT_RUN = "NOT RUN"


@dataclass(frozen=True, slots=True)
class Cell:
    section: str
    title: str
    client: str
    outcome: Outcome
    text: str = ""
    seconds: float = 0.0


SIGNS = {Outcome.PASSED: "passed", Outcome.FAILED: "**failed**", Outcome.NOT_SUPPORTED: "–", Outcome.NOT_RUN: "NOT RUN"}
COLOURS = {Outcome.PASSED: "green", Outcome.FAILED: "bold red", Outcome.NOT_SUPPORTED: "dim", Outcome.NOT_RUN: "yellow"}
WIDTH = 150  # where there is no terminal
BEGIN, END = "<!-- written by `make clients ARGS=--write`: do not edit -->\n", "<!-- end -->\n"
BEGIN_OLD = '<!-- written by `make clients ARGS="--old --write"`: do not edit -->\n'
BEGIN_SECURED = '<!-- written by `make clients ARGS="--secure --write"`: do not edit -->\n'


@dataclass(slots=True)
class Matrix:
    """The outcome of each scenario for each client on one cluster. `versions` lists the clients in column order."""

    peer: str
    versions: dict[str, str]
    cells: list[Cell]

    @property
    def failed(self) -> list[Cell]:
        return [cell for cell in self.cells if cell.outcome == Outcome.FAILED]

    def rows(self, clients: Sequence[str]) -> list[tuple[str, str, dict[str, Cell]]]:
        cells_by_row: dict[tuple[str, str], dict[str, Cell]] = {}
        for cell in self.cells + self.failed:  # of several rounds, one that failed is shown
            if cell.client in clients:
                cells_by_row.setdefault((cell.section, cell.title), {})[cell.client] = cell
        sections = list(dict.fromkeys(section for section, _ in cells_by_row))
        return [
            (section, title, cells_by_row[section, title])
            for part in sections
            for section, title in cells_by_row
            if section == part
        ]

    def show(self, clients: Sequence[str]) -> None:
        table = Table("", "", *(f"{client}\n{self.versions.get(client, '')}" for client in clients), title=self.peer)
        last = ""
        for section, title, cells in self.rows(clients):
            table.add_row(section if section != last else "", title, *(_coloured(cells.get(client)) for client in clients))
            last = section
        console = Console()
        (console if console.is_terminal else Console(width=WIDTH)).print(table)

    def markdown(self, clients: Sequence[str]) -> str:
        head = ["", *(f"{client} {self.versions.get(client, '')}".strip() for client in clients)]
        lines = [_line(head), _line([":--", *(":-:" for _ in clients)])]
        last = ""
        for section, title, cells in self.rows(clients):
            if section != last:
                lines.append(_line([f"**{section}**", *("" for _ in clients)]))
            lines.append(_line([title, *(SIGNS[cells[client].outcome] if client in cells else "" for client in clients)]))
            last = section
        return "\n".join(lines) + "\n"

    def summary(self, clients: Sequence[str]) -> str:
        """Return a Markdown table with each client's count of passed scenarios per section, naming those failed or not run."""
        head = ["", *(f"{client} {self.versions.get(client, '')}".strip() for client in clients)]
        lines = [_line(head), _line([":--", *(":-:" for _ in clients)])]
        for section in dict.fromkeys(cell.section for cell in self.cells):
            columns = [[cell for cell in self.cells if (cell.section, cell.client) == (section, client)] for client in clients]
            lines.append(_line([section, *map(_counted, columns)]))
        return "\n".join(lines) + "\n"

    def json(self) -> str:
        cells = [asdict(cell) for cell in self.cells]
        return json.dumps({"peer": self.peer, "versions": self.versions, "cells": cells}, indent=1)


def write_tables(page: Path, tables: Sequence[str], begin: str = BEGIN) -> None:
    """Replace the page's text between the `begin` comment and the end comment with the tables."""
    before, _, rest = page.read_text().partition(begin)
    _, end, after = rest.partition(END)
    if not end:
        raise ValueError(f"{page} lacks the line {begin.strip()!r}, or {END.strip()!r} after it")
    page.write_text(before + begin + "".join("\n" + table for table in tables) + "\n" + END + after)


def _counted(cells: Sequence[Cell]) -> str:
    passed = sum(cell.outcome == Outcome.PASSED for cell in cells)
    others = [f"{SIGNS[cell.outcome]}: {cell.title}" for cell in cells if cell.outcome in (Outcome.FAILED, Outcome.NOT_RUN)]
    return ", ".join([*([f"{passed} passed"] if passed else []), *others]) or ("–" if cells else "")


def _coloured(cell: Cell | None) -> str:
    return "" if cell is None else f"[{COLOURS[cell.outcome]}]{cell.outcome.value}[/]"


def _line(words: Iterable[str]) -> str:
    return "| " + " | ".join(words) + " |"
