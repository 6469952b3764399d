"""A subscription as the cluster stores it: the settings of a resource that has the name of its share group."""

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, unquote

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, values_of
from quorumlog.admin.errors import AdminError, NotFound, Unsupported, if_permitted, partly
from quorumlog.admin.shares import SHARE
from quorumlog.admin.suggest import unknown
from quorumlog.metadata.configs.subscription import SUBSCRIPTION_SETTINGS
from quorumlog.wire.codes import ErrorCode

RUNNING, PAUSED, DISABLED = "running", "paused", "disabled"
DENIED = "denied"  # it would run, but its owner may not read
SECRET, OLD_SECRET, OLD_UNTIL = "signing.secret", "signing.old.secret", "signing.old.until.ms"
OLDER_SECRETS, AUTHORIZATION, AUTHORIZATION_REQUIRED = "signing.older.secrets", "authorization.header", "authorization.required"
OUTAGE, CONNECTIONS, REQUESTS = "outage", "connections", "requests"
FAILURE_CHARACTERS_MAX = 500


@dataclass(frozen=True, slots=True)
class PushFailure:
    """A failed delivery that a gateway has reported: its Unix time and its reason."""

    at_ms: int
    reason: str


@dataclass(frozen=True, slots=True)
class Outage:
    """A period since `since_ms` in which the receiver has accepted nothing. `of` is CONNECTIONS or REQUESTS."""

    since_ms: int
    of: str


@dataclass(frozen=True, slots=True)
class StoredSubscription:
    """The stored settings of a push subscription, without its secrets.

    `filter` has pairs of a header's name and a value that it may have.
    """

    name: str
    id: str
    topic: str
    topic_id: str
    url: str
    state: str
    filter: tuple[tuple[str, str], ...]
    content_type: str
    timeout_ms: int
    concurrency_max: int
    last_failure: PushFailure | None
    needs_authorization: bool = False
    owner: str | None = None  # as the nodes write it
    outage: Outage | None = None

    @property
    def principal(self) -> str | None:
        """The principal of the subscription's owner, such as User:ann."""
        return self.owner and unquote(self.owner.split()[0])


@dataclass(frozen=True, slots=True)
class Secrets:
    """The signing secrets of a subscription, and its Authorization header.

    After a rotation, `old` also signs until `old_until_ms`. `older` has the expiry times and secrets of earlier rotations.
    """

    current: str = field(repr=False)
    old: str = field(default="", repr=False)
    old_until_ms: int = 0
    older: tuple[tuple[int, str], ...] = field(default=(), repr=False)
    authorization: str = field(default="", repr=False)

    def overlaps_at(self, now_s: float) -> list[tuple[int, str]]:
        """Return the old secrets that still sign, as pairs of the expiry in Unix milliseconds and the secret."""
        return [
            (end_ms, secret)
            for end_ms, secret in ((self.old_until_ms, self.old), *self.older)
            if secret and now_s * 1000 < end_ms
        ]

    def valid_at(self, now_s: float) -> list[str]:
        """Return all secrets that sign at this time, the current one first."""
        return [self.current, *(secret for _, secret in self.overlaps_at(now_s))]


def resource_of(name: str) -> Resource:
    return Resource(Kind.SUBSCRIPTION, name)


def subscription_names(admin: Admin) -> list[str]:
    """Return the names of all subscriptions. Needs DESCRIBE_CONFIGS for the cluster."""
    try:
        return [resource.name for resource in admin.configs.resources(Kind.SUBSCRIPTION)]
    except AdminError as error:
        if isinstance(error, Unsupported) or error.code is ErrorCode.unsupported_version:
            raise Unsupported("this cluster has no push subscriptions: they need quorumlog 0.3") from None
        raise


def visible_subscriptions(admin: Admin) -> list[StoredSubscription]:
    """Return the subscriptions that the user may describe, in the order of their names."""
    subscriptions, errors = read_all_subscriptions(admin)
    if failed := [error for error in errors.values() if not error.is_not_permitted]:
        raise failed[0]
    return list(subscriptions.values())


def read_all_subscriptions(admin: Admin) -> tuple[dict[str, StoredSubscription], dict[str, AdminError]]:
    """Read the subscriptions whose names the user may list. Return them, and the errors of those that cannot be read."""
    names = if_permitted(lambda: subscription_names(admin))
    if names is None:
        names = list(admin.groups.all(of_type=SHARE))
    return read_subscriptions(admin, names)


