"""The versions of Apache Kafka from which the tests migrate, each as one broker with ACLs."""

from tests.clients.kafka_peer import KafkaCluster
from tests.mirror.old_kafka import OldKafka

SETTINGS = {"super.users": "User:ANONYMOUS", "transaction.state.log.num.partitions": "1"}
SHARES = {f"share.coordinator.state.topic.{name}": "1" for name in ("replication.factor", "min.isr", "num.partitions")}
KAFKAS = {
    "2.8": lambda: OldKafka(SETTINGS | {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}),
    "4.4": lambda: KafkaCluster(
        1, SETTINGS | SHARES | {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    ),
}
