"""The names of the topics in which coordinators keep their state. Clients may read them, but only coordinators write them."""

OFFSETS_TOPIC = "__consumer_offsets"
TRANSACTIONS_TOPIC = "__transaction_state"
SCHEMAS_TOPIC = "_schemas"  # not internal: clients write it to migrate or restore a registry
INTERNAL_TOPICS = frozenset((OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"))


def is_internal(topic: str) -> bool:
    return topic in INTERNAL_TOPICS
