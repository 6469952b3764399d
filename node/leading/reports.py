"""Serves reports (`wire/reports.py`): JSON values that a client requests as names of settings in DescribeConfigs.

A value has at most 32,767 bytes, so a larger report takes several entries of the response:

    a list       several entries with the same name, each with some of the items
    an object    NAME has a shortened object, for clients that read no more. NAME.part.0, NAME.part.1, ... have the pieces of the
                 whole text
"""

import json
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import asdict, is_dataclass
from typing import Any, NamedTuple

from quorumlog.metadata.configs.setting import (
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    describe_resource_setting,
)
from quorumlog.metadata.records import ResourceKind
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.wire.cursor import TEXT_BYTES_MAX
from quorumlog.wire.reports import ReportName

Object = dict[str, Any]


class ReportRequest(NamedTuple):
    """A client's request for one report about one resource.

    The client is permitted to describe the settings of the resource. A report may require further permissions.
    """

    client: Client
    authorizer: Authorizer
    resource: str  # the name of the topic, group, broker or other resource
    argument: str = ""  # the argument that follows the report's name in the request


class Reporter:
    """The definition of how a node serves one report: the report, its kind of resource, and the function that reads it."""

    def __init__[T](
        self,
        report: ReportName[T],
        kind: ResourceKind,
        read: Callable[[ReportRequest], T | Awaitable[T | None] | None],
        shortened: Callable[[Object], Object] = lambda _: {},
    ) -> None:
        """Bind a report to the function `read`, which produces its value.

        `read` returns None if there is nothing to report, and may raise ClusterError. `shortened` is applied repeatedly until an
        object fits into one value.
        """
        self.report: ReportName[Any] = report
        self.read: Callable[[ReportRequest], Any] = read
        self.kind = kind
        self.shortened = shortened


async def read_reports(
    reporters: Iterable[Reporter], kind: ResourceKind, names: Sequence[str], question: ReportRequest
) -> list[ConfigDescription]:
    """Read the reports that `names` requests, and return them as the entries of a DescribeConfigs response.

    Names that are not reports are ignored, and each report is read at most once. Raises ClusterError.
    """
    entries = []
    for reporter in reporters if names else ():
        if reporter.kind is kind and (match := _match_report(reporter.report, names)) is not None:
            state = reporter.read(question._replace(argument=match[1] or "" if match.lastindex else ""))
            entries += _entries(match[0], await state if isinstance(state, Awaitable) else state, reporter.shortened)
    return entries


def split_by_json_size(items: Iterable[Object], bytes_max: int) -> Iterator[list[Object]]:
    """Split the items into lists whose JSON has at most `bytes_max` bytes each.

    Yields at least one list, which may be empty. An item that exceeds the limit by itself gets a list of its own.
    """
    portion = list[Object]()
    size = 0
    for item in items:
        item_size = len(json.dumps(item)) + len(", ")  # JSON is written in ASCII
        if portion and size + item_size > bytes_max:
            yield portion
            portion = []
            size = 0
        portion.append(item)
        size += item_size
    yield portion


def _match_report(report: ReportName[Any], names: Sequence[str]) -> re.Match[str] | None:
    """Return the regex match of the first name that requests this report, with its argument as a group, or None."""
    pattern = re.compile(re.escape(report.name) + report.argument, re.DOTALL)
    return next(filter(None, map(pattern.fullmatch, names)), None)


def _entries(name: str, state: Any, shortened: Callable[[Object], Object]) -> list[ConfigDescription]:
    """Encode the value of a report as JSON in one entry of DescribeConfigs, or in several if it is too large."""
    if state is None:
        return []
    if isinstance(state, list):
        return [_entry(name, json.dumps(portion)) for portion in split_by_json_size(map(_fields, state), TEXT_BYTES_MAX)]
    whole_text = short_text = json.dumps(state := _fields(state))
    while len(short_text) > TEXT_BYTES_MAX:
        short_text = json.dumps(state := shortened(state))
    starts = range(0, len(whole_text), TEXT_BYTES_MAX) if short_text != whole_text else ()
    pieces = (_entry(f"{name}.part.{number}", whole_text[start : start + TEXT_BYTES_MAX]) for number, start in enumerate(starts))
    return [_entry(name, short_text), *pieces]


def _fields(state: Any) -> Object:
    """Convert a dataclass instance or a mapping to a dictionary."""
    return asdict(state) if is_dataclass(state) and not isinstance(state, type) else dict(state)


def _entry(name: str, value: str) -> ConfigDescription:
    """Describe a report's text as a read-only setting."""
    documentation = "A state of this node. It is returned only if it is requested by name."
    return describe_resource_setting(
        SettingDefinition(name, SettingType.STRING, value, documentation, read_only=True), {}, SettingSource.DEFAULT
    )
