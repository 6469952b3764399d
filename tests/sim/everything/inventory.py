"""Helpers that create topics, settings and ACLs, and compare them before and after a disaster recovery drill."""

import json
from typing import Any, NamedTuple

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.configs import Resource, values_of
from quorumlog.metadata.growth import GROWTH
from quorumlog.registry.exchange import RegistryRequest
from tests.sim.blocking import blocking
from tests.sim.everything.producers import MOVERS, VALUE_BYTES
from tests.sim.everything.site import Site
from tests.sim.everything.topics import SETTINGS, TENANT, TIERS, VALIDATION
from tests.sim.invariants.sight import Violation
from tests.sim.plan import EverythingPlan

SCHEMA = json.dumps({"schema": json.dumps({"type": "fixed", "name": "Value", "size": VALUE_BYTES})}).encode()
ACL = Acl(ResourceType.TOPIC, PatternType.PREFIXED, "t", "User:bob", "*", Operation.READ, Permission.ALLOW)


class Inventory(NamedTuple):
    """A snapshot of a cluster's settings and group offsets, as an admin client sees them."""

    settings: dict[tuple[str, str], Any]  # by their subject and their name
    positions: dict[tuple[str, str, int], int]  # by group, topic and partition

    def without_records(self, topics: tuple[str, ...]) -> Inventory:
        """Return the inventory without the given topics' group offsets and growth settings, which refer to records."""
        return Inventory(
            {key: value for key, value in self.settings.items() if key[1] != GROWTH or key[0] not in topics},
            {key: value for key, value in self.positions.items() if key[1] not in topics},
        )

    def mirrored(self) -> Inventory:
        return self._replace(settings={key: value for key, value in self.settings.items() if key[1] not in SETTINGS[TIERS]})

    def constant(self) -> Inventory:
        """Return only the part of the inventory that never changes after creation, and so must survive a disaster."""
        return self.without_records(tuple(subject for subject, _ in self.settings))

    def check_arrived(self, found: Inventory) -> None:
        for key, value in self.settings.items():
            if found.settings.get(key) != value:
                raise Violation("settings-arrive", f"{key} was {value}, and is {found.settings.get(key)}")
        for key, offset in self.positions.items():
            if offset > found.positions.get(key, 0):
                raise Violation("positions-arrive", f"{key} was at offset {offset}, and is at {found.positions.get(key)}")


async def create_all(site: Site, plan: EverythingPlan) -> None:
    await blocking(_create, site.admin, plan)
    machine = site.machines[1]
    for topic in (one for one in plan.topics if one.has(VALIDATION)):
        request = RegistryRequest("POST", f"/subjects/{topic.name}-value/versions", body=SCHEMA)
        answer = await site.within(machine.process, machine.node.features.schema_registry.serve(request))
        assert answer.status == 200, answer


def _create(admin: Admin, plan: EverythingPlan) -> None:
    admin.tenants.create(TENANT, users=["ann"], limits={"partitions.max": "20"})
    admin.quotas.alter({"user": "bob"}, {"producer_byte_rate": 1024})
    admin.acls.create([ACL])
    for topic in plan.topics:
        admin.topics.create(topic.name, partitions=1, replication_factor=3, configs=topic.settings)
    admin.configs.alter_all({Resource.group(one.name): one.settings for one in plan.workers})


def take_inventory(admin: Admin, plan: EverythingPlan) -> Inventory:
    wanted = {Resource.topic(one.name): [*one.settings, GROWTH] for one in plan.topics}
    wanted |= {Resource.group(one.name): list(one.settings) for one in plan.workers}
    described = admin.configs.describe_all(wanted, sorted({key for keys in wanted.values() for key in keys}))
    settings: dict[tuple[str, str], Any] = {
        ("cluster", "tenants"): [(one.name, one.prefix, one.users, one.limits) for one in admin.tenants.all()],
        ("cluster", "quotas"): admin.quotas.describe(),
        ("cluster", "ACLs"): admin.acls.describe(),
        **{(one.name, key): values_of(described[one]).get(key) for one, keys in wanted.items() for key in keys},
    }
    groups = admin.groups.commits([MOVERS, *(one.name for one in plan.readers.groups)])
    groups |= admin.shares.starts([one.name for one in plan.workers])
    return Inventory(settings, {(name, *place): one.offset or 0 for name in groups for place, one in groups[name].items()})
