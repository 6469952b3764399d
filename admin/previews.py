"""What the preview of each action depends on. The console and the commands read these pins before and after a confirmation.

Each function raises AdminError.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from .client import Admin
from .configs import Resource, values_of
from .errors import if_permitted
from .pins import Pin, topic_pin
from .resets import offsets_of

if TYPE_CHECKING:  # commands that scripts repeat import this module, and must start quickly
    from .schemas.deletion import Deletion
    from .tenants import Tenant
    from .transactions import Transaction


def of_topic(admin: Admin, name: str) -> Pin:
    return topic_pin(admin.topics.describe(name))


def of_partitions(admin: Admin, name: str) -> Pin:
    """Return the pin of a topic's partitions and their replicas, for a growth or a reassignment."""
    topic = admin.topics.describe(name)
    replicas = [partition.replicas for partition in topic.partitions]
    return Pin.of(topic.id, replicas, change=f"topic {name!r} has got other partitions or replicas")


def of_settings(admin: Admin, resource: Resource) -> Pin:
    """Return the pin of all settings of a resource, because the effect of one can depend on the others."""
    settings = if_permitted(lambda: values_of(admin.configs.describe(resource))) or {}
    topic = admin.topics.find(resource.name) if resource == Resource.topic(resource.name) else None
    return Pin.of(topic and topic.id, sorted(settings.items()), change=f"{resource} has changed")


def of_groups(admin: Admin, names: Iterable[str]) -> Pin:
    """Return the pin of the offsets of groups."""
    offsets = {name: sorted(offsets_of(admin, name).items()) for name in names}
    return Pin.of(offsets, change=f"an offset of group {' or '.join(map(repr, offsets))} has changed")


def of_tenant(tenant: Tenant) -> Pin:
    return Pin.of(tenant.prefix, sorted(tenant.users), change=f"the tenant {tenant.name!r} has got another prefix or other users")


def of_transaction(transaction: Transaction) -> Pin:
    """Return the pin of one transaction among all that an id has had. It may still add partitions."""
    facts = transaction.producer_id, transaction.producer_epoch, transaction.began_ms, transaction.state
    return Pin.of(*facts, change=f"the transaction of {transaction.transactional_id!r} has changed")


def of_schemas(deletion: Deletion) -> Pin:
    """Return the pin of the versions that a deletion would delete. Its state is the last of them."""
    return Pin(str(max(deletion.ids)), f"{deletion.subject} has changed to version {max(deletion.ids)}")
