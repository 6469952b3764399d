"""Compares the output of a stream engine with a batch computation over the same order lines.

Output records carry the line number, so that a lost or duplicated line can be identified.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tests.streams.lines import Line, Work

SHOWN = 5


@dataclass(frozen=True, slots=True)
class OutputRecord:
    """A record that an engine wrote."""

    partition: int
    offset: int
    key: str
    value: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Total:
    lines: int
    quantity: int


def totals_of(lines: Iterable[Line]) -> dict[str, Total]:
    """Return the expected line count and total quantity of each product."""
    totals: dict[str, Total] = {}
    for line in lines:
        before = totals.get(line.product, Total(0, 0))
        totals[line.product] = Total(before.lines + 1, before.quantity + line.quantity)
    return totals


def check_totals(lines: Sequence[Line], told: Iterable[OutputRecord]) -> list[str]:
    """Return the errors in an engine's running totals, which must add each order line exactly once."""
    ordered = _in_order(told)
    wrong = _each_once(lines, ordered) + _in_one_partition(ordered)
    totals: dict[str, Total] = {}
    for record in ordered:
        before = totals.get(record.key, Total(0, 0))
        line = lines[number] if (number := record.value["number"]) < len(lines) else None
        if line is None or line.product != record.key:
            wrong.append(f"{_place(record)} counts line {number} for product {record.key}, which is not its own")
            continue
        due = Total(before.lines + 1, before.quantity + line.quantity)
        total = Total(record.value["lines"], record.value["quantity"])
        if total != due:
            wrong.append(f"{_place(record)} says {total} of product {record.key} after line {number}; due was {due}")
        totals[record.key] = total
    return _few(wrong) + check_final_totals(lines, totals)


def check_final_totals(lines: Sequence[Line], last: Mapping[str, Total]) -> list[str]:
    """Return error messages for the products whose final total in `last` differs from the total of `lines`."""
    expected = totals_of(lines)
    differing = sorted(product for product in expected.keys() | last.keys() if expected.get(product) != last.get(product))
    return _few(
        [f"product {product} ends at {last.get(product)}; the batch says {expected.get(product)}" for product in differing]
    )


def latest(told: Iterable[OutputRecord]) -> dict[str, Total]:
    """Return the last total of each product in an engine's output."""
    return {record.key: Total(record.value["lines"], record.value["quantity"]) for record in _in_order(told)}


def check_joined(work: Work, told: Iterable[OutputRecord]) -> list[str]:
    """Return the errors in a join's output, which must have each line once, in order, with its customer's country."""
    lines, countries, ordered = work.lines, work.countries, _in_order(told)
    wrong = _each_once(lines, ordered) + _in_one_partition(ordered)
    last: dict[str, int] = {}
    for record in ordered:
        number, country = record.value["number"], record.value["country"]
        if number < len(lines) and (lines[number].customer, countries[lines[number].customer]) != (record.key, country):
            wrong.append(f"{_place(record)} joins line {number} of customer {lines[number].customer} to {record.key}, {country}")
        if number < last.get(record.key, -1):
            wrong.append(f"{_place(record)} has line {number} of customer {record.key} after its line {last[record.key]}")
        last[record.key] = number
    return _few(wrong)


def _each_once(lines: Sequence[Line], told: Iterable[OutputRecord]) -> list[str]:
    wrong: list[str] = []
    places: dict[int, OutputRecord] = {}
    for record in told:
        number = record.value["number"]
        if number in places:
            wrong.append(f"TWICE: line {number} is at {_place(places[number])} and again at {_place(record)}")
        elif number >= len(lines):
            wrong.append(f"{_place(record)} tells of line {number}, and there are only {len(lines)}")
        places.setdefault(number, record)
    lost = [line.number for line in lines if line.number not in places]
    return wrong + ([f"LOST: {len(lost)} of {len(lines)} lines, the first are {lost[:SHOWN]}"] if lost else [])


def _in_one_partition(told: Iterable[OutputRecord]) -> list[str]:
    """Return an error for each key in several partitions, as when two tasks count the same product."""
    places: dict[str, set[int]] = {}
    for record in told:
        places.setdefault(record.key, set()).add(record.partition)
    return [
        f"key {key} is in partitions {sorted(partitions)}" for key, partitions in sorted(places.items()) if len(partitions) > 1
    ]


def _in_order(told: Iterable[OutputRecord]) -> list[OutputRecord]:
    return sorted(told, key=lambda record: (record.partition, record.offset))


def _place(record: OutputRecord) -> str:
    return f"partition {record.partition} offset {record.offset}"


def _few(wrong: list[str]) -> list[str]:
    return wrong if len(wrong) <= SHOWN else [*wrong[:SHOWN], f"and {len(wrong) - SHOWN} more of the kind"]
