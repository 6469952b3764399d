"""Creates, changes, pauses and deletes push subscriptions. Each function raises AdminError."""

import contextlib
import logging
import secrets
import time
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import urlencode

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, InvalidInput, NotFound, if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.queue_creation import check_group_settings, dead_letter_settings
from quorumlog.admin.records.positions import EARLIEST, LATEST, Goal
from quorumlog.admin.resets import offsets_of, plan_reset
from quorumlog.admin.shares import SHARE
from quorumlog.host.waiting import attempts
from quorumlog.metadata.configs.subscription import OLD_SECRETS_MAX, lost_position
from quorumlog.wire.codes import ErrorCode

from .stored import (
    AUTHORIZATION,
    AUTHORIZATION_REQUIRED,
    OLD_SECRET,
    OLD_UNTIL,
    OLDER_SECRETS,
    OUTAGE,
    PAUSED,
    RUNNING,
    SECRET,
    find_subscription,
    read_secrets,
    read_subscription,
    resource_of,
    subscription_names,
)

DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
SECRET_BYTES = 32
LEAVING_S = 70.0  # a gateway that was killed stays a member until its session ends
POLL_S = 0.2
log = logging.getLogger(__name__)
Values = Mapping[str, str | float | None]


@dataclass(frozen=True, slots=True)
class PushEndpoint:
    """The URL to which a subscription posts records, and how it posts them. None leaves a setting as it is, or at its default."""

    url: str | None = None
    filter: Sequence[tuple[str, str]] | None = None
    content_type: str | None = None
    timeout_ms: int | None = None
    concurrency_max: int | None = None
    authorization: str | None = field(default=None, repr=False)  # the value of that header; an empty one removes it

    def settings(self) -> Values:
        """Return the settings of the subscription that this endpoint sets or removes."""
        given = {
            "url": self.url,
            "filter": None if self.filter is None else urlencode(self.filter, safe="*"),
            "content.type": self.content_type,
            "timeout.ms": self.timeout_ms,
            "concurrency.max": self.concurrency_max,
        }
        settings: dict[str, str | int | None] = {name: value for name, value in given.items() if value is not None}
        if self.authorization is not None:
            settings |= {
                AUTHORIZATION: self.authorization or None,
                AUTHORIZATION_REQUIRED: "true" if self.authorization else None,
            }
        return settings


@dataclass(frozen=True, slots=True)
class SubscriptionSpec:
    """The definition of a new subscription. Without `start`, a group that exists continues, and a new one begins at the end."""

    name: str
    topic: str
    endpoint: PushEndpoint
    start: Goal | None = None
    is_ordered: bool = False
    attempts: int = 10
    backoff_ms: int = 5_000
    backoff_max_ms: int = 3_600_000
    dead_letters: str | None = None
    secret: str | None = field(default=None, repr=False)

    def group_settings(self) -> Values:
        """Return the settings for the subscription's share group."""
        return {
            "share.isolation.level": "read_committed",
            "share.renew.acknowledge.enable": "true",
            "share.ordering": "key" if self.is_ordered else "none",
            "share.delivery.count.limit": self.attempts,
            "share.backoff.ms": self.backoff_ms,
            "share.backoff.max.ms": self.backoff_max_ms,
            "errors.deadletterqueue.copy.record.enable": "true",
        }


def create(admin: Admin, spec: SubscriptionSpec) -> str:
    """Create and start a subscription, and return its signing secret.

    The subscription is first stored as paused: that reserves its name, and checks the permissions.
    """
    _check_name_is_free(admin, spec.name)
    topic = admin.topics.describe(spec.topic)
    secret = spec.secret or _new_secret()
    check_group_settings(admin.configs, spec.name, spec.group_settings())
    settings = {"id": secrets.token_hex(16), **_bound_to(topic), **spec.endpoint.settings(), SECRET: secret, "state": PAUSED}
    admin.configs.alter(resource_of(spec.name), settings)
    try:
        _prepare_group(admin, spec, topic)
        resume(admin, spec.name)
    except BaseException:
        with contextlib.suppress(AdminError):
            _clear(admin, resource_of(spec.name))
        raise
    return secret


def alter(admin: Admin, name: str, endpoint: PushEndpoint) -> None:
    """Change the endpoint of a subscription.

    The position, the state and the secret stay. A user that gives the URL becomes the owner.
    """
    subscription = read_subscription(admin, name)
    ended = {OUTAGE: None} if endpoint.url else {}
    admin.configs.alter(resource_of(name), {"topic": subscription.topic, **ended, **endpoint.settings()})


def pause(admin: Admin, name: str) -> None:
    """Pause a subscription. The gateways notice it within seconds, and finish their open requests."""
    read_subscription(admin, name)
    admin.configs.alter(resource_of(name), {"state": PAUSED, OUTAGE: None})


def resume(admin: Admin, name: str, start: Goal | None = None) -> None:
    """Set a subscription running again, also if it is disabled or its topic was recreated.

    A subscription that has lost its position needs `start`. A recreated topic is pushed from its beginning by default.
    """
    subscription = read_subscription(admin, name)
    topic = admin.topics.describe(subscription.topic)
    admin.configs.alter(resource_of(name), {**_bound_to(topic), "state": RUNNING}, validate_only=True)
    if admin.shares.starts([name])[name].keys().isdisjoint(topic.places()):
        if start is None and subscription.topic_id == str(topic.id):
            raise InvalidInput(f"subscription {name!r} cannot continue: {lost_position(name)}")
        offsets = plan_reset(admin, start or EARLIEST, topic.places(), {}, round(time.time() * 1000))
        pause(admin, name)
        _when_gateways_have_left(admin, name, lambda: admin.shares.reset(name, offsets))
    elif start is not None:
        raise InvalidInput(
            f"subscription {name!r} has a position. To move it, pause the subscription, and run "
            f"`quorumlog groups reset {name} --all-topics --to latest`, or give an earlier time"
        )
    admin.configs.alter(resource_of(name), {**_bound_to(topic), "state": RUNNING, "last.failure": None, OUTAGE: None})


