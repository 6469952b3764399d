"""What the preview of each action depends on. The console and the commands read these pins before and after a confirmation.

Each function raises AdminError.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from quorumlog.wire.ids import TopicPartition

from .client import Admin
from .configs import Resource, values_of
from .errors import if_permitted
from .pins import Pin, topic_pin
from .resets import offsets_of

if TYPE_CHECKING:  # commands that scripts repeat import this module, and must start quickly
    from .schemas.deletion import Deletion
    from .tenants import Tenant
    from .transactions import Transaction

BALANCE_PROGRESS = ("quorumlog.balance.run", "quorumlog.balance.moving")


def of_topic(admin: Admin, name: str) -> Pin:
    return topic_pin(admin.topics.describe(name))


def of_growth(admin: Admin, name: str) -> Pin:
    """Return the pin of the number of a topic's partitions. The balancer may move their replicas meanwhile."""
    topic = admin.topics.describe(name)
    return Pin.of(topic.id, len(topic.partitions), change=f"topic {name!r} has got other partitions")


def of_replicas(admin: Admin, name: str, numbers: Iterable[int] = ()) -> Pin:
    """Return the pin of the replicas of these partitions of a topic, or of all, for a reassignment."""
    topic = admin.topics.describe(name)
    replicas = [topic.partitions[partition.partition].replicas for partition in topic.places(numbers)]
    return Pin.of(topic.id, replicas, change=f"topic {name!r} has got other partitions or replicas")


def of_settings(admin: Admin, resource: Resource) -> Pin:
    """Return the pin of the settings of a resource, because the effect of one can depend on the others.

    The progress of a balance is left out: the controller changes it by itself.
    """
    settings = if_permitted(lambda: values_of(admin.configs.describe(resource))) or {}
    chosen = sorted((name, value) for name, value in settings.items() if name not in BALANCE_PROGRESS)
    topic = admin.topics.find(resource.name) if resource == Resource.topic(resource.name) else None
    return Pin.of(topic and topic.id, chosen, change=f"{resource} has changed")


def of_groups(admin: Admin, names: Iterable[str]) -> Pin:
    """Return the pin of all offsets of groups."""
    offsets = {name: sorted(offsets_of(admin, name).items()) for name in names}
    return Pin.of(offsets, change=f"an offset of group {' or '.join(map(repr, offsets))} has changed")


def of_offsets(admin: Admin, group: str, partitions: Iterable[TopicPartition]) -> Pin:
    """Return the pin of a group's offsets in these partitions. The group may commit others meanwhile."""
    offsets = offsets_of(admin, group)
    return Pin.of([offsets.get(partition) for partition in partitions], change=f"an offset of group {group!r} has changed")


def of_queue(admin: Admin, name: str) -> Pin:
    """Return the pin of the topics that the deletion of a queue would delete."""
    ids = [admin.topics.describe(topic).id for topic in admin.queues.check_delete(name)]
    return Pin.of(ids, change=f"the topics that belong to queue {name!r} alone have changed")


def of_decommission(shrinking_topics: Sequence[str]) -> Pin:
    """Return the pin of the topics that a decommission leaves with fewer replicas. The controller plans all else as it goes."""
    return Pin.of(shrinking_topics, change="the topics for which too few nodes would remain have changed")


def of_tenant(tenant: Tenant) -> Pin:
    return Pin.of(tenant.prefix, sorted(tenant.users), change=f"the tenant {tenant.name!r} has got another prefix or other users")


def of_transaction(transaction: Transaction) -> Pin:
    """Return the pin of one transaction among all that an id has had. It may still add partitions."""
    facts = transaction.producer_id, transaction.producer_epoch, transaction.began_ms, transaction.state
    return Pin.of(*facts, change=f"the transaction of {transaction.transactional_id!r} has changed")


def of_schemas(deletion: Deletion) -> Pin:
    """Return the pin of the versions that a deletion would delete. Its state is the last of them."""
    return Pin(str(max(deletion.ids)), f"{deletion.subject} has changed to version {max(deletion.ids)}")
