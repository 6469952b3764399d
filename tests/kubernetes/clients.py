"""Clients for the Kubernetes tests. The source of this file runs in the admin pod, and prints JSON lines."""

import itertools
import json
import os
import select
import ssl
import sys
import urllib.request
from base64 import b64encode

import confluent_kafka


def properties():
    names = {"bootstrap.servers": "BOOTSTRAP_SERVER", "security.protocol": "SECURITY_PROTOCOL", "ssl.ca.location": "CA_FILE"}
    names |= {"sasl.mechanism": "SASL_MECHANISM", "sasl.username": "USER", "sasl.password": "PASSWORD"}
    return {name: os.environ[f"QUORUMLOG_{variable}"] for name, variable in names.items()} | {"log_level": 0}


def has_input(timeout_s):
    return bool(select.select([sys.stdin], [], [], timeout_s)[0])


def produce(topic):
    """Produce consecutive numbers to the topic until stdin closes, and print each delivery result."""

    def report(error, record):
        print(json.dumps([int(record.value()), error and str(error), record.latency()]))

    producer = confluent_kafka.Producer(properties() | {"enable.idempotence": True, "on_delivery": report})
    for number in itertools.takewhile(lambda _: not has_input(0.05), itertools.count()):
        producer.produce(topic, key=str(number), value=str(number))
        producer.poll(0)
    sys.exit(producer.flush(120) > 0)


def work(queue):
    """Take one job from the queue, acknowledge it when stdin closes, and print the acknowledgment's errors."""
    consumer = confluent_kafka.ShareConsumer(properties() | {"group.id": queue, "share.acknowledgement.mode": "explicit"})
    consumer.subscribe([queue])
    [job] = next(filter(None, (consumer.poll(1) for _ in range(90))))
    print(json.dumps(job.value().decode()))
    has_input(300)
    consumer.acknowledge(job, confluent_kafka.AcknowledgeType.ACCEPT)
    print(json.dumps([error and str(error) for error in consumer.commit_sync().values()]))
    consumer.close()


def certificates(*addresses):
    print(json.dumps([ssl.get_server_certificate(tuple(address.split(":")), timeout=20) for address in addresses]))


def get(url, login):
    request = urllib.request.Request(url, headers={"Authorization": f"Basic {b64encode(login.encode()).decode()}"})
    context = ssl.create_default_context(cafile=os.environ["QUORUMLOG_CA_FILE"])
    print(json.dumps(urllib.request.urlopen(request, context=context, timeout=30).read().decode()))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
