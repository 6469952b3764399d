"""What a seed decides for the workload: topics, groups, the drill, and the cluster at its end."""

import random
from dataclasses import replace

from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from tests.sim.clients import group_plan, share_plan
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.clients.tiering_plan import draw_tiering_settings
from tests.sim.everything.topics import DEAD_LETTERS, GROUPS, SHARES, Topic, draw_topics
from tests.sim.mirror.drawing import ALONE, CUT_OFF, _by_time, _draw_some
from tests.sim.plan import OLDER_COPY, EverythingPlan, Options, Plan, draw_falls, draw_faults, draw_object_faults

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
    """Consecutive seeds take the drills in turn."""
    topics, drill, lasts_s = draw_topics(rng), DRILLS[plan.seed % len(DRILLS)], plan.heal_at_s
    falls = () if any(one.kind == OLDER_COPY for one in plan.faults) else draw_falls(rng, lasts_s)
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
    """The first operation is the join of a member that stays."""
    if not (names := tuple(one.name for one in topics if one.has(GROUPS))):
        return group_plan.GroupsPlan((), ())
    group = replace(group_plan._draw_group(rng, "readers", names), topics=names, members=2, statics=0)
    return group_plan.GroupsPlan((group,), (group_plan.GroupOp(0.0, 0, 0, "join"), *group_plan._draw_lives(rng, 0, 1, lasts_s)))


def _draw_workers(rng: random.Random, topic: Topic, last: Topic) -> share_plan.ShareGroupPlan:
    """A group belongs to the tenant of its dead-letter topic. The group that reads that topic has none."""
    group = share_plan._draw_group(rng, f"{last.prefix}workers-{topic.number}", (topic.name,))
    settings = group.settings | {"share.isolation.level": "read_committed", "share.record.expiry.ms": "-1"}
    settings[DEAD_LETTER_TOPIC] = last.name
    if topic is last or not last.has(DEAD_LETTERS):
        del settings[DEAD_LETTER_TOPIC]
        settings["share.delivery.count.limit"] = "5"  # lost responses alone must not reach it
    return replace(group, settings=settings, failures=min(group.failures, 0.2))


def _draw_destination(rng: random.Random, plan: Plan, drill: str) -> Plan:
    """One node, which is quick to simulate, or three. Its clocks are right. It has faults while it mirrors the traffic."""
    nodes, lasts_s, faults = rng.choice((1, 1, 3)), plan.heal_at_s, ()
    options = Options(nodes=nodes, voters=nodes, settings=plan.options.settings)
    if drill in (PROMOTION, FAILOVER):
        own = _draw_some(rng, ALONE, lasts_s) if nodes == 1 else draw_faults(rng, options, lasts_s)
        faults = (*(one for one in own if one.kind != "wall clock"), *_draw_some(rng, (CUT_OFF,), lasts_s)[:2])
    return Plan(-1 - plan.seed, options, _by_time(faults), lasts_s, WorkloadPlan((), (), ()))
