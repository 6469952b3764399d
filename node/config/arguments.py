"""Settings on a command line."""

from collections.abc import Sequence

from .address import ConfigError


def parse_settings(settings: Sequence[str]) -> dict[str, str]:
    """The values of `--set NAME=VALUE`. Raises ConfigError."""
    parsed: dict[str, str] = {}
    for setting in settings:
        name, equals, value = setting.partition("=")
        if not equals:
            raise ConfigError(f"--set {setting!r}; expected NAME=VALUE")
        parsed[name.strip().replace("-", "_").replace(".", "_")] = value
    return parsed
