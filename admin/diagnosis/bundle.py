"""Writes a support bundle: the state and settings of a cluster as a zip archive of JSON files. It contains no secrets."""

import importlib.metadata
import json
import platform
import zipfile
from collections.abc import Callable
from typing import BinaryIO

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError
from quorumlog.admin.json_values import plain
from quorumlog.admin.settings.servers import Servers

from .disks import read_usage
from .groups import summaries
from .health import check_health
from .state import read_state

PACKAGES = ("quorumlog", "confluent-kafka")
TOPICS_MAX = 500  # the settings of at most this many topics are included


def write_bundle(servers: Servers, target: BinaryIO) -> list[str]:
    """Write the support bundle to `target`, and return the names of the parts that could not be read.

    The file of such a part contains the error.
    """
    missing = []
    with (
        Admin(servers) as admin,
        Admin(servers, needs_quorum=False) as lenient,
        zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive,
    ):
        parts: dict[str, Callable[[], object]] = {
            "versions": lambda: (
                {package: importlib.metadata.version(package) for package in PACKAGES} | {"python": platform.python_version()}
            ),
            "health": lambda: check_health(lenient),
            "status": lambda: read_state(lenient).summary,
            "quorum": lambda: admin.quorum.response().as_dict(),
            "disks": lambda: read_usage(admin),
            "groups": lambda: summaries(admin),
            "broker_settings": lambda: _broker_settings(admin),
            "topic_settings": lambda: _topic_settings(admin),
        }
        for name, read in parts.items():
            try:
                content = plain(read())
            except AdminError as error:
                content = {"not_available": str(error)}
                missing.append(name)
            archive.writestr(f"{name}.json", json.dumps(content, indent=2, ensure_ascii=False))
    return missing


def _broker_settings(admin: Admin) -> object:
    """Return the settings of each broker that differ from the defaults. Brokers do not send sensitive values."""
    described = admin.configs.describe_all(map(Resource.broker, admin.metadata(()).brokers))
    return {
        node.name: [setting.row() for setting in settings.values() if setting.source != "default"]
        for node, settings in described.items()
    }


def _topic_settings(admin: Admin) -> object:
    described = admin.configs.describe_all(map(Resource.topic, list(admin.topics.all())[:TOPICS_MAX]))
    return {
        topic.name: {setting.name: setting.shown for setting in settings.values() if setting.source == "topic"}
        for topic, settings in described.items()
    }
