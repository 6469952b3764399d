"""Finds the QUORUMLOG_ variables that mean nothing. A node names them, and starts anyway."""

import difflib
import re
from collections.abc import Mapping
from dataclasses import fields

from quorumlog.metadata.configs.broker import BROKER_SETTINGS

from .kafka.table import setting_for
from .loading import ENVIRONMENT_PREFIX
from .node_config import NodeConfig

# Variables that are no settings, without the prefix. They often share an environment with a node.
OF_OTHER_PROGRAMS = frozenset(
    (
        *("ADD_SCRAM", "APPLY", "IN_IMAGE", "LISTEN_HOST", "REPLACED_DISK"),  # `format`, and the image
        "INTERPRETED",  # compiled/
        *("BOOTSTRAP_SERVER", "DEFAULT_SERVERS", "COMMAND_CONFIG", "PROFILE", "LOCAL_DIR"),  # the cluster of a command
        *("SECURITY_PROTOCOL", "SASL_MECHANISM", "USER", "PASSWORD", "CA_FILE", "REGISTRY", "REGISTRY_LOGIN"),  # its login
        *("CAPTURE_CATALOG", "CDC_URL", "OUTBOX_URL", "PROJECTIONS_URL"),  # its database
        *("CONSOLE_PORT", "GATEWAY_PORT", "HOST_ADDRESS", "IMAGE", "S3_KEY_ID", "S3_SECRET"),  # docker-compose.yml
    )
)
# What Kubernetes appends to the name of each Service in the namespace, such as `quorumlog` or `quorumlog-console`.
SERVICE_SUFFIX = r"_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?)?)"
LINK_SUFFIX = rf"_NAME|_ENV_\w+|{SERVICE_SUFFIX}"  # what `docker run --link` appends to the name of the link
SIMILARITY_MIN = 0.75  # of a name that is suggested


def unknown_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Return each QUORUMLOG_ variable that nothing reads, with advice. Values are left out, because they may be secrets."""
    known = {spec.name.upper() for spec in fields(NodeConfig)} | OF_OTHER_PROGRAMS
    used = {ENVIRONMENT_PREFIX + name for name in known}
    used.update(re.findall(r"passwordenv=\W*(\w+)", variables.get("QUORUMLOG_ADD_SCRAM", "")))
    names = sorted(name for name in variables if name.upper().startswith(ENVIRONMENT_PREFIX))
    used.update(_injected({name: variables[name] for name in names}))
    return {name: _advice(name.upper().removeprefix(ENVIRONMENT_PREFIX), known) for name in names if name not in used}


def describe_unknown(variables: Mapping[str, str]) -> list[str]:
    """Return a message for each QUORUMLOG_ variable that nothing reads."""
    return [f"the unknown variable {name!r} is ignored; {advice}" for name, advice in unknown_variables(variables).items()]


def _injected(variables: Mapping[str, str]) -> set[str]:
    """Return the names of the variables that Kubernetes has set for a Service, or Docker for a link to another container."""
    patterns = []
    for name, value in variables.items():
        if name.endswith("_SERVICE_HOST"):
            patterns.append(re.escape(name.removesuffix("_SERVICE_HOST")) + SERVICE_SUFFIX)
        elif name.endswith("_NAME") and value.startswith("/"):
            patterns.append(re.escape(name.removesuffix("_NAME")) + f"({LINK_SUFFIX})")
    return {name for name in variables if any(re.fullmatch(pattern, name) for pattern in patterns)}


def _advice(name: str, known: set[str]) -> str:
    """Return what to use instead of a variable, whose name is given in capitals and without the prefix."""
    kafka_name = name.removeprefix("KAFKA_").removeprefix("CFG_").lower().replace("_", ".")
    if setting := setting_for(kafka_name):
        return f"did you mean {ENVIRONMENT_PREFIX}{setting.upper()}?"
    in_milliseconds = re.sub(r"\.(hours|minutes)$", ".ms", kafka_name)
    if in_milliseconds in BROKER_SETTINGS and not BROKER_SETTINGS[in_milliseconds].read_only:
        return f"use `quorumlog configs alter broker --all-brokers --set {in_milliseconds}=VALUE`"
    if nearest := difflib.get_close_matches(name, sorted(known), n=1, cutoff=SIMILARITY_MIN):
        return f"did you mean {ENVIRONMENT_PREFIX}{nearest[0]}?"
    return "docs/reference/configuration.md lists the settings"
