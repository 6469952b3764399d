"""The random plan generator of the `everything` workload: topics, groups, the drill and its destination cluster."""

import random
from dataclasses import replace

from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from tests.sim.clients import group_plan, share_plan
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.clients.tiering_plan import draw_tiering_settings
from tests.sim.everything.topics import DEAD_LETTERS, GROUPS, SHARES, Topic, draw_topics
from tests.sim.mirror.drawing import ALONE, CUT_OFF, _by_time, _random_faults
from tests.sim.plan import OLDER_COPY, EverythingPlan, Options, Plan, draw_faults, draw_object_faults, draw_transaction_crashes

STAY, PROMOTION, MIGRATION, FAILOVER = "none", "promotion", "migration and the way back", "failover and the way back"
RESTORE, FLUSHED_RESTORE = "restore", "restore after a flush"
DRILLS = (STAY, PROMOTION, FAILOVER, RESTORE, MIGRATION, FLUSHED_RESTORE)
LASTS_S = (3.5, 4.5)
SETTINGS = {
    "segment_bytes": 1024,
    "log_cleaner_backoff_ms": 500,
    "remote_check_interval_ms": 250,
    "offsets_topic_num_partitions": 1,
    "transaction_state_log_num_partitions": 1,
    "authorization": "acl",
    "super_users": "User:ANONYMOUS",
}


def draw_everything_settings(rng: random.Random) -> dict[str, int | str]:
    return share_plan.draw_share_settings(rng) | draw_tiering_settings(rng) | SETTINGS


def with_everything(rng: random.Random, plan: Plan) -> Plan:
    """Return the plan extended with random topics, groups, faults and a drill, which rotates with the seed."""
    topics, drill, lasts_s = draw_topics(rng), DRILLS[plan.seed % len(DRILLS)], plan.heal_at_s
    falls = () if any(one.kind == OLDER_COPY for one in plan.faults) else draw_transaction_crashes(rng, lasts_s)
    everything = EverythingPlan(
        topics,
        _draw_readers(rng, topics, lasts_s),
        tuple(_draw_workers(rng, one, topics[-1]) for one in topics if one.has(SHARES)),
        drill,
        _draw_destination(rng, plan, drill),
        lost_at_s=round(rng.uniform(lasts_s / 2, lasts_s), 4),
    )
    return replace(plan, faults=_by_time((*plan.faults, *falls, *draw_object_faults(rng, lasts_s))), everything=everything)


def _draw_readers(rng: random.Random, topics: tuple[Topic, ...], lasts_s: float) -> group_plan.GroupsPlan:
    """Generate a random plan for a two-member consumer group, whose first operation joins a member that never leaves."""
    if not (names := tuple(one.name for one in topics if one.has(GROUPS))):
        return group_plan.GroupsPlan((), ())
    group = replace(group_plan._draw_group(rng, "readers", names), topics=names, members=2, statics=0)
    return group_plan.GroupsPlan((group,), (group_plan.GroupOp(0.0, 0, 0, "join"), *group_plan._draw_lives(rng, 0, 1, lasts_s)))


def _draw_workers(rng: random.Random, topic: Topic, last: Topic) -> share_plan.ShareGroupPlan:
    """Generate a random share group for `topic`, which sends dead-letter records to `last` if that topic allows it.

    The group belongs to the tenant of `last`. The group that reads `last` has no dead-letter topic.
    """
    group = share_plan._draw_group(rng, f"{last.prefix}workers-{topic.number}", (topic.name,))
    settings = group.settings | {"share.isolation.level": "read_committed", "share.record.expiry.ms": "-1"}
    settings[DEAD_LETTER_TOPIC] = last.name
    if topic is last or not last.has(DEAD_LETTERS):
        del settings[DEAD_LETTER_TOPIC]
        settings["share.delivery.count.limit"] = "5"  # lost responses alone must not reach it
    return replace(group, settings=settings, failures=min(group.failures, 0.2))


def _draw_destination(rng: random.Random, plan: Plan, drill: str) -> Plan:
    """Generate the plan of the drill's destination cluster, which has one or three nodes and accurate clocks.

    In a promotion or failover drill, that cluster has faults while it mirrors the traffic.
    """
    nodes, lasts_s, faults = rng.choice((1, 1, 3)), plan.heal_at_s, ()
    options = Options(nodes=nodes, voters=nodes, settings=plan.options.settings)
    if drill in (PROMOTION, FAILOVER):
        own = _random_faults(rng, ALONE, lasts_s) if nodes == 1 else draw_faults(rng, options, lasts_s)
        faults = (*(fault for fault in own if fault.kind != "wall clock"), *_random_faults(rng, (CUT_OFF,), lasts_s)[:2])
    return Plan(-1 - plan.seed, options, _by_time(faults), lasts_s, WorkloadPlan((), (), ()))
