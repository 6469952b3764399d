"""A helper that changes a group's settings through confluent-kafka."""

from collections.abc import Mapping

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

TIMEOUT_S = 30


def configure_group(bootstrap: str, group: str, settings: Mapping[str, str]) -> None:
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in settings.items()]
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    (future,) = admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=entries)]).values()
    future.result(TIMEOUT_S)
