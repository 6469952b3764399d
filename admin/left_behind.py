"""Names the state of a cluster that a mirror or a file backup does not carry. The features declare which kinds these are."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.errors import if_offered
from quorumlog.admin.subscriptions.stored import visible_subscriptions
from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.core import STORAGE_SETTINGS, USERS
from quorumlog.metadata.features.mirror import MIRROR_STATE
from quorumlog.metadata.features.shares import SUBSCRIPTION_HEADERS, SUBSCRIPTION_SECRETS
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome, StateKind
from quorumlog.metadata.features.tiering import REMOTE_ENABLE, TIERING
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.wire.wording import NAMED_MAX, join_limited

Finder = Callable[[Admin, Collection[str]], Iterable[str]]
"""Returns the names of the things of one kind that a cluster has, as far as they concern these topics."""


@dataclass(frozen=True, slots=True)
class Omission:
    """State of one kind that a mirror or a backup does not copy. `is_loss` is true if records may be missing or wrong."""

    kind: str
    message: str
    is_loss: bool = False


def losses_in(left_out: Mapping[str, Iterable[Omission]]) -> list[str]:
    """Return the messages of the losses among the omissions of several topics."""
    return [omission.message for omissions in left_out.values() for omission in omissions if omission.is_loss]


def left_behind(admin: Admin, method: CopyMethod, topics: Collection[str]) -> Iterator[str]:
    """Yield a sentence for each kind of state that this method does not copy, if the cluster has it and shows it.

    Raises AdminError.
    """
    return (
        omission.message
        for state_kind in state_kinds(method, CopyOutcome.LEFT)
        for omission in find(admin, method, state_kind, topics)
    )


def find(admin: Admin, method: CopyMethod, state_kind: StateKind, topics: Collection[str]) -> list[Omission]:
    """Look for state of one kind in the cluster, and return its omission in a list that is empty if there is none.

    Raises AdminError.
    """
    return omitted(method, state_kind, sorted(if_offered(partial(FINDERS[state_kind], admin, topics)) or ()))


def omitted(method: CopyMethod, state_kind: StateKind, names: Collection[str], most: int = NAMED_MAX) -> list[Omission]:
    """Build the omission of the named things of one kind. Return it in a list, which is empty without names."""
    message = f"{state_kind.name} ({join_limited(list(names), most)}): {state_kind.handling(method).note}"
    return [Omission(state_kind.name, message)] if names else []


def _with_storage_settings(admin: Admin, topics: Collection[str]) -> list[str]:
    """Name the storage settings that are set on these topics themselves."""
    chosen = (name for name in topics if name != SCHEMAS_TOPIC)  # a registry has set those
    described = admin.configs.describe_all([*map(Resource.topic, chosen)], STORAGE_SETTINGS.stored_in).items()
    return [
        f"{setting.name} of {topic.name}"
        for topic, settings in described
        for setting in settings.values()
        if setting.source == "topic"
    ]


def _tiered(admin: Admin, topics: Collection[str]) -> list[str]:
    """Return those of the topics that use tiered storage."""
    described = admin.configs.describe_all([*map(Resource.topic, topics)], [REMOTE_ENABLE]).items()
    return [topic.name for topic, settings in described if any(setting.value == "true" for setting in settings.values())]


def _with_authorization(admin: Admin, topics: Collection[str]) -> list[str]:
    """Return the names of the subscriptions to these topics that need an Authorization header."""
    return [
        subscription.name
        for subscription in visible_subscriptions(admin)
        if subscription.topic in topics and subscription.needs_authorization
    ]


FINDERS: Mapping[StateKind, Finder] = {
    STORAGE_SETTINGS: _with_storage_settings,
    TIERING: _tiered,
    USERS: lambda admin, _: admin.users.all(),
    MIRROR_STATE: lambda admin, _: [resource.name for resource in admin.configs.resources(Kind.MIRROR)],
    SUBSCRIPTION_SECRETS: lambda admin, topics: [
        subscription.name for subscription in visible_subscriptions(admin) if subscription.topic in topics
    ],
    SUBSCRIPTION_HEADERS: _with_authorization,
}
