"""Record Apache Kafka's responses to unusual record batches in tests/partitions/kafka_answers.json.

`python -m tests.clients.odd_batches` starts a cluster. With `--on BOOTSTRAP` it uses a running one, and prints the responses.
"""

import argparse
import itertools
import json
from collections import defaultdict
from pathlib import Path
from typing import Any

from quorumlog.wire.batches import BatchError, iterate_headers
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import iterate_records
from tests.clients import cache
from tests.clients.kafka_peer import KafkaCluster
from tests.cluster.raw import MEGABYTE, RawConnection, fetch, produce
from tests.partitions.odd_batches import OddBatch, all_batches, as_answer
from tests.support.waiting import wait_until

ANSWERS = Path(__file__).parents[1] / "partitions" / "kafka_answers.json"


def produce_odd_batches(address: str, batches: dict[str, OddBatch]) -> dict[str, Any]:
    """Produce each batch to the broker, and return its error or its stored form, by batch name."""
    by_settings: dict[str, list[str]] = defaultdict(list)
    for name, odd in batches.items():
        by_settings[json.dumps(odd.configs)].append(name)
    answers = {}
    with RawConnection(address) as node:
        run = node.ask("metadata", 12, topics=[]).cluster_id[:4]
        for number, (settings, names) in enumerate(by_settings.items()):
            topic = _created(node, f"odd-{run}-{number}", len(names), json.loads(settings))
            for partition, name in enumerate(names):
                answers[name] = _answer(node, topic, partition, batches[name].records)
    return {name: answers[name] for name in batches}


def _created(node: RawConnection, prefix: str, partitions: int, configs: dict[str, str]) -> str:
    given = [{"name": key, "value": value} for key, value in configs.items()]
    for attempt in itertools.count():
        name = f"{prefix}-{attempt}"
        topic = {"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": given}
        code = node.ask("create_topics", 7, topics=[topic], timeout_ms=20_000).topics[0].error_code
        if code != ErrorCode.topic_already_exists:
            assert code == ErrorCode.none, code
            break

    def leads() -> bool:
        described = node.ask("metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False).topics[0]
        return len(described.partitions) == partitions and all(partition.leader_id >= 0 for partition in described.partitions)

    wait_until(leads)
    return name


def _answer(node: RawConnection, topic: str, partition: int, records: bytes) -> Any:
    def try_produce() -> Any:
        response = produce(node, topic, records, partition=partition)
        return (
            None if response.error_code in (ErrorCode.unknown_topic_or_partition, ErrorCode.not_leader_or_follower) else response
        )

    response = wait_until(try_produce)
    if response.error_code != ErrorCode.none:
        return ErrorCode(response.error_code).name
    return _stored(fetch(node, topic, 0, partition=partition).records or b"")


def _stored(data: bytes) -> Any:
    """Describe a fetched batch as a consumer sees it, or return "unreadable" if its records cannot be decoded."""
    ((position, header),) = iterate_headers(data)
    try:
        records = list(iterate_records(data[position:], header, decompressed_bytes_max=64 * MEGABYTE))
    except BatchError:
        return "unreadable"
    return as_answer(header, records)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.clients.odd_batches", description=__doc__)
    parser.add_argument("--on", metavar="BOOTSTRAP")
    on = parser.parse_args().on
    if on:
        for name, answer in produce_odd_batches(on, all_batches()).items():
            print(f"{name}: {answer}")
        return
    with KafkaCluster(1) as kafka:
        answers = produce_odd_batches(kafka.bootstrap_servers, all_batches())
    lines = ",\n".join(f"    {json.dumps(name)}: {json.dumps(answer)}" for name, answer in answers.items())
    ANSWERS.write_text(f'{{\n  "kafka": "{cache.kafka_version()}",\n  "answers": {{\n{lines}\n  }}\n}}\n')


if __name__ == "__main__":
    main()
