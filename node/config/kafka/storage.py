"""Chooses the data directory: the one that Kafka's settings name, or the volume at the usual path of one of its images."""

import os
from collections.abc import Mapping
from pathlib import Path

from quorumlog.host.files import LOCK_NAME

from ..address import ConfigError
from .given import GivenSettings
from .images import OWN_VOLUME, Machine
from .result import Translation

KAFKA_DEFAULT = "/tmp/kafka-logs"
USUAL_DIRECTORIES = (
    "/var/lib/kafka/data",  # cp-kafka, and the volume of apache/kafka
    "/bitnami/kafka/data",
    "/tmp/kraft-combined-logs",  # apache/kafka without variables
    KAFKA_DEFAULT,
    "/kafka",  # wurstmeister/kafka
)


def translate_storage(given: GivenSettings, machine: Machine, own: Mapping[str, object], result: Translation) -> None:
    """Set the data directory, unless the node's `own` settings have one. Raises ConfigError."""
    named = given.take("log.dirs", "log.dir")
    metadata = given.take("metadata.log.dir")
    if "data_dir" in own:
        result.data_dir = str(own["data_dir"])
        for setting in (named, metadata):
            result.skip(setting, "the node's own setting data_dir wins")
        return
    if named is not None and len(named.as_list()) != 1:
        raise named.refused("a node has one data directory; name one, and join several disks below it, as with LVM")
    if named is None and not machine.is_image:
        raise ConfigError("log.dirs is not set; Kafka's default is in /tmp, where a node does not keep data unless it is told to")
    directory = Path(named.as_list()[0]) if named else usual_directory(machine)
    if metadata is not None and not Path(metadata.value).is_relative_to(directory):
        raise metadata.refused(f"a node keeps its metadata in its data directory, {directory}; remove the setting")
    result.data_dir = str(directory)
    result.set("data_dir", directory, named)
    if machine.is_image and _volume_of(directory, machine) is None:
        result.notes.append(f"the data directory {directory} is in no volume, so its records end with this container")
    elif directory == machine.path(OWN_VOLUME):
        result.notes.append(
            f"the data is in {OWN_VOLUME}, because no volume is at /var/lib/kafka/data or another of Kafka's paths"
        )


def usual_directory(machine: Machine, *, in_tmp: bool = True) -> Path:
    """Return the usual directory that has a node's data, or else the one in a volume, or else the image's own volume.

    With `in_tmp`, Kafka's default takes the place of the own volume if /tmp is a volume, or if this user cannot write there.
    Raises ConfigError if there are several candidates.
    """
    usual = [machine.path(name) for name in USUAL_DIRECTORIES]
    used = [directory for directory in (*usual, machine.path(OWN_VOLUME)) if os.path.exists(directory / LOCK_NAME)]
    candidates = used or [directory for directory in usual if _volume_of(directory, machine) not in (None, machine.path("/tmp"))]
    if len(candidates) > 1:
        raise ConfigError(f"log.dirs is not set, and the data could be in {' or '.join(map(str, candidates))}; name one of them")
    if candidates:
        return candidates[0]
    own_volume = machine.path(OWN_VOLUME)
    is_foreign_user = own_volume.exists() and not os.access(own_volume, os.W_OK)
    return machine.path(KAFKA_DEFAULT) if in_tmp and (is_foreign_user or os.path.ismount(machine.path("/tmp"))) else own_volume


def _volume_of(directory: Path, machine: Machine) -> Path | None:
    """Return the directory, or its nearest parent, that is mounted into the container; None if there is none."""
    outside = {machine.root, *machine.root.parents}
    return next((path for path in (directory, *directory.parents) if path not in outside and os.path.ismount(path)), None)
