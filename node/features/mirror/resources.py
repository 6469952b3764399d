"""Copies the resources that consist only of settings: the settings of groups, push subscriptions, and tenants."""

from collections.abc import Mapping, Sequence

from quorumlog.metadata.configs import subscription
from quorumlog.metadata.configs.group import GROUP_SETTINGS
from quorumlog.metadata.configs.mirror import running_subscription_key
from quorumlog.metadata.configs.setting import SettingSource
from quorumlog.metadata.configs.share import DEAD_LETTER_OWNER, DEAD_LETTER_TOPIC
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import (
    AlterConfigs,
    AlterConfigsReply,
    ConfigChange,
    ConfigOperation,
    NoteCopied,
    ResourceChanges,
)
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.wording import join_limited

from .cycle import SyncCycle
from .owned import reconcile_resources, record_ownership, split_keys
from .source import SourceError, check

GROUP = 32  # the resource types in DescribeConfigs
TENANT = 101
SUBSCRIPTION = 102
TITLES = {ResourceKind.GROUP: "settings of group", ResourceKind.TENANT: "tenant", ResourceKind.SUBSCRIPTION: "subscription"}
REFUSALS = (ErrorCode.invalid_config, ErrorCode.policy_violation)
Settings = dict[str, dict[str, str]]  # by the name of the resource


async def copy_tenants(cycle: SyncCycle) -> None:
    """Make this cluster's tenants equal to the source's. Raises SourceError if the mirror's user may not list them."""
    if (theirs := await tenants_at_source(cycle)) is None:
        raise SourceError("the source shows them only to a user with DESCRIBE_CONFIGS on the cluster")
    await _follow(cycle, ResourceKind.TENANT, theirs, cycle.image.access.tenants)


async def tenants_at_source(cycle: SyncCycle) -> Settings | None:
    """Return the settings of the source's tenants by name, or None if the mirror's user may not list them."""
    names = await _listed(cycle, TENANT) if await cycle.is_source_quorumlog() else []
    return None if names is None else await _own_settings(cycle, TENANT, names)


async def copy_group_settings(cycle: SyncCycle) -> None:
    """Copy the settings of the selected groups from the source, and report those that this cluster cannot apply."""
    if not await cycle.source.offers(ApiKey.CONSUMER_GROUP_DESCRIBE, 1):  # groups have settings since Kafka 4.0
        return
    names = await _selected(cycle, GROUP, cycle.image.group_configs)
    theirs = await _own_settings(cycle, GROUP, names)
    if hidden := [name for name in names if name not in theirs]:
        cycle.differences.append(f"settings of the groups {join_limited(hidden)}: the user at the source lacks DESCRIBE_CONFIGS")
    for name, settings in theirs.items():
        for key, value in sorted(settings.items()):
            if key not in GROUP_SETTINGS or (key == DEAD_LETTER_TOPIC and value and value not in cycle.image.topics):
                lacking = "that topic" if key in GROUP_SETTINGS else "that setting"
                cycle.differences.append(f"group {name}: {key}={settings.pop(key)} is not copied: this cluster lacks {lacking}")
        if DEAD_LETTER_TOPIC not in settings:
            settings.pop(DEAD_LETTER_OWNER, None)  # the controller would drop it in each cycle
    await _follow(cycle, ResourceKind.GROUP, theirs, {name: cycle.image.group_configs.get(name, {}) for name in theirs})


async def copy_subscriptions(cycle: SyncCycle) -> None:
    """Copy the source's push subscriptions of the mirrored topics, with their secrets, in the paused state.

    If they were not paused, a gateway of this cluster would post each record a second time.
    """
    if not await cycle.is_source_quorumlog():
        return
    visible = await _own_settings(cycle, SUBSCRIPTION, await _selected(cycle, SUBSCRIPTION, cycle.image.subscription_configs))
    keys = (*subscription.HIDDEN, subscription.URL)  # the Authorization header must belong to the URL
    secrets = await _own_settings(cycle, SUBSCRIPTION, [name for name in visible if visible[name]], keys)
    image = cycle.image
    topics = cycle.topics()
    theirs = Settings()
    ours = Settings()
    for name, settings in visible.items():
        existing = _without_reports(image.subscription_configs.get(name, {}))
        has_lost_topic = cycle.config.standby and existing.get(subscription.TOPIC, "") not in image.topics
        if existing and existing[subscription.TOPIC] not in topics and not has_lost_topic:
            continue
        ours[name], topic = existing, settings.get(subscription.TOPIC, "")
        if topic in topics and settings.get(subscription.TOPIC_ID) == str(image.mirrored[topic].source_id):
            if name not in secrets:
                cycle.differences.append(
                    f"subscription {name}: its secret and its URL need READ and ALTER_CONFIGS on its group at the source"
                )
            overrides = {subscription.TOPIC_ID: str(image.topics[topic].topic_id), subscription.STATE: subscription.PAUSED}
            if existing and settings[subscription.URL] == subscription.with_hidden_path(existing[subscription.URL]):
                overrides[subscription.URL] = existing[subscription.URL]  # the user could see it when it was copied
            theirs[name] = _without_reports(settings) | overrides | secrets.get(name, {})
            if existing.get(subscription.ID) not in (None, settings.get(subscription.ID)):
                del theirs[name]  # the source has created it again, so it is deleted first
    await _follow(cycle, ResourceKind.SUBSCRIPTION, theirs, ours)
    if cycle.config.standby:
        await _note_running(cycle, {name: visible[name] for name in ours})


