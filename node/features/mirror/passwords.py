"""Notices a password that was changed in only one of a standby and its primary.

The clusters salt a password differently, so they cannot compare it. But each change draws a new salt, whose hash serves as the
password's *version*. The standby remembers the pair of versions that it first saw, and expects both to change, or neither. After
the clusters have changed roles, it also uses the pair that its source remembers, to notice changes during its own absence.
"""

from collections import defaultdict
from collections.abc import Mapping
from hashlib import sha256

import msgspec

from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import NoteCopied
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.reports import PASSWORD_VERSIONS, PasswordVersion

from ...leading.reports import ReportRequest
from .cycle import SyncCycle
from .owned import split_keys
from .source import BROKER, SourceError, check

KEY_PREFIX = "password versions "  # in `Image.copied`; the version here, the one at the source and the user follow
CHANGE_REMEDY = "with `quorumlog users create NAME --replace`"


def report_versions(image: Image, request: ReportRequest) -> list[PasswordVersion]:
    """Return the version of each user's password. Raises ClusterError unless the client may list the users."""
    request.authorizer.require(request.client, Operation.DESCRIBE, ResourceType.CLUSTER)
    return list(_versions_in(image).values())


async def compare_passwords(cycle: SyncCycle) -> None:
    """Report each user of both clusters whose password has changed in only one, and remember the versions of the others."""
    if not cycle.image.access.credentials or not await cycle.is_source_quorumlog():
        return
    source_versions = await _read_versions(cycle)
    local_versions = _versions_in(cycle.image)
    keys = set()
    for user in sorted(source_versions.keys() & local_versions.keys()):
        here, there = local_versions[user], source_versions[user]
        paired_here, paired_there = matching_pair(here, there)
        keys.add(f"{KEY_PREFIX}{paired_here} {paired_there} {user}")
        if paired_there != there.version:
            cycle.differences.append(f"user {user!a} has a new password at the source: set it here {CHANGE_REMEDY}")
        elif paired_here != here.version:
            cycle.differences.append(f"user {user!a} has a new password only here: set it at the source {CHANGE_REMEDY}")
    for user in local_versions.keys() - source_versions.keys():  # the source may create it again, with another password
        keys.update(f"{KEY_PREFIX}{own} {other} {user}" for own, other in local_versions[user].pairs)
    stored = {key for key in cycle.image.copied if key.startswith(KEY_PREFIX)}
    for portion in split_keys(sorted(keys ^ stored)):
        # The pairs of an ended mirror must be claimed before they can be removed.
        await cycle.request_controller(NoteCopied(cycle.mirror, added=tuple(portion)))
        if outdated := tuple(key for key in portion if key not in keys):
            await cycle.request_controller(NoteCopied(cycle.mirror, removed=outdated))


def matching_pair(here: PasswordVersion, there: PasswordVersion) -> tuple[str, str]:
    """Return the newest versions of a user's password, here and at the source, that are taken for the same password."""
    current = (here.version, there.version)
    # A pair of the source without the version here may be about a third cluster.
    pairs = [*here.pairs, *((other, own) for own, other in there.pairs if other == here.version)]
    if current in pairs:
        return current
    return next((pair for pair in pairs if here.version in pair or there.version in pair), current)


def _versions_in(image: Image) -> dict[str, PasswordVersion]:
    """Return the version of each user's password in this cluster, with the pairs that the cluster remembers."""
    salts: defaultdict[str, bytes] = defaultdict(bytes)
    for user, mechanism in sorted(image.access.credentials):
        salts[user] += image.access.credentials[user, mechanism].salt
    pairs: defaultdict[str, list[tuple[str, str]]] = defaultdict(list)
    for key in sorted(key for key in image.copied if key.startswith(KEY_PREFIX)):
        own, other, user = key.removeprefix(KEY_PREFIX).split(" ", 2)
        pairs[user].append((own, other))
    return {user: PasswordVersion(user, sha256(salt).hexdigest()[:16], pairs[user]) for user, salt in salts.items()}


async def _read_versions(cycle: SyncCycle) -> Mapping[str, PasswordVersion]:
    """Request the versions of the source's passwords, by user. Raises SourceError."""
    try:
        result = (await cycle.settings(BROKER, [""], [PASSWORD_VERSIONS.name]))[""]
        check(result.error_code, "the versions of its passwords")
        portions = [msgspec.json.decode(entry.value or "", type=list[PasswordVersion]) for entry in result.configs]
    except (LookupError, msgspec.DecodeError) as error:
        raise SourceError(f"the versions of the source's passwords cannot be read: {error}") from error
    return {version.user: version for portion in portions for version in portion}
