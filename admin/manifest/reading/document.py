"""Parses YAML into nodes that know their lines. It leaves each scalar as text, because only its key says what type it has.

PyYAML's own loader would read `no` as false and `010` as 8, and would accept a key twice.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import yaml

DEPTH_MAX = 20
NODE_WEIGHT = 64  # a node weighs this much, and one more for each character of its text
WEIGHT_MAX = 32 << 20  # of the document, with each alias replaced by its anchor: half a million nodes
NULLS = ("", "~", "null", "Null", "NULL")
MERGE = "<<"
# Without quotation marks, these would silently become a part of a name: typographic ones, invisible characters, and variables.
LOOKALIKES = {"“”„‘’": 'typographic quotation marks; use "', "\xa0\u202f\u200b\ufeff": "an invisible character"}
SUSPICIOUS = re.compile(rf"[{''.join(LOOKALIKES)}]|\$\{{")


class Mistake(Exception):
    """Something is wrong at a line of the file."""

    def __init__(self, line: int, text: str) -> None:
        super().__init__(text)
        self.line = line


@dataclass(frozen=True, slots=True)
class Node:
    """A value of the document. The line of a mapping's value is that of its key."""

    line: int
    value: str | list[Node] | dict[str, Node] | None


def parse_document(text: str) -> Node:
    """Parse the only document of a YAML text. Raises Mistake."""
    loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # many times as fast, if it is there
    try:
        return _Builder(yaml.parse(text, loader)).document()
    except yaml.MarkedYAMLError as error:
        raise _syntax_mistake(error, text.split("\n")) from None
    except yaml.reader.ReaderError as error:
        character = chr(error.character) if isinstance(error.character, int) else error.character
        line = text.partition(character)[0].count("\n") + 1
        raise Mistake(line, f"YAML does not allow the character {character!r}") from None


def _syntax_mistake(error: yaml.MarkedYAMLError, lines: list[str]) -> Mistake:
    """Describe a syntax error, with advice if its line has a common mistake."""
    number = min(error.problem_mark.line + 1 if error.problem_mark else 1, len(lines))
    line = lines[number - 1]
    text = f"this is not YAML: {error.problem}"
    if error.context_mark and error.context_mark.line + 1 != number:
        text += f", {error.context} that begins in line {error.context_mark.line + 1}"
    if "\t" in line:
        text += "; indent with spaces, not with tabs"
    elif line.startswith("```"):
        text += "; remove the fence of Markdown"
    elif "alias" in (error.context or ""):
        text += '; write a value that begins with * in quotation marks: "*"'
    elif cause := _lookalike_in(line):
        text += f"; the line has {cause}"
    return Mistake(number, text)


def _lookalike_in(text: str) -> str | None:
    """Describe a character of the text that only looks like a quotation mark or a blank, or return None."""
    return next((cause for signs, cause in LOOKALIKES.items() if set(signs) & set(text)), None)


class _Builder:
    """Builds the nodes of one document from the parser's events, within limits of depth and size."""

    def __init__(self, events: Iterator[Any]) -> None:
        self._events = events
        self._anchors: dict[str, tuple[Node, int]] = {}  # with the weight of each
        self._weight = 0

    def document(self) -> Node:
        root = Node(1, None)
        for event in self._events:
            if isinstance(event, yaml.DocumentStartEvent):
                node = self._node(next(self._events), depth=0)
                if root.value is None:
                    root = node
                elif node.value is not None:
                    raise Mistake(_line_of(event), "a second document begins here; the file can have only one")
        return root

    def _node(self, event: Any, depth: int) -> Node:
        """Build the node that begins with this event."""
        line = _line_of(event)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise Mistake(line, f"no anchor &{event.anchor} ends before this line; write text with * in quotation marks")
            node, weight = self._anchors[event.anchor]
            self._add_weight(weight, line)
            return node
        if event.tag is not None:
            raise Mistake(line, f"tags such as {event.tag[:50]!r} are not allowed")
        if depth > DEPTH_MAX:
            raise Mistake(line, f"the values are nested more than {DEPTH_MAX} deep")
        weight_before = self._weight
        self._add_weight(NODE_WEIGHT, line)
        if isinstance(event, yaml.ScalarEvent):
            self._add_weight(len(event.value), line)
            if not event.style and SUSPICIOUS.search(event.value):
                cause = _lookalike_in(event.value) or "a variable, which is not replaced"
                raise Mistake(line, f"{event.value[:100]!r} has {cause}. Replace that, or put the value in quotation marks")
            node = Node(line, None if not event.style and event.value in NULLS else event.value)
        elif isinstance(event, yaml.SequenceStartEvent):
            node = Node(line, [self._node(item, depth + 1) for item in self._until(yaml.SequenceEndEvent)])
        else:
            node = Node(line, self._entries(depth))
        if event.anchor is not None:
            self._anchors[event.anchor] = (node, self._weight - weight_before)
        return node

    def _entries(self, depth: int) -> dict[str, Node]:
        """Build the entries of a mapping. Its own keys override those that `<<` merges into it."""
        entries: dict[str, Node] = {}
        for event in self._until(yaml.MappingEndEvent):
            line = _line_of(event)
            if not isinstance(event, yaml.ScalarEvent):
                raise Mistake(line, "a key must be a name; variables such as {{ NAME }} are not replaced")
            self._node(event, depth + 1)
            if event.value in entries:
                raise Mistake(line, f"the key {event.value[:100]!r} is already in line {entries[event.value].line}")
            entries[event.value] = Node(line, self._node(next(self._events), depth + 1).value)
        if MERGE not in entries:
            return entries
        merged = entries.pop(MERGE)
        for source in merged.value if isinstance(merged.value, list) else [merged]:
            if not isinstance(source.value, dict):
                raise Mistake(merged.line, f"{MERGE} needs a mapping, or a list of mappings")
            entries = source.value | entries
        return entries

    def _until(self, end: type) -> Iterator[Any]:
        """Yield the first event of each item of a collection."""
        for event in self._events:
            if isinstance(event, end):
                return
            yield event

    def _add_weight(self, weight: int, line: int) -> None:
        self._weight += weight
        if self._weight > WEIGHT_MAX:
            limits = f"{WEIGHT_MAX // NODE_WEIGHT:,} keys and values, or {WEIGHT_MAX >> 20} MiB"
            raise Mistake(line, f"the file is too large when its aliases are expanded; allowed are {limits}")


def _line_of(event: Any) -> int:
    return int(event.start_mark.line) + 1
