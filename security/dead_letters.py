"""Keeps a dead-letter topic from showing records to a user who may not read their topic.

A group can consume any topic later, so a check of the settings is not enough. The user who chooses the dead-letter topic, or
switches on copies, becomes the owner, and the owner's permissions are checked whenever copies are written.
"""

from quorumlog.metadata.configs.share import DEAD_LETTER_OWNER, DEAD_LETTER_TOPIC
from quorumlog.metadata.requests import ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.acls import Operation, ResourceType

from .authorizer import Authorizer
from .client import Client
from .delegated import COPIES_RECORDS, Settings, chooses_dead_letters, settings_after
from .owners import client_of, owner_of


def with_dead_letter_owner(authorizer: Authorizer, client: Client, group: ResourceChanges) -> ResourceChanges:
    """Return the changes of a group's settings, with the owner that the group must have afterwards.

    Only a client with ALTER on the cluster can name or delete the owner. Another client gets a ClusterError if it requests just
    that. Beside other settings its value is ignored, because tools copy or delete all settings of a group together.
    """
    image = authorizer.image()
    old: Settings = image.group_configs.get(group.name, {})
    new = settings_after(old, group)
    keys = {change.key for change in group.changes}
    owner = old.get(DEAD_LETTER_OWNER, "")
    if authorizer.allows(client, Operation.ALTER, ResourceType.CLUSTER):
        if DEAD_LETTER_OWNER in keys:
            return group
    elif chooses_dead_letters(old, new):
        owner = owner_of(client, image)
    elif keys == {DEAD_LETTER_OWNER} and new.get(DEAD_LETTER_OWNER, "") != owner:
        authorizer.require(client, Operation.ALTER, ResourceType.CLUSTER)
    changes = [change for change in group.changes if change.key != DEAD_LETTER_OWNER]
    # An unchanged owner is sent, too: a concurrent request may have removed it together with the topic.
    if owner and (group.replaces or keys & {DEAD_LETTER_TOPIC, COPIES_RECORDS}):
        changes.append(ConfigChange(DEAD_LETTER_OWNER, ConfigOperation.SET, owner))
    return ResourceChanges(group.kind, group.name, tuple(changes), replaces=group.replaces)


def why_copies_are_denied(authorizer: Authorizer, group_id: str, source_topic: str) -> str | None:
    """Return why the group's failed records of `source_topic` must not be copied to its dead-letter topic, or None.

    An owner who may read neither topic learns nothing from the copies, so a tool that only manages settings can be the owner.
    """
    settings: Settings = authorizer.image().group_configs.get(group_id, {})
    if DEAD_LETTER_OWNER not in settings:
        return None
    owner = client_of(settings[DEAD_LETTER_OWNER])
    target = settings[DEAD_LETTER_TOPIC]
    may_read_copies = authorizer.allows(owner, Operation.READ, ResourceType.TOPIC, target)
    if not may_read_copies or authorizer.allows(owner, Operation.READ, ResourceType.TOPIC, source_topic):
        return None
    return (
        f"{owner.principal} has set up the copies and may read them in {target!r}, but lacks READ on topic {source_topic!r}; "
        f"grant that permission, or delete the group's setting {COPIES_RECORDS} or {DEAD_LETTER_OWNER}"
    )
