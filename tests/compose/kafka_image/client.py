"""A Kafka client that writes one record, reads all records as a member of a group, and prints what it has seen as JSON."""

import json
import sys
import uuid

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

request = json.loads(sys.argv[2])
timeout_s = request.get("timeout_s", 40)
client = {"bootstrap.servers": sys.argv[1], "message.max.bytes": 10**8, "log_level": 0, **request["login"]}

results = []
producer = Producer(client)
producer.produce("probe", b"x" * request["record_bytes"], partition=0, on_delivery=lambda *result: results.append(result))
producer.flush(timeout_s)
if not results or results[0][0] is not None:
    sys.exit(f"the record was not delivered: {results}")

consumer = Consumer(client | {"group.id": str(uuid.uuid4()), "auto.offset.reset": "earliest"})
consumer.subscribe(["probe"])
records = [consumer.poll(timeout_s) for _ in range(results[0][1].offset() + 1)]
consumer.close()

admin = AdminClient(client)
[described] = admin.describe_configs([ConfigResource("topic", "probe")]).values()
report = {
    "records": sum(record is not None and not record.error() for record in records),
    "topics": {name: len(topic.partitions) for name, topic in admin.list_topics(timeout=timeout_s).topics.items()},
    "settings": {name: entry.value for name, entry in described.result(timeout_s).items()},
}
print(json.dumps(report))
