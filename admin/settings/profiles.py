"""Profiles: named sets of client properties in a file that only its owner can read.

current = "production"

[profiles.production]
"bootstrap.servers" = "logs.example:9094"
"sasl.username" = "alice"
"""

import contextlib
import json
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from quorumlog.admin.errors import AdminError, InvalidInput, NotFound
from quorumlog.admin.suggest import unknown
from quorumlog.admin.text import read_toml
from quorumlog.host.files import replace_file, sync_file


@dataclass(slots=True)
class Profiles:
    """The contents of the profiles file. `current` applies to commands that name neither addresses nor a profile."""

    path: Path
    current: str = ""
    by_name: dict[str, dict[str, str]] = field(default_factory=dict)

    @classmethod
    def load(cls, path: Path | None = None) -> Self:
        """Read the profiles file. The result is empty if there is no file. Raises InvalidInput if it cannot be read."""
        path = path or default_path()
        try:
            path.stat()
        except FileNotFoundError, NotADirectoryError:
            return cls(path)
        except OSError as error:
            raise InvalidInput(f"cannot read {path}: {error.strerror}") from error
        content = read_toml(path)
        current = content.pop("current", "")
        tables = content.pop("profiles", {})
        if content or not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
            raise InvalidInput(f"{path}: expected only `current`, and a table [profiles.NAME] for each profile")
        return cls(path, str(current), {name: dict(_flat(table)) for name, table in tables.items()})

    def get(self, name: str) -> Mapping[str, str]:
        """Return the properties of a profile. Raises NotFound for a profile that does not exist."""
        if name not in self.by_name:
            raise NotFound(unknown("profile", name, self.by_name))
        return self.by_name[name]

    def save(self) -> None:
        """Write the profiles, replacing the file atomically. At no time can other users read it."""
        draft = self.path.with_name(f".{self.path.name}.{os.getpid()}")
        try:
            data = self._text().encode()
            self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                file.write(data)
                file.flush()
                sync_file(file.fileno())
            replace_file(draft, self.path)
        except UnicodeError:
            raise InvalidInput("a name or a value of the profile is not UTF-8") from None
        except OSError as error:
            with contextlib.suppress(OSError):
                draft.unlink()
            raise AdminError(f"cannot write {self.path}: {error.strerror}") from error

    def _text(self) -> str:
        tables = [f"current = {_quoted(self.current)}\n", "[profiles]\n"]
        for name, properties in sorted(self.by_name.items()):
            lines = [f"{_quoted(key)} = {_quoted(value)}\n" for key, value in sorted(properties.items())]
            tables.append(f"[profiles.{_quoted(name)}]\n{''.join(lines)}")
        return "\n".join(tables)


def default_path() -> Path:
    base = os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config"
    return Path(base) / "quorumlog" / "profiles.toml"


def _flat(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the properties in a TOML table as pairs of a dotted name and a text value.

    TOML parses an unquoted name with dots as nested tables. A list becomes its values with commas between them.
    """
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _flat(value, f"{prefix}{key}.")
        else:
            yield prefix + key, ",".join(map(str, value)) if isinstance(value, list) else str(value)


def _quoted(text: str) -> str:
    """Quote text as a TOML basic string. That is a JSON string, except that DEL must be escaped."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
