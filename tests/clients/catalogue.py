"""The list of clients in the compatibility matrix, with the command that starts each client's program."""

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from tests.clients import cache
from tests.clients.access import Access

Command = Sequence[str]
OLD = cache.HERE / "old"
JVM = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-Xmx512m")
QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"


def _python(module: str, settings: Callable[[Access], Mapping[str, str]]) -> Callable[[Access], Command]:
    command = [sys.executable, "-m", f"tests.clients.programs.{module}"]
    return lambda access: [*command, access.bootstrap_servers, json.dumps(settings(access))]


def _old_librdkafka(access: Access) -> Command:
    program = [cache.python(OLD / "requirements.txt"), "-m", "tests.clients.programs.python_confluent_old"]
    return [*program, access.bootstrap_servers, json.dumps(access.librdkafka)]


def _java(access: Access, jars: Path = cache.JAVA) -> Command:
    where = [access.bootstrap_servers, json.dumps(access.java)]
    return [cache.java(), *JVM, QUIET, "-cp", f"{cache.java_classes()}:{cache.classpath(jars)}", "Client", *where]


def _kafkajs(access: Access) -> Command:
    program = [cache.node(), str(cache.HERE / "kafkajs" / "client.js"), str(cache.node_modules())]
    return [*program, access.bootstrap_servers, json.dumps(access.kafkajs)]


def _go(library: str) -> Callable[[Access], Command]:
    return lambda _access: [str(cache.go_programs(cache.HERE / "go") / "clients"), library]


# name -> a function that builds the command for an `Access`; it raises LackingError if a tool is missing
CLIENTS: dict[str, Callable[[Access], Command]] = {
    "confluent-kafka": _python("python_confluent", lambda access: access.librdkafka),
    "kafka-python": _python("python_kafka", lambda access: access.python),
    "aiokafka": _python("python_aiokafka", lambda access: access.python),
    "java": _java,
    "kafkajs": _kafkajs,
}
ONLY_TAILING = {name: _go(name) for name in ("franz-go", "sarama", "shopify-sarama", "kafka-go")}  # for tails/ and defaults.py
OLD_CLIENTS = {"old-librdkafka": _old_librdkafka, "old-java": partial(_java, jars=OLD)}  # the oldest that are still common
PROGRAMS = CLIENTS | ONLY_TAILING | OLD_CLIENTS
