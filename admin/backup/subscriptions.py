"""Backup and restore of push subscriptions.

Secrets are left out, and subscriptions are restored paused, so no receiver is called.
"""

from collections.abc import Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, if_offered, if_permitted
from quorumlog.admin.subscriptions.control import PushEndpoint
from quorumlog.admin.subscriptions.stored import (
    AUTHORIZATION_REQUIRED,
    StoredSubscription,
    find_subscription,
    resource_of,
    subscription_names,
    visible_subscriptions,
)
from quorumlog.metadata.configs.subscription import HIDDEN_PATH, ID, OWNER, PAUSED, STATE, TOPIC, TOPIC_ID, URL

Subscriptions = dict[str, dict[str, str]]  # their settings, by name


def read_subscriptions(admin: Admin) -> Subscriptions:
    """Return the settings of each push subscription that the user may see, without secrets."""
    return {subscription.name: _settings(subscription) for subscription in if_offered(lambda: visible_subscriptions(admin)) or ()}


def with_hidden_urls(subscriptions: Subscriptions) -> list[str]:
    """Return the names of the subscriptions whose whole URL the user may not see."""
    return [name for name, settings in subscriptions.items() if settings[URL].endswith(HIDDEN_PATH)]


def _settings(subscription: StoredSubscription) -> dict[str, str]:
    endpoint = PushEndpoint(
        subscription.url, subscription.filter, subscription.content_type, subscription.timeout_ms, subscription.concurrency_max
    )
    settings = {
        ID: subscription.id,
        TOPIC: subscription.topic,
        TOPIC_ID: subscription.topic_id,
        OWNER: subscription.owner,
        **endpoint.settings(),
    }
    settings[AUTHORIZATION_REQUIRED] = "true" if subscription.needs_authorization else None
    return {key: str(text) for key, text in settings.items() if text is not None}


def plan_subscriptions(admin: Admin, stored: Subscriptions, topics: Mapping[str, str]) -> tuple[Subscriptions, list[str]]:
    """Return the subscriptions of the restored topics that the cluster would accept, and a note for each that it would not.

    `topics` maps the old name of each restored topic to its new name.
    """
    planned = {}
    notes = []
    for name, settings in stored.items():
        if settings[TOPIC] in topics:
            wanted = settings | {TOPIC: topics[settings[TOPIC]], STATE: PAUSED}
            reason = _obstacle(admin, name, wanted)
            if reason and wanted.pop(OWNER, None) and not _obstacle(admin, name, wanted):
                notes.append(f"not restored: the owner of subscription {name!r}: {reason}")
                reason = None
            if reason:
                notes.append(f"not restored: subscription {name!r}: {reason}")
            else:
                planned[name] = wanted
    return planned, notes


def _obstacle(admin: Admin, name: str, settings: Mapping[str, str]) -> str | None:
    """Return why a subscription cannot be created with these settings, or None if it can."""
    try:
        if_permitted(lambda: subscription_names(admin))  # it explains a cluster without subscriptions
        existing = find_subscription(admin, name)
        if existing is not None:
            if existing.topic != settings[TOPIC]:
                return f"it exists, and keeps its topic {existing.topic!r}"
            return "it exists, and pushes the restored topic after `quorumlog subscriptions resume NAME`"
        admin.configs.alter(resource_of(name), settings, validate_only=True)
    except AdminError as error:
        if error.is_retriable:
            raise
        return str(error)
    return None


def restore_subscriptions(admin: Admin, planned: Subscriptions) -> None:
    """Create the planned subscriptions, each with the id of its restored topic. Raises AdminError."""
    for name, settings in planned.items():
        admin.configs.alter(resource_of(name), settings | {TOPIC_ID: str(admin.topics.describe(settings[TOPIC]).id)})
