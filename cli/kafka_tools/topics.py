"""`kafka-topics`: create, list, describe, grow and delete topics."""

import base64
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from quorumlog.admin import Admin, AdminError, ErrorCode, InvalidInput, NotFound, Refused, TopicPartition
from quorumlog.admin.metadata import Partition, Topic
from quorumlog.cli.kafka_tools.arguments import Arguments, Option, Syntax, UsageError
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.output import say, warn

if TYPE_CHECKING:
    from quorumlog.admin.configs import Settings

ALTER_SETTINGS = "change settings with `kafka-configs --alter --topic NAME`"
SYNTAX = Syntax(
    "Create, list, describe, grow or delete topics.",
    [
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Option("create", "", "Create a topic, and wait until each partition has a leader."),
        Option("list", "", "Print the names of the topics."),
        Option("describe", "", "Print the settings and the partitions of topics."),
        Option("alter", "", "Increase the number of partitions of topics."),
        Option("delete", "", "Delete topics and their records."),
        Option("topic", "NAME", "The topic. Except with --create, it is a regular expression."),
        Option("partitions", "COUNT", "The number of partitions."),
        Option("replication-factor", "COUNT", "The number of replicas of each partition."),
        Option("config", "NAME=VALUE", "A setting of the new topic.", is_repeatable=True),
        Option("if-not-exists", "", "Succeed if the topic to create exists."),
        Option("if-exists", "", "Succeed if no topic matches."),
        Option("exclude-internal", "", "Leave out internal topics."),
        Option("topics-with-overrides", "", "Describe only topics whose settings differ from the defaults."),
        Option("under-replicated-partitions", "", "Describe only partitions with a replica outside the ISR."),
        Option("unavailable-partitions", "", "Describe only partitions without a leader."),
        Option("under-min-isr-partitions", "", "Describe only partitions whose ISR is below min.insync.replicas."),
        Option("at-min-isr-partitions", "", "Describe only partitions whose ISR is at min.insync.replicas."),
    ],
    remedy="see `quorumlog topics --help`",
    refused={
        "replica-assignment": "give --partitions and --replication-factor, and then see `quorumlog topics reassign --help`",
        "delete-config": ALTER_SETTINGS,
        "topic-id": "name the topic with --topic",
    },
)
FILTERS: Mapping[str, Callable[[Partition, int], bool]] = {  # each gets a partition and its min.insync.replicas
    "under-replicated-partitions": lambda partition, _: len(partition.in_sync) < len(partition.replicas),
    "unavailable-partitions": lambda partition, _: partition.leader is None,
    "under-min-isr-partitions": lambda partition, least: partition.leader is None or len(partition.in_sync) < least,
    "at-min-isr-partitions": lambda partition, least: len(partition.in_sync) == least,
}
ACTIONS = {
    "create": ("topic", "partitions", "replication-factor", "config", "if-not-exists"),
    "list": ("topic", "exclude-internal"),
    "describe": ("topic", "if-exists", "exclude-internal", "topics-with-overrides", *FILTERS),
    "alter": ("topic", "partitions", "if-exists"),
    "delete": ("topic", "if-exists"),
}
FAILURE = "Error while executing topic command : "
REPLICATION_FACTOR_MAX = 2**15 - 1


def run(arguments: Arguments) -> int:
    if "alter" in arguments and "config" in arguments:
        raise UsageError(f"--config cannot be used with --alter; {ALTER_SETTINGS}")
    actions = {"create": _create, "list": _list, "describe": _describe, "alter": _alter, "delete": _delete}
    try:
        actions[arguments.action(ACTIONS)](arguments)
    except AdminError as error:
        # Kafka's tool prints the failure on the standard output, and logs it on the standard error.
        say(f"{FAILURE}{error.message if isinstance(error, Refused) else error}")
        raise
    return 0


def _create(arguments: Arguments) -> None:
    name = arguments.required("topic")
    partitions = arguments.integer("partitions", 1)
    replication_factor = arguments.integer("replication-factor", 1, REPLICATION_FACTOR_MAX)
    settings = {key: value.strip() for key, value in arguments.pairs("config").items()}
    with connected(target_of(arguments)) as admin:
        try:
            admin.topics.create(name, partitions=partitions, replication_factor=replication_factor, configs=settings)
        except Refused as error:
            if error.code is not ErrorCode.topic_already_exists:
                raise
            if "if-not-exists" in arguments:
                return
            warn("TopicExistsException")  # scripts search for the name of Kafka's exception
            raise Refused(error.code, f"Topic '{name}' already exists.") from error
    say(f"Created topic {name}.")