def rotate(
    admin: Admin,
    name: str,
    *,
    overlap_ms: int,
    secret: str | None = None,
    validate_only: bool = False,
    warn: Callable[[str], None] = log.warning,
) -> str:
    """Replace the signing secret of a subscription, and return the new secret.

    The present secret keeps signing, too, for `overlap_ms`. With 0, all old secrets stop signing. Otherwise earlier ones keep
    their overlaps. `warn` is called if the cluster cannot store them all.
    """
    topic = read_subscription(admin, name).topic
    secret = secret or _new_secret()
    stored, errors = read_secrets(admin, [name])
    if errors:
        raise errors[name]
    now_s = time.time()
    overlaps = list[tuple[int, str]]()
    if name in stored and overlap_ms:
        if stored[name].current == secret:
            raise InvalidInput(f"subscription {name!r} has this secret already")
        earlier = [(end_ms, old) for end_ms, old in stored[name].overlaps_at(now_s) if old != secret]
        overlaps = [(round(now_s * 1000) + overlap_ms, stored[name].current), *earlier]
    if len(overlaps) > OLD_SECRETS_MAX:
        warn(f"subscription {name!r}: the oldest secret stops signing, because it keeps {OLD_SECRETS_MAX} old secrets")
    until_ms, newest = overlaps[0] if overlaps else (None, None)
    older = " ".join(f"{end_ms}:{old}" for end_ms, old in overlaps[1:OLD_SECRETS_MAX])
    changes = {"topic": topic, SECRET: secret, OLD_SECRET: newest, OLD_UNTIL: until_ms, OLDER_SECRETS: older or None}
    admin.configs.alter(resource_of(name), changes, validate_only=validate_only)
    return secret


def delete(admin: Admin, name: str) -> None:
    """Delete a subscription and its share group, but not its dead-letter topic.

    The subscription is deleted last, so that a deletion that fails can be repeated.
    """
    pause(admin, name)
    with contextlib.suppress(NotFound):
        _when_gateways_have_left(admin, name, lambda: admin.groups.delete(name))
    _clear(admin, Resource.group(name))
    _clear(admin, resource_of(name))


def _when_gateways_have_left(admin: Admin, name: str, change: Callable[[], None]) -> None:
    """Wait until the gateways have left the share group, and then make a change that needs an empty group.

    A user who may no longer describe the topic cannot see the members, so the change is just tried.
    """
    for _ in attempts(LEAVING_S, pause_s=POLL_S):
        group = if_permitted(lambda: admin.groups.find(name))
        try:
            if group is None or not group.members:
                change()
                return
        except AdminError as error:  # a gateway that had not seen the pause may have joined
            if error.code is not ErrorCode.non_empty_group:
                raise
    change()  # if members remain, the cluster's refusal says so


def _check_name_is_free(admin: Admin, name: str) -> None:
    if_permitted(lambda: subscription_names(admin))  # it explains a cluster without subscriptions
    if find_subscription(admin, name) is not None:
        raise InvalidInput(f"subscription {name!r} exists already; for a new secret, run `quorumlog subscriptions rotate {name}`")
    group = admin.groups.find(name)
    if group is not None and (group.type != SHARE or group.members):
        raise InvalidInput(f"the subscription needs the group {name!r}, which is used by others; choose another name")


def _prepare_group(admin: Admin, spec: SubscriptionSpec, topic: Topic) -> None:
    """Set up a new subscription's share group: its dead-letter topic, its settings and its position.

    The position is stored now, so that records which are written before a gateway runs are delivered.
    """
    partitions = topic.places()
    current = offsets_of(admin, spec.name)
    is_continued = spec.start is None and not current.keys().isdisjoint(partitions)
    offsets = {} if is_continued else plan_reset(admin, spec.start or LATEST, partitions, current, round(time.time() * 1000))
    # The dead-letter topic of a tenant's subscription stays in the tenant's prefix.
    tenant = next((tenant for tenant in admin.tenants.visible() if spec.name.startswith(tenant.prefix)), None)
    prefix = tenant.prefix if tenant else ""
    dead_letter_topic = spec.dead_letters or f"{prefix}dlq.{spec.name.removeprefix(prefix)}"
    if spec.dead_letters is None:
        admin.topics.create(dead_letter_topic, partitions=1, configs=dead_letter_settings(tenant), exist_ok=True)
    # A partition that is added later is read from its start.
    settings = {**spec.group_settings(), DEAD_LETTER_TOPIC: dead_letter_topic, "share.auto.offset.reset": "earliest"}
    admin.configs.alter(Resource.group(spec.name), settings)
    if offsets:
        admin.shares.reset(spec.name, offsets)


def _bound_to(topic: Topic) -> Values:
    """Return the settings that bind a subscription to a topic by name and id."""
    return {"topic": topic.name, "topic.id": str(topic.id)}


def _clear(admin: Admin, resource: Resource) -> None:
    """Delete all settings of a resource."""
    admin.configs.alter(resource, dict.fromkeys(admin.configs.describe(resource)))


def _new_secret() -> str:
    return f"whsec_{b64encode(secrets.token_bytes(SECRET_BYTES)).decode()}"
