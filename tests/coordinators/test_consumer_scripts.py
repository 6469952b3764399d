"""Golden-script tests of KIP-848 heartbeats, with the responses of Apache Kafka 4.3.1 unless a script says otherwise.

Kafka ran with `group.consumer.assignment.interval.ms=0` and `group.consumer.max.size=4`.

A heartbeat line has a member, its epoch, `v0` unless the version is 1, and the fields (`patience` is the rebalance timeout in
ms). `-` means empty. The next line is the response.
"""

from pathlib import Path
from typing import Any

import pytest

from quorumlog.metadata.configs.group import GroupConfig

from .consumer_stage import ConsumerGroupHarness

SCRIPTS = sorted((Path(__file__).parent / "consumer_scripts").glob("*.txt"))
FIELDS = {
    "group": "group",
    "instance": "instance_id",
    "rack": "rack_id",
    "patience": "rebalance_timeout_ms",
    "names": "subscribed_topic_names",
    "regex": "subscribed_topic_regex",
    "assignor": "server_assignor",
    "owned": "owned",
}


def parsed(name: str, text: str) -> Any:
    match name:
        case "patience":
            return int(text)
        case "names":
            return [part for part in text.split(",") if part]
        case "owned":
            parts = [part.partition(":") for part in text.split(";") if part != "-"]
            return {topic: [int(index) for index in indexes.split(",")] for topic, _, indexes in parts}
        case _:
            return text.replace("_", " ")


def send_heartbeat(stage: ConsumerGroupHarness, line: str) -> str:
    member, epoch, *words = line.split()
    fields = [word.partition("=") for word in words if word != "v0"]
    values = {FIELDS[name]: parsed(name, text) for name, _, text in fields}
    stage.beat("" if member == "-" else member, int(epoch), 0 if "v0" in words else 1, **values)
    return stage.read_trace().splitlines()[-1]


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_a_heartbeat_script_gets_its_recorded_responses(path: Path) -> None:
    head, _, body = path.read_text().partition("\n\n")
    topics = [part.partition(":") for part in head.splitlines()[-1].split()[1:]]
    stage = ConsumerGroupHarness({name: int(count) for name, _, count in topics}, GroupConfig(group_consumer_max_size=4))
    played = []
    for line in [line for line in body.splitlines() if not line.startswith("    ")]:
        answer = send_heartbeat(stage, line)
        stage.check_log()
        played += [line, f"    {answer}"]
    assert "\n".join(played) + "\n" == body
