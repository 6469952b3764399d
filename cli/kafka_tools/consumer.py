"""`kafka-console-consumer`: print the records of topics as a member of a group, or those of one partition."""

import random
from collections.abc import Generator, Iterator
from contextlib import closing
from dataclasses import replace
from itertools import islice

from confluent_kafka import KafkaError, Message

from quorumlog.admin import Admin, Servers
from quorumlog.admin.records.positions import EARLIEST, LATEST, Exactly, Goal, open_spans
from quorumlog.admin.records.reading import SKIPS_DELETED, Member, Reader, reads_committed
from quorumlog.admin.records.watch import ClusterWatch
from quorumlog.cli.kafka_tools.arguments import INT64_MAX, Arguments, Option, Syntax, UsageError, boolean, integer
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.output import warn, write
from quorumlog.cli.kafka_tools.properties import OF_CONSUMER
from quorumlog.cli.kafka_tools.record_format import DEFAULTS, RecordFormat
from quorumlog.cli.kafka_tools.topic_patterns import NAME_CHARACTERS, subscription_for

SYNTAX = Syntax(
    "Print the records of topics.",
    [
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG._replace(aliases=("consumer.config",)),
        Option("command-property", "NAME=VALUE", "A client property.", ("consumer-property",), is_repeatable=True),
        Option("topic", "NAME", "The topic."),
        Option("include", "PATTERN", "A regular expression for the whole names of the topics.", ("whitelist",)),
        Option("group", "NAME", "The consumer group, whose offsets are committed."),
        Option("from-beginning", "", "Without a committed offset, begin at the start of the log instead of its end."),
        Option("partition", "NUMBER", "Read this partition, outside any group."),
        Option("offset", "OFFSET", "With --partition: earliest, latest or an offset."),
        Option("max-messages", "COUNT", "Stop after this number of records."),
        Option("timeout-ms", "MILLISECONDS", "Stop if no record arrives for this time."),
        Option("isolation-level", "LEVEL", "read_uncommitted (the default) or read_committed."),
        Option("property", "NAME=VALUE", f"What is printed: {', '.join(DEFAULTS)}.", ("formatter-property",), is_repeatable=True),
        Option("key-deserializer", "CLASS", "The same as --property key.deserializer=CLASS."),
        Option("value-deserializer", "CLASS", "The same as --property value.deserializer=CLASS."),
        Option("formatter", "CLASS", "Only DefaultMessageFormatter, which is the default."),
    ],
    remedy="see `quorumlog consume --help`",
)
FORMATTERS = ("org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter")
AS_IN_JAVA = {
    "isolation.level": "read_uncommitted",
    "topic.metadata.refresh.interval.ms": "1000",  # Java notices at once when a missing topic is created
}
WITHOUT_INTERNAL_TOPICS = {"topic.blacklist": "^__(consumer_offsets|transaction_state|share_group_state)$"}
NO_LIMIT = -1

Records = Generator[Message]


def run(arguments: Arguments) -> int:
    arguments.exactly_one(("topic", "include"))
    record_format = _format(arguments)
    count_max = arguments.integer("max-messages", NO_LIMIT)
    timeout_ms = arguments.integer("timeout-ms", NO_LIMIT, INT64_MAX)
    quiet_s = None if timeout_ms is None or timeout_ms == NO_LIMIT else timeout_ms / 1000
    partition = arguments.integer("partition", 0)
    start = _start(arguments)
    target = target_of(arguments, arguments.pairs("command-property"), own=OF_CONSUMER, client_id="console-consumer")
    settings = _settings(arguments, dict(target.servers.tuning))
    group = settings.pop("group.id", None)
    if partition is not None and (group is not None or "include" in arguments):
        raise UsageError("--partition needs --topic, and excludes a group")
    if group is None:
        settings.setdefault("enable.auto.commit", "false")
    may_create = boolean("allow.auto.create.topics", settings.pop("allow.auto.create.topics", "true"))
    servers = replace(target.servers, tuning=tuple(settings.items()))
    subscription = _subscription(arguments)

    count = 0
    with connected(target, checks_addresses=True) as admin, ClusterWatch(servers, warn) as watch:
        if may_create and "topic" in arguments:
            admin.topics.auto_create(subscription)
        if partition is None:
            records = _of_group(
                servers, group or f"console-consumer-{random.randrange(100_000)}", subscription, quiet_s, count_max
            )
        else:
            records = _of_partition(admin, servers, subscription, partition, start, quiet_s, count_max)
        try:
            with closing(records):
                for message in records:
                    watch.on_record()
                    if not write(record_format.line(message)):
                        warn("Unable to write to standard out, closing consumer.")
                        break
                    count += 1
        finally:
            warn(f"Processed a total of {count} messages")
    return 0


