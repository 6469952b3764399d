"""The properties of Kafka's Java clients that the wrappers accept, and their translation to those of librdkafka."""

from collections.abc import Mapping

from quorumlog.admin.settings.servers import NAMES, PROPERTY_NAME, UNSUPPORTED
from quorumlog.cli.kafka_tools.arguments import UsageError
from quorumlog.cli.kafka_tools.output import warn

CLIENT_ID = "client.id"
WAITS = ("default.api.timeout.ms", "max.block.ms", "request.timeout.ms")  # the first that is given limits the wait for a broker
OF_PRODUCER = {  # with their names in librdkafka
    "acks": "acks",
    "batch.size": "batch.size",
    "compression.type": "compression.type",
    "delivery.timeout.ms": "message.timeout.ms",
    "enable.idempotence": "enable.idempotence",
    "linger.ms": "linger.ms",
    "max.in.flight.requests.per.connection": "max.in.flight.requests.per.connection",
    "max.request.size": "message.max.bytes",
    "retries": "retries",
}
OF_CONSUMER = {
    name: name
    for name in (
        *("allow.auto.create.topics", "auto.commit.interval.ms", "auto.offset.reset", "client.rack", "enable.auto.commit"),
        *("fetch.max.bytes", "fetch.min.bytes", "group.id", "group.instance.id", "group.protocol", "heartbeat.interval.ms"),
        *("isolation.level", "max.partition.fetch.bytes", "max.poll.interval.ms", "session.timeout.ms"),
    )
}
SERIALIZATION = "org.apache.kafka.common.serialization."
ALWAYS_SO = {  # accepted with these values, which describe what the wrappers do
    "client.dns.lookup": ("use_all_dns_ips",),
    **{
        f"{field}.{role}": (f"{SERIALIZATION}String{role.title()}", f"{SERIALIZATION}ByteArray{role.title()}")
        for field in ("key", "value")
        for role in ("serializer", "deserializer")
    },
}
OF_STORES = ("ssl.truststore.password", "ssl.keystore.password")


def tuning_of(in_file: Mapping[str, str], in_options: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of librdkafka for the properties in `own`, and refuse unknown properties. Raises UsageError.

    One file often serves several tools, so its properties for another kind of client are only named in a warning.
    """
    properties = {**in_file, **in_options}
    others = []
    for name, value in properties.items():
        if name in (*NAMES, *UNSUPPORTED, *OF_STORES, *WAITS, CLIENT_ID, *own) or value in ALWAYS_SO.get(name, ()):
            continue
        if name in in_options or name not in (*OF_PRODUCER, *OF_CONSUMER):
            shown = name if PROPERTY_NAME.fullmatch(name) or name in OF_PRODUCER else "(hidden, because it may be a secret)"
            raise UsageError(f"the property {shown} is not supported; docs/reference/kafka-tools.md lists those that are")
        others.append(name)
    if others:
        warn(f"warning: these properties have no meaning for this tool: {', '.join(others)}")
    return {own[name]: value.strip() for name, value in properties.items() if name in own}


def with_defaults(given: Mapping[str, str], defaults: Mapping[str, str]) -> dict[str, str]:
    """Complete the values of --property with their defaults. Raises UsageError for a name that has no default."""
    for name in given:
        if name not in defaults:
            is_of_client = name in (*NAMES, *OF_PRODUCER, *OF_CONSUMER)
            remedy = "give a client property with --command-property" if is_of_client else f"allowed are {', '.join(defaults)}"
            raise UsageError(f"--property {name} is not supported; {remedy}")
    return {**defaults, **given}
