"""Starts the image of the argument with the Kafka module of Testcontainers in both modes, and sends a record through it."""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

for mode, container in (("ZooKeeper", KafkaContainer(sys.argv[1])), ("KRaft", KafkaContainer(sys.argv[1]).with_kraft())):
    with container as kafka:
        servers = {"bootstrap.servers": kafka.get_bootstrap_server()}
        producer = Producer(servers)
        producer.produce("orders", b"order 1")
        producer.flush(60)
        consumer = Consumer(servers | {"group.id": "g", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        print(f"{mode}: {consumer.poll(60).value().decode()}")
        consumer.close()
        producer.close()