def read_subscriptions(admin: Admin, names: Iterable[str]) -> tuple[dict[str, StoredSubscription], dict[str, AdminError]]:
    """Read the named subscriptions. Return those that exist, and the errors of those that cannot be read."""
    described, errors = partly(lambda: admin.configs.describe_all(map(resource_of, names)))
    subscriptions = {
        resource.name: _subscription(resource.name, values_of(settings)) for resource, settings in described.items() if settings
    }
    return subscriptions, {resource.name: error for resource, error in errors.items()}


def find_subscription(admin: Admin, name: str) -> StoredSubscription | None:
    subscriptions, errors = read_subscriptions(admin, [name])
    if errors:
        raise errors[name]
    return subscriptions.get(name)


def read_subscription(admin: Admin, name: str) -> StoredSubscription:
    """Read one subscription. Raises NotFound, with a similar name if there is one."""
    subscription = find_subscription(admin, name)
    if subscription is None:
        raise NotFound(unknown("subscription", name, [visible.name for visible in visible_subscriptions(admin)]))
    return subscription


def read_secrets(admin: Admin, names: Iterable[str]) -> tuple[dict[str, Secrets], dict[str, AdminError]]:
    """Read the secrets of the named subscriptions, and return them with the errors of those that cannot be read.

    Needs ALTER_CONFIGS and READ for the groups.
    """
    pairs, errors = read_with_secrets(admin, names)
    return {name: secrets for name, (_, secrets) in pairs.items()}, errors


def read_with_secrets(
    admin: Admin, names: Iterable[str]
) -> tuple[dict[str, tuple[StoredSubscription, Secrets]], dict[str, AdminError]]:
    """Read the named subscriptions together with their secrets, and return them with the errors by name.

    Both come from one response, so the Authorization header belongs to the URL. The permissions are those of `read_secrets`.
    """
    described, errors = partly(lambda: admin.configs.describe_all(map(resource_of, names), SUBSCRIPTION_SETTINGS.keys()))
    values = {resource.name: values_of(settings) for resource, settings in described.items()}
    pairs = {
        name: (_subscription(name, settings), _secrets(settings)) for name, settings in values.items() if settings.get(SECRET)
    }
    return pairs, {resource.name: error for resource, error in errors.items()}


def report_failure(admin: Admin, subscription: StoredSubscription, reason: str, *, disables: bool = False) -> None:
    """Store a gateway's latest delivery failure in the subscription, and optionally disable the subscription.

    Each report is a write to the metadata. It is refused if the id or the URL has changed meanwhile.
    """
    text = reason.encode("unicode_escape").decode()[:FAILURE_CHARACTERS_MAX]
    state = {"state": DISABLED} if disables else {}
    _report(admin, subscription, {"last.failure": f"{round(time.time() * 1000)} {text}", **state})


def report_outage(admin: Admin, subscription: StoredSubscription, outage: Outage | None) -> None:
    """Store an outage of the receiver in the subscription, or end it with None.

    It is refused in the same cases as `report_failure`.
    """
    _report(admin, subscription, {OUTAGE: None if outage is None else f"{outage.since_ms} {outage.of}"})


def _report(admin: Admin, subscription: StoredSubscription, values: Mapping[str, str | None]) -> None:
    """Write a gateway's report to the subscription's settings, with the id and the URL to which it applies."""
    admin.configs.alter(resource_of(subscription.name), {"id": subscription.id, "url": subscription.url, **values})


def _secrets(values: Mapping[str, str]) -> Secrets:
    older = tuple(
        (int(end_ms), secret) for end_ms, secret in (entry.split(":") for entry in values.get(OLDER_SECRETS, "").split())
    )
    return Secrets(values[SECRET], values[OLD_SECRET], int(values[OLD_UNTIL]), older, values.get(AUTHORIZATION, ""))


def _subscription(name: str, values: Mapping[str, str]) -> StoredSubscription:
    at_ms, _, reason = values["last.failure"].partition(" ")
    since_ms, _, of = values.get(OUTAGE, "").partition(" ")
    return StoredSubscription(
        name=name,
        id=values["id"],
        topic=values["topic"],
        topic_id=values["topic.id"],
        url=values["url"],
        state=values["state"],
        filter=tuple(parse_qsl(values["filter"], keep_blank_values=True)),
        content_type=values["content.type"],
        timeout_ms=int(values["timeout.ms"]),
        concurrency_max=int(values["concurrency.max"]),
        last_failure=PushFailure(int(at_ms), reason) if at_ms else None,
        needs_authorization=bool(values.get(AUTHORIZATION_REQUIRED)),
        owner=values.get("owner") or None,
        outage=Outage(int(since_ms), of) if since_ms else None,
    )
