"""Generates and checks the rows that pipelines carry. The content of a row depends only on its number."""

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass

CUSTOMERS = 300
TEXT = re.compile(rb"row-(\d{12})-[0-9a-f]+")


def text_of(number: int) -> str:
    """Return the text of the row with this number: 145 characters that need no escaping in SQL or JSON."""
    return f"row-{number:012d}-{hashlib.blake2b(b'%d' % number).hexdigest()}"


def customer_of(number: int) -> str:
    return f"customer-{number % CUSTOMERS}"


def number_in(value: bytes) -> int | None:
    """Return the number of the row whose text occurs in `value`, or None if it contains no valid row."""
    match = TEXT.search(value)
    return int(match[1]) if match and match[0].decode() == text_of(int(match[1])) else None


@dataclass(frozen=True, slots=True)
class Mistakes:
    """The numbers of lost, duplicated, reordered and unrecognized rows in a topic."""

    lost: int = 0
    twice: int = 0
    out_of_order: int = 0
    unknown: int = 0

    def __bool__(self) -> bool:
        return self != Mistakes()

    def __str__(self) -> str:
        return f"lost {self.lost}, twice {self.twice}, out of order {self.out_of_order}, unknown {self.unknown}"


def mistakes_in(records: Iterable[tuple[int, bytes]], rows: int) -> Mistakes:
    """Count lost, duplicated, reordered and unknown rows in (partition, value) pairs. Order is checked per customer."""
    seen: set[int] = set()
    last: dict[tuple[int, str], int] = {}
    twice = out_of_order = unknown = 0
    for partition, value in records:
        number = number_in(value)
        if number is None or number >= rows:
            unknown += 1
        elif number in seen:
            twice += 1
        else:
            seen.add(number)
            sequence = (partition, customer_of(number))
            out_of_order += number < last.get(sequence, 0)
            last[sequence] = number
    return Mistakes(rows - len(seen), twice, out_of_order, unknown)
