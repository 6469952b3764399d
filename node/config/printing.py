"""Writes a node's settings as a TOML file, for `quorumlog node --print-config`."""

import json
from collections.abc import Iterator
from dataclasses import fields

from .described import without_secrets
from .loading import ENVIRONMENT_PREFIX, LoadedConfig

URLS = ("oauth_keys", "otlp_endpoint", "remote_storage_url")  # they may contain a login


def as_toml(loaded: LoadedConfig) -> str:
    """Return a `node.toml` with each setting that some source has given. Comments stand in the place of secrets."""
    return "".join(f"{line}\n" for line in _lines(loaded))


def _lines(loaded: LoadedConfig) -> Iterator[str]:
    for message in loaded.messages:
        yield f"# {json.dumps(message, ensure_ascii=False)[1:-1]}"
    if loaded.from_kafka is not None and loaded.from_kafka.first_users:
        yield "# The users of SCRAM are not settings: the option --add-scram creates them when the disk is formatted."
    for spec in fields(loaded.config):
        if spec.name not in loaded.given:
            continue
        value = getattr(loaded.config, spec.name)
        if spec.repr and not (spec.name in URLS and value != without_secrets(value)):
            yield f"{spec.name} = {json.dumps(value, ensure_ascii=False)}"  # JSON's texts, numbers and booleans are also TOML
        else:
            yield f"# {spec.name} is a secret: add it here, or set {ENVIRONMENT_PREFIX}{spec.name.upper()}"
