"""Runs Apache Kafka's own tools, all in one JVM."""

import base64
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.cli.kafka_tools.wrappers import Result
from tests.clients import cache
from tests.clients.catalogue import JVM

SOURCE = Path(__file__).parent / "java"
NO_LOG = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"
CLASSES = {
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
}


class Originals:
    """A JVM that runs Kafka's tools. Close it. Raises LackingError."""

    def __init__(self) -> None:
        classpath = f"{cache.java_classes(SOURCE)}{os.pathsep}{cache.classpath(SOURCE)}"
        command = [cache.java(), *JVM, NO_LOG, "-cp", classpath, "ToolHost"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def run(self, words: Sequence[str], stdin: str = "") -> Result:
        """Run the tool that the first word names."""
        fields = (CLASSES[words[0]], stdin, *words[1:])
        self._process.stdin.write(b",".join(base64.b64encode(field.encode()) for field in fields) + b"\n")
        self._process.stdin.flush()
        status, out, err = self._process.stdout.readline().split(b",")
        return Result(int(status), base64.b64decode(out).decode(), base64.b64decode(err).decode())

    def close(self) -> None:
        self._process.kill()
        self._process.communicate(timeout=30)