def _of_group(servers: Servers, group: str, subscription: str, quiet_s: float | None, count_max: int | None) -> Records:
    """Yield the records that a member of the group gets. A record counts as read when the caller requests the next one."""
    with Member(servers, group, reset="latest", commits_ends=True, tolerates=_is_missing_topic) as member:
        for message in _first(member.follow([subscription], quiet_s=quiet_s), count_max):
            yield message
            member.done(message)


def _of_partition(
    admin: Admin, servers: Servers, topic: str, number: int, start: Goal, quiet_s: float | None, count_max: int | None
) -> Records:
    spans = open_spans(admin, admin.topics.describe(topic).places([number]), start, committed=reads_committed(servers))
    with Reader(servers, SKIPS_DELETED) as reader:
        yield from _first(reader.follow(spans, quiet_s), count_max)


def _first(messages: Iterator[Message], count_max: int | None) -> Iterator[Message]:
    return islice(messages, None if count_max == NO_LIMIT else count_max)


def _is_missing_topic(error: KafkaError) -> bool:
    """Return whether an error says that the topic does not exist, and warn of it. The consumer waits for its creation."""
    is_missing = error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
    if is_missing:
        warn(f"warning: {error.str()}")
    return is_missing


def _subscription(arguments: Arguments) -> str:
    """Return the name of the topic, or the pattern of --include as librdkafka takes it."""
    if "include" not in arguments:
        topic = arguments.required("topic")
        if not set(topic) <= set(NAME_CHARACTERS):
            raise UsageError(f"--topic is {topic!r}, which no topic can be named; a regular expression needs --include")
        return topic
    return subscription_for(arguments.required("include"))


def _settings(arguments: Arguments, tuning: dict[str, str]) -> dict[str, str]:
    """Return the settings of librdkafka for the client properties and the options, which must not contradict each other."""
    settings = dict(tuning)
    for option, name in (("group", "group.id"), ("isolation-level", "isolation.level"), ("from-beginning", "auto.offset.reset")):
        if option in arguments:
            value = "earliest" if option == "from-beginning" else arguments.required(option)
            if settings.setdefault(name, value) != value:
                raise UsageError(f"--{option} contradicts the property {name}={settings[name]}")
    if settings.get("auto.offset.reset") == "none":
        settings["auto.offset.reset"] = "error"
    return AS_IN_JAVA | (WITHOUT_INTERNAL_TOPICS if "include" in arguments else {}) | settings


def _start(arguments: Arguments) -> Goal:
    """Return the position at which --partition is read."""
    if arguments.at_most_one(("offset", "from-beginning")) != "offset":
        return EARLIEST if "from-beginning" in arguments else LATEST
    if "partition" not in arguments:
        raise UsageError("--offset needs --partition")
    text = arguments.required("offset")
    named: dict[str, Goal] = {"earliest": EARLIEST, "latest": LATEST}
    return named.get(text.lower()) or Exactly(integer("--offset", text, 0, INT64_MAX))


def _format(arguments: Arguments) -> RecordFormat:
    if arguments.value("formatter") not in (None, *FORMATTERS):
        raise UsageError(f"--formatter {arguments.value('formatter')} is not supported; {SYNTAX.remedy}")
    options = {f"{field}.deserializer": arguments.value(f"{field}-deserializer") for field in ("key", "value")}
    return RecordFormat(arguments.pairs("property") | {name: value for name, value in options.items() if value is not None})
