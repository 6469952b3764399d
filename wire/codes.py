"""Kafka's API keys, their versions, and its error codes. Generated from kio by `make proto`. Do not edit."""

from enum import IntEnum
from typing import TYPE_CHECKING


class ApiKey(IntEnum):
    PRODUCE = 0
    FETCH = 1
    LIST_OFFSETS = 2
    METADATA = 3
    OFFSET_COMMIT = 8
    OFFSET_FETCH = 9
    FIND_COORDINATOR = 10
    JOIN_GROUP = 11
    HEARTBEAT = 12
    LEAVE_GROUP = 13
    SYNC_GROUP = 14
    DESCRIBE_GROUPS = 15
    LIST_GROUPS = 16
    SASL_HANDSHAKE = 17
    API_VERSIONS = 18
    CREATE_TOPICS = 19
    DELETE_TOPICS = 20
    DELETE_RECORDS = 21
    INIT_PRODUCER_ID = 22
    OFFSET_FOR_LEADER_EPOCH = 23
    ADD_PARTITIONS_TO_TXN = 24
    ADD_OFFSETS_TO_TXN = 25
    END_TXN = 26
    WRITE_TXN_MARKERS = 27
    TXN_OFFSET_COMMIT = 28
    DESCRIBE_ACLS = 29
    CREATE_ACLS = 30
    DELETE_ACLS = 31
    DESCRIBE_CONFIGS = 32
    ALTER_CONFIGS = 33
    ALTER_REPLICA_LOG_DIRS = 34
    DESCRIBE_LOG_DIRS = 35
    SASL_AUTHENTICATE = 36
    CREATE_PARTITIONS = 37
    CREATE_DELEGATION_TOKEN = 38
    RENEW_DELEGATION_TOKEN = 39
    EXPIRE_DELEGATION_TOKEN = 40
    DESCRIBE_DELEGATION_TOKEN = 41
    DELETE_GROUPS = 42
    ELECT_LEADERS = 43
    INCREMENTAL_ALTER_CONFIGS = 44
    ALTER_PARTITION_REASSIGNMENTS = 45
    LIST_PARTITION_REASSIGNMENTS = 46
    OFFSET_DELETE = 47
    DESCRIBE_CLIENT_QUOTAS = 48
    ALTER_CLIENT_QUOTAS = 49
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50
    ALTER_USER_SCRAM_CREDENTIALS = 51
    VOTE = 52
    BEGIN_QUORUM_EPOCH = 53
    END_QUORUM_EPOCH = 54
    DESCRIBE_QUORUM = 55
    ALTER_PARTITION = 56
    UPDATE_FEATURES = 57
    ENVELOPE = 58
    FETCH_SNAPSHOT = 59
    DESCRIBE_CLUSTER = 60
    DESCRIBE_PRODUCERS = 61
    BROKER_REGISTRATION = 62
    BROKER_HEARTBEAT = 63
    UNREGISTER_BROKER = 64
    DESCRIBE_TRANSACTIONS = 65
    LIST_TRANSACTIONS = 66
    ALLOCATE_PRODUCER_IDS = 67
    CONSUMER_GROUP_HEARTBEAT = 68
    CONSUMER_GROUP_DESCRIBE = 69
    CONTROLLER_REGISTRATION = 70
    GET_TELEMETRY_SUBSCRIPTIONS = 71
    PUSH_TELEMETRY = 72
    ASSIGN_REPLICAS_TO_DIRS = 73
    LIST_CONFIG_RESOURCES = 74
    DESCRIBE_TOPIC_PARTITIONS = 75
    SHARE_GROUP_HEARTBEAT = 76
    SHARE_GROUP_DESCRIBE = 77
    SHARE_FETCH = 78
    SHARE_ACKNOWLEDGE = 79
    ADD_RAFT_VOTER = 80
    REMOVE_RAFT_VOTER = 81
    UPDATE_RAFT_VOTER = 82
    INITIALIZE_SHARE_GROUP_STATE = 83
    READ_SHARE_GROUP_STATE = 84
    WRITE_SHARE_GROUP_STATE = 85
    DELETE_SHARE_GROUP_STATE = 86
    READ_SHARE_GROUP_STATE_SUMMARY = 87
    STREAMS_GROUP_HEARTBEAT = 88
    STREAMS_GROUP_DESCRIBE = 89
    DESCRIBE_SHARE_GROUP_OFFSETS = 90
    ALTER_SHARE_GROUP_OFFSETS = 91
    DELETE_SHARE_GROUP_OFFSETS = 92
    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE = 93
    UNREGISTER_CONTROLLER = 94
    PERFORM_ACTION = 17000


