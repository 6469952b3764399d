"""Sample requests for each Kafka API: one that a node accepts, and one that is invalid or names nothing.

A test sends them in this order, one version after the other. Each `RuntimeValue` stands for a value from an earlier response.
"""

from enum import Enum, auto
from typing import Any

from quorumlog.wire.ids import NO_TOPIC_ID as NO_ID
from quorumlog.wire.levels import SUPPORTED


class RuntimeValue(Enum):
    """A placeholder in a sample request for a value that is known only at run time, such as a topic id."""

    VERSION = auto()
    """A name that contains the request's API version. A topic with this name exists."""
    NEW = auto()
    """A name that contains the request's API version. No topic has this name yet."""
    TOPIC_ID = auto()
    MEMBER = auto()
    GENERATION = auto()
    PRODUCER = auto()
    EPOCH = auto()


Requests = tuple[dict[str, Any], dict[str, Any]]

TOPIC = {"name": "t", "topic_id": RuntimeValue.TOPIC_ID}
COMMITTED = {"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}
QUOTA_USER = {"entity_type": "user", "entity_name": "alice"}
JOIN = {
    "group_id": RuntimeValue.VERSION,
    "session_timeout_ms": 30_000,
    "rebalance_timeout_ms": 1_000,
    "protocol_type": "consumer",
    "protocols": [{"name": "range", "metadata": b""}],
}
MEMBER = {"group_id": RuntimeValue.VERSION, "member_id": RuntimeValue.MEMBER, "generation_id": RuntimeValue.GENERATION}
STRANGER = {"group_id": RuntimeValue.VERSION, "member_id": "stranger", "generation_id": 1}
PRODUCER = {"transactional_id": "x", "producer_id": RuntimeValue.PRODUCER, "producer_epoch": RuntimeValue.EPOCH}
ZOMBIE = {"transactional_id": "x", "producer_id": 999, "producer_epoch": 0}
SHARER = {"group_id": "workers", "member_id": "worker"}
SHARED = {"topics": [{"topic_id": RuntimeValue.TOPIC_ID, "partitions": [{"partition_index": 0}]}]}

MOVED = {
    "listeners": [{"name": "CONTROLLER", "host": "h", "port": 1}],
    "k_raft_version_feature": {"min_supported_version": 0, "max_supported_version": 1},
}
ACL = {"resource_type": 2, "resource_name": "t", "principal": "User:bob", "host": "*"}
ACL_FILTER = {
    "resource_type_filter": 2,
    "resource_name_filter": "t",
    "pattern_type_filter": 3,
    "operation": 1,
    "permission_type": 1,
}


def _topics(partition: Any = 0, *, topics: str = "topics", name: str = "name", partitions: str = "partitions") -> Requests:
    """Return two request bodies for the partition: one with an existing topic, and one with an unknown topic."""
    return {topics: [{name: "t", partitions: [partition]}]}, {topics: [{name: "nowhere", partitions: [partition]}]}


def _resources(**config: Any) -> Requests:
    named = {"resource_type": 2, "configs": [{"name": "retention.ms", **config}]}
    return {"resources": [{**named, "resource_name": "t"}]}, {"resources": [{**named, "resource_name": "nowhere"}]}


_V3_ADD = {
    "v3_and_below_transactional_id": "x",
    "v3_and_below_producer_id": RuntimeValue.PRODUCER,
    "v3_and_below_producer_epoch": RuntimeValue.EPOCH,
}

REQUESTS: dict[int, Requests] = {
    # topics
    19: (
        {"topics": [{"name": RuntimeValue.NEW, "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1_000},
        {"topics": [{"name": "a/b", "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1_000},
    ),
    3: ({"topics": [{"name": "t"}]}, {"topics": [{"name": "a/b"}]}),
    75: ({"topics": [{"name": "t"}], "response_partition_limit": 9}, {"topics": [{"name": "nowhere"}]}),
    37: (
        {"topics": [{"name": RuntimeValue.VERSION, "count": 2}], "timeout_ms": 1_000},
        {"topics": [{"name": "nowhere", "count": 2}], "timeout_ms": 1_000},
    ),
    20: (
        {"topics": [{"name": RuntimeValue.VERSION}], "topic_names": [RuntimeValue.VERSION], "timeout_ms": 1_000},
        {"topics": [{"name": "nowhere"}], "topic_names": ["nowhere"], "timeout_ms": 1_000},
    ),
    2: _topics({"partition_index": 0, "timestamp": -1, "current_leader_epoch": -1}),
    23: _topics({"partition": 0, "leader_epoch": 0, "current_leader_epoch": -1}, name="topic"),
    21: _topics({"partition_index": 0, "offset": 0}),
    43: _topics(topics="topic_partitions", name="topic"),
    45: _topics({"partition_index": 0, "replicas": [1]}),
    46: _topics(partitions="partition_indexes"),
    61: _topics(partitions="partition_indexes"),
    # settings and directories
    32: tuple({"resources": [{"resource_type": 2, "resource_name": name}]} for name in ("t", "nowhere")),  # type: ignore[dict-item]
    33: _resources(value="1000"),
    44: _resources(value="1000", config_operation=0),
    49: (
        {"entries": [{"entity": [QUOTA_USER], "ops": [{"key": "producer_byte_rate", "value": 1e6}]}]},
        {"entries": [{"entity": [QUOTA_USER], "ops": [{"key": "nonsense", "value": 1}]}]},
    ),
    48: (
        {"components": [{"entity_type": "user", "match_type": 0, "match": "alice"}]},
        {"components": [{"entity_type": "", "match_type": 0, "match": "alice"}]},
    ),
    74: ({"resource_types": [2]}, {"resource_types": [99]}),
    34: (
        {"dirs": [{"path": "d", "topics": [{"name": "t", "partitions": [0]}]}]},
        {"dirs": [{"path": "elsewhere", "topics": [{"name": "t", "partitions": [0]}]}]},
    ),
    35: ({"topics": None}, {"topics": [{"topic": "nowhere", "partitions": [0]}]}),
    # the cluster
    60: ({}, {"endpoint_type": 9}),
    55: (
        {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]},
        {"topics": [{"topic_name": "nowhere", "partitions": [{"partition_index": 0}]}]},
    ),
    57: (
        {"timeout_ms": 1000, "feature_updates": [{"feature": "quorumlog.version", "max_version_level": SUPPORTED.most}]},
        {"timeout_ms": 1000, "feature_updates": [{"feature": "quorumlog.version", "max_version_level": 99}]},
    ),
    64: ({"broker_id": 9}, {"broker_id": 1}),
    80: (
        {"cluster_id": None, "timeout_ms": 1000, "voter_id": 1, "voter_directory_id": NO_ID, "listeners": []},
        {"cluster_id": "other", "timeout_ms": 1000, "voter_id": 1, "voter_directory_id": NO_ID, "listeners": []},
    ),
    81: (
        {"cluster_id": None, "voter_id": 1, "voter_directory_id": NO_ID},
        {"cluster_id": "other", "voter_id": 1, "voter_directory_id": NO_ID},
    ),
    82: (
        {"cluster_id": None, "current_leader_epoch": -1, "voter_id": 1, "voter_directory_id": NO_ID, **MOVED},
        {"cluster_id": "other", "current_leader_epoch": -1, "voter_id": 1, "voter_directory_id": NO_ID, **MOVED},
    ),
    71: ({}, {}),
    72: ({}, {"subscription_id": 9}),
    # access
    30: (
        {"creations": [{**ACL, "resource_pattern_type": 3, "operation": 3, "permission_type": 3}]},
        {"creations": [{**ACL, "resource_pattern_type": 1, "operation": 3, "permission_type": 3}]},
    ),
    29: (ACL_FILTER, {**ACL_FILTER, "operation": 99}),
    31: ({"filters": [ACL_FILTER]}, {"filters": [{**ACL_FILTER, "operation": 99}]}),
    17: ({"mechanism": "PLAIN"}, {"mechanism": "none"}),
    36: ({"auth_bytes": b""}, {"auth_bytes": b""}),
    50: ({"users": None}, {"users": [{"name": "nobody"}]}),
    51: (
        {"upsertions": [{"name": "u", "mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": bytes(32)}]},
        {"deletions": [{"name": "nobody", "mechanism": 1}]},
    ),
    # groups
    10: ({"key": "g", "coordinator_keys": ["g"]}, {"key": "g", "coordinator_keys": ["g"], "key_type": 9}),
    11: (
        {**JOIN, "member_id": ""},
        {**JOIN, "member_id": "stranger"},
    ),
    14: (
        {
            **MEMBER,
            "protocol_type": "consumer",
            "protocol_name": "range",
            "assignments": [{"member_id": RuntimeValue.MEMBER, "assignment": b"a"}],
        },
        STRANGER,
    ),
    12: (MEMBER, STRANGER),
    8: (
        {"group_id": "offsets", "generation_id_or_member_epoch": -1, "topics": [{**TOPIC, "partitions": [COMMITTED]}]},
        {"group_id": "offsets", "generation_id_or_member_epoch": 9, "topics": [{**TOPIC, "partitions": [COMMITTED]}]},
    ),
    9: (
        {
            "group_id": "offsets",
            "topics": [{"name": "t", "partition_indexes": [0]}],
            "groups": [{"group_id": "offsets", "topics": [{**TOPIC, "partition_indexes": [0]}]}],
        },
        {
            "group_id": "offsets",
            "topics": [{"name": "t", "partition_indexes": [0]}],
            "groups": [{"group_id": "consumer", "member_id": "stranger", "member_epoch": 9, "topics": []}],
        },
    ),
    47: (
        {"group_id": "offsets", "topics": [{"name": "t", "partitions": [{"partition_index": 0}]}]},
        {"group_id": "nowhere", "topics": [{"name": "t", "partitions": [{"partition_index": 0}]}]},
    ),
    15: ({"groups": [RuntimeValue.VERSION]}, {"groups": [""]}),
    16: ({}, {"states_filter": ["Odd"]}),
    13: (
        {"group_id": RuntimeValue.VERSION, "member_id": RuntimeValue.MEMBER, "members": [{"member_id": RuntimeValue.MEMBER}]},
        {"group_id": RuntimeValue.VERSION, "member_id": "stranger", "members": [{"member_id": "stranger"}]},
    ),
    42: ({"groups_names": [RuntimeValue.VERSION]}, {"groups_names": ["nowhere"]}),
    68: (
        {
            "group_id": "consumer",
            "member_id": RuntimeValue.VERSION,
            "rebalance_timeout_ms": 1_000,
            "subscribed_topic_names": ["t"],
            "topic_partitions": [],
        },
        {"group_id": "consumer", "member_id": "stranger", "member_epoch": 9},
    ),
    69: ({"group_ids": ["consumer"]}, {"group_ids": ["nowhere"]}),
    88: (
        {
            "group_id": "application",
            "member_id": RuntimeValue.VERSION,
            "rebalance_timeout_ms": 1_000,
            "topology": {"subtopologies": [{"subtopology_id": "0", "source_topics": ["t"]}]},
            **dict.fromkeys(("active_tasks", "standby_tasks", "warmup_tasks"), ()),
        },
        {"group_id": "application", "member_id": "stranger", "member_epoch": 9},
    ),
    89: ({"group_ids": ["application"]}, {"group_ids": ["nowhere"]}),
    # delegation tokens
    38: ({}, {"renewers": [{"principal_type": "Group", "principal_name": "g"}]}),
    39: ({"hmac": b"x"}, {"hmac": b"y"}),
    40: ({"hmac": b"x"}, {"hmac": b"y"}),
    41: ({}, {"owners": []}),
    # transactions
    22: (
        {"transactional_id": "x", "transaction_timeout_ms": 1_000, "producer_id": -1, "producer_epoch": -1},
        {"transactional_id": "", "transaction_timeout_ms": 1_000, "producer_id": -1, "producer_epoch": -1},
    ),
    24: (
        {
            **_V3_ADD,
            "v3_and_below_topics": [{"name": "t", "partitions": [0]}],
            "transactions": [{**PRODUCER, "topics": [{"name": "t", "partitions": [0]}]}],
        },
        {
            **_V3_ADD,
            "v3_and_below_topics": [{"name": "nowhere", "partitions": [0]}],
            "transactions": [{**PRODUCER, "topics": [{"name": "nowhere", "partitions": [0]}]}],
        },
    ),
    25: ({**PRODUCER, "group_id": "g"}, {**ZOMBIE, "group_id": "g"}),
    28: (
        {**PRODUCER, "group_id": "g", "generation_id_or_member_epoch": -1, "topics": [{**TOPIC, "partitions": [COMMITTED]}]},
        {**ZOMBIE, "group_id": "g", "generation_id_or_member_epoch": -1, "topics": [{**TOPIC, "partitions": [COMMITTED]}]},
    ),
    65: ({"transactional_ids": ["x"]}, {"transactional_ids": ["nobody"]}),
    66: ({}, {"state_filters": ["Odd"]}),
    26: ({**PRODUCER, "committed": True}, {**ZOMBIE, "committed": True}),
    27: (
        {
            "markers": [
                {
                    "producer_id": RuntimeValue.PRODUCER,
                    "producer_epoch": RuntimeValue.EPOCH,
                    **_topics(partitions="partition_indexes")[0],
                }
            ]
        },
        {"markers": [{"producer_id": 999, "producer_epoch": 0, **_topics(partitions="partition_indexes")[1]}]},
    ),
    91: (
        {"group_id": "queue", "topics": [{"topic_name": "t", "partitions": [{"partition_index": 0, "start_offset": 0}]}]},
        {"group_id": "queue", "topics": [{"topic_name": "nowhere", "partitions": [{"partition_index": 0, "start_offset": 0}]}]},
    ),
    90: (
        {"groups": [{"group_id": "queue", "topics": [{"topic_name": "t", "partitions": [0]}]}]},
        {"groups": [{"group_id": "", "topics": None}]},
    ),
    92: ({"group_id": "queue", "topics": [{"topic_name": "t"}]}, {"group_id": "nobody", "topics": [{"topic_name": "t"}]}),
    76: ({**SHARER, "member_epoch": 0, "subscribed_topic_names": ["t"]}, {**SHARER, "member_epoch": 99}),
    77: ({"group_ids": ["workers"]}, {"group_ids": ["nobody"]}),
    78: ({**SHARER, **SHARED, "share_session_epoch": 0, "max_records": 1}, {**SHARER, **SHARED, "share_session_epoch": 99}),
    79: ({**SHARER, **SHARED, "share_session_epoch": -1}, {**SHARER, **SHARED, "share_session_epoch": 0}),
    # our own
    17000: ({"action": "take-cut", "argument": b"null"}, {"action": "unheard-of", "argument": b"null"}),
}
