"""Declares how mirrors, backups and restores handle the kinds of state that belong to no single feature."""

from .state_kind import CARRIED, INCLUDED, OWN, CopyOutcome, Handling, StateKind, carried, not_carried
from .tenants import TENANT_STATE

TOPICS = StateKind(
    name="topics, with their records and settings",
    stored_in=(
        *("TopicRecord", "RemoveTopic", "topic", "retention.bytes", "retention.ms", "segment.ms", "max.message.bytes"),
        *("compression.type", "compression.gzip.level", "compression.lz4.level", "compression.zstd.level"),
        *("message.timestamp.type", "message.timestamp.after.max.ms", "message.timestamp.before.max.ms"),
        *("quorumlog.record.validation", "quorumlog.finished.retention.ms"),
    ),
    needs=(),
    mirror=CARRIED,
    bucket=carried("records only of tiered and compacted topics"),
    files=carried("without aborted records"),
    translation="A mirror and a bucket keep the offsets. A file backup gives new ones. Only a bucket keeps the topic id.",
)

STORAGE_SETTINGS = StateKind(
    name="settings of topics for replication and disks",
    stored_in=(
        *("min.insync.replicas", "unclean.leader.election.enable", "quorumlog.allow.unsafe.changes", "quorumlog.scrub.request"),
        *("quorumlog.early.acks.enable", "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"),
        *("segment.bytes", "segment.index.bytes", "segment.jitter.ms", "index.interval.bytes"),
        *("file.delete.delay.ms", "flush.messages", "flush.ms", "preallocate", "quorumlog.original.replicas"),
    ),
    needs=(TOPICS,),
    mirror=not_carried("they depend on the nodes, so set them again if they suit the destination"),
    bucket=CARRIED,
    files=INCLUDED,
    translation=None,
)

LINEAGES = StateKind(
    name="lineages of topics",
    stored_in=("LineageRecord",),
    needs=(TOPICS,),
    mirror=INCLUDED,
    bucket=CARRIED,
    files=Handling(CopyOutcome.OWN, "offsets that are stored outside the cluster become invalid"),
    translation="A topic from a mirror or a bucket remembers the original's id, and up to which offsets their records agree.",
)

GROUP_SETTINGS = StateKind(
    name="settings of groups",
    stored_in=("group",),
    needs=(TOPICS, TENANT_STATE),  # for the dead-letter topic
    mirror=carried("with `--groups`"),
    bucket=CARRIED,
    files=CARRIED,
    translation=None,
)

GROUP_OFFSETS = StateKind(
    name="offsets of consumer groups",
    stored_in=("OffsetCommit",),
    needs=(TOPICS,),
    mirror=carried("with `--groups`"),
    bucket=CARRIED,
    files=CARRIED,
    translation="An offset beyond the copied records is lowered to their end. A file backup translates the offsets.",
)

ACLS = StateKind(
    name="ACLs",
    stored_in=("AclRecord",),
    # An ACL for all users must not open a tenant's topics. ACLs can also take a permission from the user who restores them.
    needs=(TOPICS, TENANT_STATE, GROUP_SETTINGS),
    mirror=carried("with `--rules`, those of topics, groups and transactional ids; with `--acls`, only of what is mirrored"),
    bucket=CARRIED,
    files=carried("with `--rules`"),
    translation=None,
)

QUOTAS = StateKind(
    name="quotas",
    stored_in=("QuotaRecord",),
    needs=(),
    mirror=carried("with `--rules`"),
    bucket=CARRIED,
    files=carried("with `--rules`"),
    translation=None,
)

_NO_PASSWORDS = not_carried("Kafka's protocol does not return passwords, so create these users again")
USERS = StateKind(
    name="users",
    stored_in=("CredentialRecord", "TokenRecord"),
    needs=(),
    mirror=_NO_PASSWORDS,
    bucket=CARRIED,
    files=_NO_PASSWORDS,
    translation=None,
)

CLUSTER_SETTINGS = StateKind(
    name="settings of brokers and of client metrics",
    stored_in=("broker", "client-metrics"),
    needs=(),
    mirror=Handling(CopyOutcome.OWN, "a mirrored topic keeps the defaults that it had"),
    bucket=CARRIED,
    files=carried("with `--rules`"),
    translation=None,
)

CLIENTS = StateKind(
    name="members of groups, producers and open transactions",
    stored_in=(
        *("GroupMetadata", "ConsumerGroupMetadata", "PartitionMetadata", "GroupMember", "TargetEpoch", "TargetAssignment"),
        *("CurrentAssignment", "ResolvedRegex", "ShareMember", "TransactionRecord", "ProducerIds"),
    ),
    needs=(),
    mirror=OWN,
    bucket=OWN,
    files=OWN,
    translation=None,
)

NODES = StateKind(
    name="nodes, replica assignments, and the level",
    stored_in=(
        *("BrokerRecord", "BrokerChange", "UnregisterBroker", "ProbationRecord", "LinksRecord"),
        *("PartitionRecord", "PartitionChange", "LevelRecord", "ReceiptRecord"),
    ),
    needs=(),
    mirror=OWN,
    bucket=carried("replicas are placed again if the nodes differ"),
    files=OWN,
    translation=None,
)

CORE = (TOPICS, STORAGE_SETTINGS, LINEAGES, GROUP_SETTINGS, GROUP_OFFSETS, QUOTAS, ACLS, USERS, CLUSTER_SETTINGS, CLIENTS, NODES)