VERSIONS = {
    ApiKey.PRODUCE: range(3, 14),
    ApiKey.FETCH: range(4, 19),
    ApiKey.LIST_OFFSETS: range(1, 12),
    ApiKey.METADATA: range(14),
    ApiKey.OFFSET_COMMIT: range(2, 11),
    ApiKey.OFFSET_FETCH: range(1, 11),
    ApiKey.FIND_COORDINATOR: range(7),
    ApiKey.JOIN_GROUP: range(10),
    ApiKey.HEARTBEAT: range(5),
    ApiKey.LEAVE_GROUP: range(6),
    ApiKey.SYNC_GROUP: range(6),
    ApiKey.DESCRIBE_GROUPS: range(7),
    ApiKey.LIST_GROUPS: range(6),
    ApiKey.SASL_HANDSHAKE: range(2),
    ApiKey.API_VERSIONS: range(6),
    ApiKey.CREATE_TOPICS: range(2, 8),
    ApiKey.DELETE_TOPICS: range(1, 7),
    ApiKey.DELETE_RECORDS: range(3),
    ApiKey.INIT_PRODUCER_ID: range(7),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: range(2, 5),
    ApiKey.ADD_PARTITIONS_TO_TXN: range(6),
    ApiKey.ADD_OFFSETS_TO_TXN: range(5),
    ApiKey.END_TXN: range(6),
    ApiKey.WRITE_TXN_MARKERS: range(1, 3),
    ApiKey.TXN_OFFSET_COMMIT: range(7),
    ApiKey.DESCRIBE_ACLS: range(1, 4),
    ApiKey.CREATE_ACLS: range(1, 4),
    ApiKey.DELETE_ACLS: range(1, 4),
    ApiKey.DESCRIBE_CONFIGS: range(1, 5),
    ApiKey.ALTER_CONFIGS: range(3),
    ApiKey.ALTER_REPLICA_LOG_DIRS: range(1, 3),
    ApiKey.DESCRIBE_LOG_DIRS: range(1, 6),
    ApiKey.SASL_AUTHENTICATE: range(3),
    ApiKey.CREATE_PARTITIONS: range(4),
    ApiKey.CREATE_DELEGATION_TOKEN: range(1, 4),
    ApiKey.RENEW_DELEGATION_TOKEN: range(1, 3),
    ApiKey.EXPIRE_DELEGATION_TOKEN: range(1, 3),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: range(1, 4),
    ApiKey.DELETE_GROUPS: range(4),
    ApiKey.ELECT_LEADERS: range(3),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: range(2),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: range(2),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: range(1),
    ApiKey.OFFSET_DELETE: range(1),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: range(2),
    ApiKey.ALTER_CLIENT_QUOTAS: range(2),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: range(1),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: range(1),
    ApiKey.VOTE: range(3),
    ApiKey.BEGIN_QUORUM_EPOCH: range(2),
    ApiKey.END_QUORUM_EPOCH: range(2),
    ApiKey.DESCRIBE_QUORUM: range(3),
    ApiKey.ALTER_PARTITION: range(2, 4),
    ApiKey.UPDATE_FEATURES: range(3),
    ApiKey.ENVELOPE: range(1),
    ApiKey.FETCH_SNAPSHOT: range(2),
    ApiKey.DESCRIBE_CLUSTER: range(3),
    ApiKey.DESCRIBE_PRODUCERS: range(1),
    ApiKey.BROKER_REGISTRATION: range(5),
    ApiKey.BROKER_HEARTBEAT: range(3),
    ApiKey.UNREGISTER_BROKER: range(1),
    ApiKey.DESCRIBE_TRANSACTIONS: range(1),
    ApiKey.LIST_TRANSACTIONS: range(3),
    ApiKey.ALLOCATE_PRODUCER_IDS: range(1),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: range(2),
    ApiKey.CONSUMER_GROUP_DESCRIBE: range(2),
    ApiKey.CONTROLLER_REGISTRATION: range(1),
    ApiKey.GET_TELEMETRY_SUBSCRIPTIONS: range(1),
    ApiKey.PUSH_TELEMETRY: range(1),
    ApiKey.ASSIGN_REPLICAS_TO_DIRS: range(1),
    ApiKey.LIST_CONFIG_RESOURCES: range(2),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: range(1),
    ApiKey.SHARE_GROUP_HEARTBEAT: range(1, 2),
    ApiKey.SHARE_GROUP_DESCRIBE: range(1, 2),
    ApiKey.SHARE_FETCH: range(1, 3),
    ApiKey.SHARE_ACKNOWLEDGE: range(1, 3),
    ApiKey.ADD_RAFT_VOTER: range(2),
    ApiKey.REMOVE_RAFT_VOTER: range(1),
    ApiKey.UPDATE_RAFT_VOTER: range(1),
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: range(1),
    ApiKey.READ_SHARE_GROUP_STATE: range(1),
    ApiKey.WRITE_SHARE_GROUP_STATE: range(2),
    ApiKey.DELETE_SHARE_GROUP_STATE: range(1),
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: range(2),
    ApiKey.STREAMS_GROUP_HEARTBEAT: range(2),
    ApiKey.STREAMS_GROUP_DESCRIBE: range(2),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: range(2),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: range(1),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: range(1),
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: range(1),
    ApiKey.UNREGISTER_CONTROLLER: range(1),
    ApiKey.PERFORM_ACTION: range(1),
}


