"""Profiles: named sets of client properties in a file that only its owner can read.

current = "production"

[profiles.production]
"bootstrap.servers" = "logs.example:9094"
"sasl.username" = "alice"
"""

import json
import os
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from quorumlog.admin.errors import InvalidInput, NotFound
from quorumlog.admin.suggest import unknown


@dataclass(slots=True)
class Profiles:
    """What the file contains. `current` applies to commands that name neither addresses nor a profile."""

    path: Path
    current: str = ""
    by_name: dict[str, dict[str, str]] = field(default_factory=dict)

    @classmethod
    def load(cls, path: Path | None = None) -> Self:
        """Empty if there is no file. Raises InvalidInput if it cannot be read."""
        path = path or default_path()
        try:
            content = tomllib.loads(path.read_text(encoding="utf-8"))
            by_name = {name: {key: str(value) for key, value in held.items()} for name, held in content["profiles"].items()}
            return cls(path, str(content.get("current", "")), by_name)
        except FileNotFoundError:
            return cls(path)
        except (OSError, ValueError, KeyError, AttributeError) as error:
            raise InvalidInput(f"cannot read the profiles in {path}: {error}") from error

    def get(self, name: str) -> Mapping[str, str]:
        """Raises NotFound for a profile that does not exist."""
        if name not in self.by_name:
            raise NotFound(unknown("profile", name, self.by_name))
        return self.by_name[name]

    def save(self) -> None:
        """Replace the file. At no time can others read it."""
        self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        draft = self.path.with_name(f".{self.path.name}.{os.getpid()}")
        with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as file:
            file.write(self._text())
        draft.replace(self.path)

    def _text(self) -> str:
        tables = [f"current = {_quoted(self.current)}\n", "[profiles]\n"]
        for name, properties in sorted(self.by_name.items()):
            lines = [f"{_quoted(key)} = {_quoted(value)}\n" for key, value in sorted(properties.items())]
            tables.append(f"[profiles.{_quoted(name)}]\n{''.join(lines)}")
        return "\n".join(tables)


def default_path() -> Path:
    base = os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config"
    return Path(base) / "quorumlog" / "profiles.toml"


def _quoted(text: str) -> str:
    """A JSON string is a TOML basic string, but for one character."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
