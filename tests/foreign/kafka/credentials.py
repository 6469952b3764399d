"""Converts the users and certificates of a Kafka test, as read by java/Credentials.java, for quorumlog's nodes."""

import base64
import tempfile
from collections.abc import Mapping, Sequence

from quorumlog.metadata.access.entries import ScramCredential, ScramMechanism
from quorumlog.metadata.access.requests import AlterCredentials, CredentialChange
from quorumlog.node.controller.first_users import parse_users


def first_users(scram: Sequence[dict], jaas_options: Mapping[str, str]) -> AlterCredentials:
    """Return a new cluster's initial SCRAM credentials, built from a Kafka test's SCRAM records and JAAS options.

    PLAIN users also get a SCRAM credential, with which a node checks their passwords.
    """
    passwords = {key.removeprefix("user_"): value for key, value in jaas_options.items() if key.startswith("user_")}
    plain = parse_users(f'SCRAM-SHA-256=[name="{name}",password="{password}"]' for name, password in passwords.items())
    return AlterCredentials((*plain.changes, *map(_scram_user, scram)))


def write_files(contents: Mapping[str, str]) -> dict[str, str]:
    """Write each text to a file in the worker's temporary directory, and return the paths under the same keys."""
    paths = {}
    for setting, text in contents.items():
        with tempfile.NamedTemporaryFile("w", suffix=".pem", delete=False) as file:
            file.write(text)
        paths[setting] = file.name
    return paths


def _scram_user(record: dict) -> CredentialChange:
    keys = [base64.b64decode(record[name]) for name in ("salt", "storedKey", "serverKey")]
    return CredentialChange(record["name"], ScramMechanism(record["mechanism"]), ScramCredential(*keys, record["iterations"]))