class ErrorCode(IntEnum):
    """`retriable` says whether the same request may succeed later."""

    retriable: bool

    if not TYPE_CHECKING:  # a type checker would demand both arguments for ErrorCode(number)

        def __new__(cls, number, retriable):
            code = int.__new__(cls, number)
            code._value_, code.retriable = number, retriable
            return code

    unknown_server_error = -1, False
    none = 0, False
    offset_out_of_range = 1, False
    corrupt_message = 2, True
    unknown_topic_or_partition = 3, True
    invalid_fetch_size = 4, False
    leader_not_available = 5, True
    not_leader_or_follower = 6, True
    request_timed_out = 7, True
    broker_not_available = 8, False
    replica_not_available = 9, True
    message_too_large = 10, False
    stale_controller_epoch = 11, False
    offset_metadata_too_large = 12, False
    network_exception = 13, True
    coordinator_load_in_progress = 14, True
    coordinator_not_available = 15, True
    not_coordinator = 16, True
    invalid_topic_exception = 17, False
    record_list_too_large = 18, False
    not_enough_replicas = 19, True
    not_enough_replicas_after_append = 20, True
    invalid_required_acks = 21, False
    illegal_generation = 22, False
    inconsistent_group_protocol = 23, False
    invalid_group_id = 24, False
    unknown_member_id = 25, False
    invalid_session_timeout = 26, False
    rebalance_in_progress = 27, False
    invalid_commit_offset_size = 28, False
    topic_authorization_failed = 29, False
    group_authorization_failed = 30, False
    cluster_authorization_failed = 31, False
    invalid_timestamp = 32, False
    unsupported_sasl_mechanism = 33, False
    illegal_sasl_state = 34, False
    unsupported_version = 35, False
    topic_already_exists = 36, False
    invalid_partitions = 37, False
    invalid_replication_factor = 38, False
    invalid_replica_assignment = 39, False
    invalid_config = 40, False
    not_controller = 41, True
    invalid_request = 42, False
    unsupported_for_message_format = 43, False
    policy_violation = 44, False
    out_of_order_sequence_number = 45, False
    duplicate_sequence_number = 46, False
    invalid_producer_epoch = 47, False
    invalid_txn_state = 48, False
    invalid_producer_id_mapping = 49, False
    invalid_transaction_timeout = 50, False
    concurrent_transactions = 51, True
    transaction_coordinator_fenced = 52, False
    transactional_id_authorization_failed = 53, False
    security_disabled = 54, False
    operation_not_attempted = 55, False
    kafka_storage_error = 56, True
    log_dir_not_found = 57, False
    sasl_authentication_failed = 58, False
    unknown_producer_id = 59, False
    reassignment_in_progress = 60, False
    delegation_token_auth_disabled = 61, False
    delegation_token_not_found = 62, False
    delegation_token_owner_mismatch = 63, False
    delegation_token_request_not_allowed = 64, False
    delegation_token_authorization_failed = 65, False
    delegation_token_expired = 66, False
    invalid_principal_type = 67, False
    non_empty_group = 68, False
    group_id_not_found = 69, False
    fetch_session_id_not_found = 70, True
    invalid_fetch_session_epoch = 71, True
    listener_not_found = 72, True
    topic_deletion_disabled = 73, False
    fenced_leader_epoch = 74, True
    unknown_leader_epoch = 75, True
    unsupported_compression_type = 76, False
    stale_broker_epoch = 77, False
    offset_not_available = 78, True
    member_id_required = 79, False
    preferred_leader_not_available = 80, True
    group_max_size_reached = 81, False
    fenced_instance_id = 82, False
    eligible_leaders_not_available = 83, True
    election_not_needed = 84, True
    no_reassignment_in_progress = 85, False
    group_subscribed_to_topic = 86, False
    invalid_record = 87, False
    unstable_offset_commit = 88, True
    throttling_quota_exceeded = 89, True
    producer_fenced = 90, False
    resource_not_found = 91, False
    duplicate_resource = 92, False
    unacceptable_credential = 93, False
    inconsistent_voter_set = 94, False
    invalid_update_version = 95, False
    feature_update_failed = 96, False
    principal_deserialization_failure = 97, False
    snapshot_not_found = 98, False
    position_out_of_range = 99, False
    unknown_topic_id = 100, True
    duplicate_broker_registration = 101, False
    broker_id_not_registered = 102, False
    inconsistent_topic_id = 103, True
    inconsistent_cluster_id = 104, False
    transactional_id_not_found = 105, False
    fetch_session_topic_id_error = 106, True
    ineligible_replica = 107, False
    new_leader_elected = 108, False
    offset_moved_to_tiered_storage = 109, False
    fenced_member_epoch = 110, False
    unreleased_instance_id = 111, False
    unsupported_assignor = 112, False
    stale_member_epoch = 113, False
    mismatched_endpoint_type = 114, False
    unsupported_endpoint_type = 115, False
    unknown_controller_id = 116, False
    unknown_subscription_id = 117, False
    telemetry_too_large = 118, False
    invalid_registration = 119, False
    transaction_abortable = 120, False
    invalid_record_state = 121, False
    share_session_not_found = 122, True
    invalid_share_session_epoch = 123, True
    fenced_state_epoch = 124, False
    invalid_voter_key = 125, False
    duplicate_voter = 126, False
    voter_not_found = 127, False
    invalid_regular_expression = 128, False
    rebootstrap_required = 129, False
    streams_invalid_topology = 130, False
    streams_invalid_topology_epoch = 131, False
    streams_topology_fenced = 132, False
    share_session_limit_reached = 133, True
    group_deletion_failed = 134, False
    streams_topology_description_update_failed = 135, False
    controller_id_not_registered = 136, False
