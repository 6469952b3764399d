"""The plan of the keyed traffic: writes, deletions, transactions and groups on compacted topics, while days pass."""

import random

from .plan import Op, TopicPlan

KEYED, PLAIN = "keyed", "t0"
WRITERS, GROUPS, KEYS = 2, 4, 6
# The actions of its operations. `client` is the number of the transactional producer or of the group.
WRITE, TRANSACT, COMMIT, ABORT = "write", "write in a transaction", "commit", "abort"
COMMIT_OFFSET, TRANSACT_OFFSET, DELETE_GROUP = "commit an offset", "commit an offset in a transaction", "delete a group"
COMPACT, HOURS_PASS = "compact", "hours pass"  # `count` is the number of the request, or of the hours
ACTIONS = (*[WRITE] * 5, *[TRANSACT] * 4, COMMIT, COMMIT, ABORT, COMMIT_OFFSET, COMMIT_OFFSET, TRANSACT_OFFSET, DELETE_GROUP)
HOURS = (25, 25, 72, 8 * 24)  # producers and the tombstones of internal topics last a day, offsets and transactional ids a week
OPERATIONS_PER_S = 25
EXPIRY_RESUMES_S, COMPACTS_S = 1.3, 0.3  # after a jump, the nodes compare their clocks within a second


def draw_keyed_settings(rng: random.Random) -> dict[str, int]:
    """Choose node settings with which compaction and all kinds of expiry take effect within a second."""
    return {
        "log_cleaner_backoff_ms": 100,
        "log_cleaner_dedupe_buffer_size": rng.choice((1024, 1 << 20)),
        "retention_check_interval_ms": 500,
        "offsets_topic_num_partitions": 1,
        "offsets_topic_replication_factor": 3,
        "offsets_retention_minutes": 7 * 24 * 60,
        "offsets_retention_check_interval_ms": 500,
        "transaction_state_log_num_partitions": 1,
        "transaction_state_log_replication_factor": 3,
        "transactional_id_expiration_check_interval_ms": 500,
    }


def draw_keyed_topics(rng: random.Random) -> tuple[TopicPlan, ...]:
    """Return a compacted topic whose tombstones last at most a day, and a topic that keeps everything."""
    configs = {
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": rng.choice(("0", "0.5")),
        "delete.retention.ms": rng.choice(("0", "200", "200", "86400000")),
    }
    return TopicPlan(KEYED, rng.randint(1, 2), 3, configs), TopicPlan(PLAIN, 1, 3, {"retention.ms": "-1"})


def first_operations() -> list[Op]:
    """Return operations that create the internal topics, which needs three running nodes."""
    return [Op(0.0, 0, action, PLAIN) for action in (COMMIT_OFFSET, TRANSACT_OFFSET, COMMIT)]


def draw_traffic(rng: random.Random, topics: tuple[TopicPlan, ...], begin_s: float, end_s: float) -> list[Op]:
    """Return random operations between two times."""
    ops = []
    for at in sorted(round(rng.uniform(begin_s, end_s), 4) for _ in range(int((end_s - begin_s) * OPERATIONS_PER_S))):
        action, topic = rng.choice(ACTIONS), rng.choice((topics[0], topics[0], topics[0], topics[1]))
        client = rng.randrange(GROUPS if action in (COMMIT_OFFSET, DELETE_GROUP) else WRITERS)
        partition, count, payload_bytes = rng.randrange(topic.partitions), rng.randint(1, 3), rng.choice((0, 40, 400))
        ops.append(Op(at, client, action, topic.name, partition, count, payload_bytes, KEYS, value=f"v{at}"))
    return ops


def draw_night(rng: random.Random, at_s: float) -> tuple[list[Op], float]:
    """Return a compaction, a jump of all wall clocks by days, and another compaction. Also return the time of their end."""
    times = [round(at_s + after_s, 4) for after_s in (0.0, COMPACTS_S, COMPACTS_S + EXPIRY_RESUMES_S)]
    ops = [
        Op(times[0], 0, COMPACT, count=int(times[0] * 1000)),
        Op(times[1], 0, HOURS_PASS, count=rng.choice(HOURS)),
        Op(times[2], 0, COMPACT, count=int(times[2] * 1000)),
    ]
    return ops, round(times[2] + COMPACTS_S, 4)