def _list(arguments: Arguments) -> None:
    with connected(target_of(arguments)) as admin:
        say("\n".join(topic.name for topic in _matching(admin, arguments)))


def _describe(arguments: Arguments) -> None:
    from quorumlog.admin.configs import Resource

    filters = [accepts for name, accepts in FILTERS.items() if name in arguments]
    for name in FILTERS:
        arguments.at_most_one((name, "topics-with-overrides"))
    with connected(target_of(arguments)) as admin:
        topics = _existing(admin, arguments)
        all_settings = admin.configs.describe_all(Resource.topic(topic.name) for topic in topics)
        for topic in topics:
            settings = all_settings[Resource.topic(topic.name)]
            if "topics-with-overrides" in arguments:
                if _overrides(settings):
                    say(_topic_line(topic, settings))
                continue
            least = int(settings["min.insync.replicas"].value or 1)
            shown = [
                partition
                for partition in topic.partitions
                if not filters or any(accepts(partition, least) for accepts in filters)
            ]
            heading = [] if filters else [_topic_line(topic, settings)]
            say(*heading, *(_partition_line(admin, topic, partition) for partition in shown))


def _alter(arguments: Arguments) -> None:
    arguments.required("topic")
    count = arguments.integer("partitions", 1)
    if count is None:
        raise UsageError("--partitions is missing")
    with connected(target_of(arguments)) as admin:
        _change_each(_existing(admin, arguments), lambda name: admin.topics.add_partitions(name, count))


def _delete(arguments: Arguments) -> None:
    arguments.required("topic")
    with connected(target_of(arguments)) as admin:
        _change_each(_existing(admin, arguments), admin.topics.delete)


def _change_each(topics: list[Topic], change: Callable[[str], object]) -> None:
    """Change each topic, also after one is refused, and then raise the first refusal with the others as its details."""
    refusals = []
    for topic in topics:
        try:
            change(topic.name)
        except Refused as error:
            refusals.append(error)
    if refusals:
        raise refusals[0].with_details([str(refusal) for refusal in refusals[1:]])


def _existing(admin: Admin, arguments: Arguments) -> list[Topic]:
    """Return the topics that --topic selects. Raises NotFound if it selects none, unless --if-exists is given."""
    topics = _matching(admin, arguments)
    if not topics and arguments.value("topic") and "if-exists" not in arguments:
        raise NotFound(f"Topic '{arguments.value('topic')}' does not exist as expected")
    return topics


def _matching(admin: Admin, arguments: Arguments) -> list[Topic]:
    """Return the topics whose whole name matches --topic, or all. As in Kafka, a comma separates alternatives."""
    text = arguments.value("topic")
    if text and "&&" in text.replace(" ", ""):  # Python would match the characters of both sides, and so more topics than Java
        raise UsageError("--topic does not support &&, the intersection of character classes; list the characters instead")
    try:
        pattern = re.compile(".*" if text is None else text.strip().replace(",", "|").replace(" ", "").strip("\"'"))
    except re.error as error:
        raise InvalidInput(f"{text} is an invalid regex: {error}") from error
    topics = [topic for topic in admin.topics.all().values() if pattern.fullmatch(topic.name)]
    return [topic for topic in topics if not (topic.is_internal and "exclude-internal" in arguments)]


def _overrides(settings: "Settings") -> str:
    return ",".join(f"{name}={setting.value}" for name, setting in settings.items() if setting.source != "default")


def _topic_line(topic: Topic, settings: "Settings") -> str:
    topic_id = base64.urlsafe_b64encode(topic.id.bytes).decode().rstrip("=")
    return (
        f"Topic: {topic.name}\tTopicId: {topic_id}\tPartitionCount: {len(topic.partitions)}"
        f"\tReplicationFactor: {topic.replication_factor}\tConfigs: {_overrides(settings)}"
    )


def _partition_line(admin: Admin, topic: Topic, partition: Partition) -> str:
    in_sync = [node for node in partition.replicas if node in partition.in_sync]
    is_whole = len(in_sync) == len(partition.replicas)
    eligible = [] if is_whole else admin.topics.eligible_leaders(TopicPartition(topic.name, partition.number))
    replicas, isr, elr = (",".join(map(str, nodes)) for nodes in (partition.replicas, in_sync, eligible))
    leader = "none" if partition.leader is None else partition.leader
    return (
        f"\tTopic: {topic.name}\tPartition: {partition.number}\tLeader: {leader}"
        f"\tReplicas: {replicas}\tIsr: {isr}\tElr: {elr}\tLastKnownElr: "
    )