async def _note_running(cycle: SyncCycle, subscriptions: Settings) -> None:
    """Record which of the source's subscriptions run, so that the standby resumes these when it takes over."""
    states = {running_subscription_key(name): settings.get(subscription.STATE) for name, settings in subscriptions.items()}
    await record_ownership(cycle, [key for key, state in states.items() if state == subscription.RUNNING])
    halted = [key for key, state in states.items() if state != subscription.RUNNING and key in cycle.image.copied]
    for portion in split_keys(halted):
        await cycle.request_controller(NoteCopied(cycle.mirror, removed=tuple(portion)))


def _without_reports(settings: Mapping[str, str]) -> dict[str, str]:
    """Return a subscription's settings without those that only report its status."""
    return {key: value for key, value in settings.items() if key not in subscription.REPORTED}


async def _selected(now: SyncCycle, resource_type: int, local: Mapping[str, object]) -> list[str]:
    """Return the sorted ids of the selected groups that may have settings of this resource type in either cluster.

    A group can have settings before it exists. `local` has the resources of this cluster.
    """
    listed = await _listed(now, resource_type)
    return sorted(filter(now.selects, {*local, *(await now.groups() if listed is None else listed)} - {""}))  # "" has no settings


async def _listed(now: SyncCycle, resource_type: int) -> list[str] | None:
    """Return the names of the source's resources of this type, or None if it does not list them for the mirror's user."""
    if not await now.source.offers(ApiKey.LIST_CONFIG_RESOURCES, 1):
        return None
    response = await now.source.send_to_contact(
        OutgoingRequest(ApiKey.LIST_CONFIG_RESOURCES, {"resource_types": [resource_type]})
    )
    if response.error_code == ErrorCode.cluster_authorization_failed:
        return None
    check(response.error_code, "their list")
    return [resource.resource_name for resource in response.config_resources]


async def _own_settings(now: SyncCycle, resource_type: int, names: Sequence[str], keys: Sequence[str] | None = None) -> Settings:
    """Return the explicit settings of these resources at the source, by name.

    Defaults are left out, and so are the resources of groups that the mirror's user may not describe.
    """
    settings: Settings = {}
    for name, result in (await now.settings(resource_type, names, keys)).items():
        if result.error_code != ErrorCode.group_authorization_failed:
            check(result.error_code, name)
            explicit = (
                config for config in result.configs if resource_type == TENANT or config.config_source == SettingSource.GROUP
            )
            settings[name] = {config.name: config.value for config in explicit if config.value is not None}
    return settings


async def _follow(now: SyncCycle, kind: ResourceKind, theirs: Settings, ours: Mapping[str, Mapping[str, str]]) -> None:
    """Make this cluster's resources of one kind (`ours`) equal to the source's (`theirs`) with AlterConfigs.

    A resource without settings counts as missing. A resource that this cluster refuses is reported as a difference.
    """
    names = {f"{TITLES[kind]} {name}": name for name in (*theirs, *ours)}

    def by_key(resources: Mapping[str, Mapping[str, str]]) -> Settings:
        return {key: dict(resources[name]) for key, name in names.items() if resources.get(name)}

    def replacement(name: str) -> ResourceChanges:
        changes = (ConfigChange(key, ConfigOperation.SET, value) for key, value in sorted(theirs.get(name, {}).items()))
        return ResourceChanges(kind, name, tuple(changes), replaces=True)

    async def alter(keys: list[str], *, validate_only: bool = False) -> list[str]:
        """Replace the settings of these resources with the source's, and return the keys that the controller refuses."""
        reply = await now.request_controller(
            AlterConfigs(tuple(replacement(names[key]) for key in keys), validate_only=validate_only)
        )
        assert isinstance(reply, AlterConfigsReply), reply
        refused = []
        for key, result in zip(keys, reply.resources, strict=True):
            if result.error_code in REFUSALS:
                now.differences.append(f"{key}: not copied, because this cluster refuses it: {result.error_message}")
                refused.append(key)
            elif result.error_code:
                raise ClusterError(result.error_code, f"{key}: {result.error_message}")
        return refused

    async def write(keys: list[str]) -> None:
        if missing := tuple(key for key in await alter(keys) if key not in existing):  # an operator may create them instead
            await now.request_controller(NoteCopied(now.mirror, removed=missing))

    wanted = by_key(theirs)
    existing = by_key(ours)
    for portion in split_keys([key for key in wanted if key not in existing and key not in now.image.copied]):
        for key in await alter(portion, validate_only=True):  # each cycle would claim and release it
            del wanted[key]
    await reconcile_resources(now, wanted, existing, write)
