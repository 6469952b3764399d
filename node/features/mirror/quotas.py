"""Copies the source's quotas."""

from quorumlog.metadata.access.entries import DEFAULT_ENTITY, QuotaEntity
from quorumlog.metadata.access.quotas import CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS
from quorumlog.metadata.access.requests import AlterQuotas, QuotaChange, QuotaChanges
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey

from .cycle import SyncCycle
from .owned import check_items, reconcile_resources
from .source import check

TYPES = ("user", "client-id", "ip")  # in the order of the fields of an entity
Quota = tuple[QuotaEntity, str, float]


async def copy_quotas(cycle: SyncCycle) -> None:
    """Make this cluster's client quotas equal to the source's, and report those that cannot be copied."""
    response = await cycle.source.send_to_contact(
        OutgoingRequest(ApiKey.DESCRIBE_CLIENT_QUOTAS, {"components": [], "strict": False})
    )
    check(response.error_code, "its quotas")
    theirs: dict[str, Quota] = {}
    for entry in response.entries or ():
        names = {part.entity_type: part.entity_name or DEFAULT_ENTITY for part in entry.entity}
        entity = QuotaEntity(*map(names.get, TYPES))
        for quota in entry.values:
            if names.keys() <= set(TYPES) and quota.key in (*CLIENT_QUOTA_KEYS, *IP_QUOTA_KEYS):
                theirs[_key(entity, quota.key)] = entity, quota.key, quota.value
            else:
                cycle.differences.append(f"quota {quota.key} of {names}: not copied, because this cluster has no such quota")
    quotas = cycle.image.access.quotas
    ours = {_key(entity, key): (entity, key, value) for entity in quotas for key, value in quotas[entity].items()}

    def change(key: str) -> QuotaChanges:
        entity, name, value = theirs.get(key) or ours[key]
        return QuotaChanges(entity, (QuotaChange(name, value if key in theirs else None),))

    async def write(keys: list[str]) -> None:
        check_items(await cycle.request_controller(AlterQuotas(tuple(map(change, keys)))))

    await reconcile_resources(cycle, theirs, ours, write)


def _key(entity: QuotaEntity, key: str) -> str:
    """Return the readable name under which a mirror records one quota, such as `quota request_percentage of user 'ann'`."""
    named = zip(TYPES, (entity.user, entity.client_id, entity.ip), strict=True)
    return f"quota {key} of " + " with ".join(
        f"{kind} {name!a}" if name else f"each {kind}" for kind, name in named if name is not None
    )
