"""The file that describes a capture."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.host.text import TextError, parse_toml, prefix_with_location, read_text

NAME = re.compile(r"[a-z0-9_]{1,40}")  # the characters of a replication slot: two captures never share one
URL_VARIABLE = "QUORUMLOG_CDC_URL"
GIB = 2**30
COUNT_MAX = 100_000  # of librdkafka


@dataclass(frozen=True, slots=True)
class Config:
    """The settings of a capture. Each field is a setting of its TOML file."""

    name: str  # the first part of the topics, and what distinguishes this capture from others
    tables: tuple[str, ...]  # SCHEMA.TABLE, DATABASE.TABLE or DATABASE.COLLECTION; `*` stands for any characters
    database: str = field(default="", repr=False)  # postgresql://, mysql:// or mongodb://; or the variable QUORUMLOG_CDC_URL
    format: str = "json"  # json, json-with-schema or avro
    schema_registry: str = ""  # its URL, for avro
    tombstones: bool = True  # after deletions
    truncates: bool = True  # an event when a table is emptied
    slot_lag_alarm_bytes: int = GIB  # how much of its log the database may keep for the capture before there is an alarm
    partitions: int = 1  # of topics that do not exist
    replicas: int = -1  # of these topics; -1: the cluster's default
    topic_settings: Mapping[str, str] = field(default_factory=dict)  # of these topics
    recopy: bool = True  # copy a table again after a statement that changes its rows without logging them
    append_only_tables: tuple[str, ...] = ()  # PostgreSQL: captured even if UPDATE and DELETE then fail
    incomplete_tables: tuple[str, ...] = ()  # captured even if the log lacks some of their rows, columns or changes
    inexact_tables: tuple[str, ...] = ()  # captured even if Debezium's form of a type changes some of their values


FORMATS = ("json", "json-with-schema", "avro")


def read_config(path: Path) -> Config:
    """Read and validate a capture's TOML file. Raises CaptureError, which names the line."""
    try:
        text = read_text(path)
        return config_of(parse_toml(text, str(path)))
    except TextError as error:
        raise CaptureError(str(error)) from error
    except CaptureError as error:
        raise CaptureError(prefix_with_location(str(error), text, str(path))) from error


def config_of(values: Mapping[str, Any]) -> Config:
    """Validate the parsed settings of a capture, and return them as a `Config`. Raises CaptureError."""
    settings = {setting.name: setting for setting in fields(Config)}
    if unknown := sorted(values.keys() - settings.keys()):
        raise CaptureError(f"there is no setting {unknown[0]!r}; allowed are {', '.join(settings)}")
    if missing := [name for name in ("name", "tables") if name not in values]:
        raise CaptureError(f"{missing[0]} is missing")
    if isinstance(values.get("topic_settings"), dict):
        values = {**values, "topic_settings": dict(_settings(values["topic_settings"]))}
    for name, value in values.items():
        _check_type(name, value)
    lists = {name: tuple(value) for name, value in values.items() if isinstance(value, list)}
    config = Config(**{"database": os.environ.get(URL_VARIABLE, "").strip(), **values, **lists})
    if not NAME.fullmatch(config.name):
        raise CaptureError(f"name is {config.name!r}; allowed are up to 40 lower-case letters, digits and '_'")
    if not config.tables or any("." not in table for table in config.tables):
        raise CaptureError('tables must be a list such as ["public.orders", "billing.*"]')
    for name, count in (("partitions", config.partitions), ("replicas", config.replicas)):
        if count != -1 and not 1 <= count <= COUNT_MAX:
            raise CaptureError(f"{name} is {count}; allowed are 1 to {COUNT_MAX}, and -1 for the cluster's default")
    if config.format not in FORMATS:
        raise CaptureError(f"format is {config.format!r}; allowed are {', '.join(FORMATS)}")
    if bool(config.schema_registry) is not (config.format == "avro"):
        raise CaptureError("format avro needs schema_registry, the URL of the registry; other formats do not use it")
    if not config.database:
        raise CaptureError(f"database is missing: a URL like postgresql://user:password@host/name, here or in {URL_VARIABLE}")
    return config


def _settings(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Flatten topic settings to dotted names and texts. TOML reads `retention.ms = -1` as a nested table with a number."""
    for name, value in table.items():
        if isinstance(value, dict):
            yield from _settings(value, f"{prefix}{name}.")
        else:
            yield prefix + name, str(value).lower() if isinstance(value, int | float) else value


def _check_type(name: str, value: object) -> None:
    match name:
        case "tables" | "append_only_tables" | "incomplete_tables" | "inexact_tables":
            is_right, expected = isinstance(value, list) and all(isinstance(pattern, str) for pattern in value), "a list of texts"
        case "topic_settings":
            is_right, expected = (
                isinstance(value, dict) and all(isinstance(setting_value, str) for setting_value in value.values()),
                "a table of texts",
            )
        case "tombstones" | "truncates" | "recopy":
            is_right, expected = isinstance(value, bool), "true or false"
        case "slot_lag_alarm_bytes" | "partitions" | "replicas":
            is_right, expected = type(value) is int, "a number"
        case _:
            is_right, expected = isinstance(value, str), "a text"
    if not is_right:
        shown = "of another type" if name in ("database", "schema_registry") else repr(value)  # a URL can have a password
        raise CaptureError(f"{name} is {shown}; expected is {expected}")


def selected(patterns: Sequence[str], names: Collection[str], location: str) -> list[str]:
    """Return the table names that match a pattern. Raises CaptureError, naming `location`, if a pattern matches none."""
    for pattern in patterns:
        if not any(matches([pattern], name) for name in names):
            raise CaptureError(f"{location} has no table {pattern}")
    return [name for name in names if matches(patterns, name)]


def matches(patterns: Sequence[str], name: str) -> bool:
    """Return whether the name matches any of the patterns, in which `*` stands for any characters."""
    return any(re.fullmatch(re.escape(pattern).replace(r"\*", ".*"), name) for pattern in patterns)
