"""A manifest with every kind of entry, and functions that write manifests and records."""

import json
import textwrap

from confluent_kafka import Producer

MONEY = {"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name": "cents", "type": "long"}]}
ORDER = {"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "total", "type": "shop.Money"}]}
SHOP = """\
claims: [shop.*]
topics:
  shop.orders:
    partitions: 2
    replication_factor: 3
    settings:
      retention.ms: 30d
      min.insync.replicas: 2
  shop.prices:
    settings: {cleanup.policy: [compact, delete], segment.bytes: 64MiB, min.cleanable.dirty.ratio: 0.25}
queues:
  shop.images: {job_timeout: 2m, attempts: 5, delays: false}
acls:
  - {user: billing, allow: [read, describe], resource: "topic:shop.", prefix: true}
  - {user: "*", deny: write, resource: "topic:shop.prices", host: 192.0.2.7}
quotas:
  - {user: shop.web, producer_byte_rate: 10MB/s, request_percentage: 12.5}
schemas:
  shop.orders-value: {file: schemas/order.avsc, compatibility: FULL}
  shop.money: {file: schemas/money.avsc}
  shop.orders-key: {text: '"string"'}
"""


def write(folder, text, name="quorumlog.yaml"):
    path = folder / name
    path.write_text(textwrap.dedent(text), encoding="utf-8")
    return path


def write_shop(folder, text=SHOP):
    (folder / "schemas").mkdir(exist_ok=True)
    write(folder, json.dumps(MONEY), "schemas/money.avsc")
    write(folder, json.dumps(ORDER), "schemas/order.avsc")
    return write(folder, text)


def produce_one(cluster, topic):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "acks": "all"})
    producer.produce(topic, b"record")
    assert producer.flush(30) == 0
