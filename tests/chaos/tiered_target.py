"""A local chaos target with tiered topics and a real S3 server. The server and the nodes listen on loopback."""

import os
import shutil
from collections.abc import Mapping, Sequence

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.chaos.local_target import START_TIMEOUT_S, LocalTarget
from tests.chaos.targets import Ability, TargetError
from tests.support import seaweed

SETTINGS = {"remote_upload_interval_ms": "1000", "remote_object_bytes": "100000", "retention_check_interval_ms": "500"}
CONFIGS = {"remote.storage.enable": "true", "local.retention.ms": "1000"}


class TieredTarget(LocalTarget):
    name = "tiered"

    def __init__(self, settings: Mapping[str, str]) -> None:
        if (program := shutil.which("weed")) is None:
            raise TargetError("the S3 server `weed` is not in the PATH (conda-forge's package seaweedfs)")
        self._program = program
        self.objects: seaweed.Seaweed | None = None
        super().__init__({**SETTINGS, **settings})

    @property
    def abilities(self) -> frozenset[Ability]:
        return super().abilities | {Ability.OBJECTS}

    def start(self) -> None:
        (self.directory / "s3").mkdir()
        self.objects = seaweed.Seaweed(self._program, self.directory / "s3")
        self._settings["remote_storage_url"] = self.objects.url("chaos")
        os.environ |= seaweed.environment()
        super().start()

    def tier(self, topics: Sequence[str]) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        entries = [ConfigEntry(*pair, incremental_operation=AlterConfigOpType.SET) for pair in CONFIGS.items()]
        resources = [ConfigResource("topic", topic, incremental_configs=entries) for topic in topics]
        for altered in admin.incremental_alter_configs(resources).values():
            altered.result(START_TIMEOUT_S)

    def close(self) -> None:
        if self.objects is not None:
            self.objects.close()
        super().close()

    def _try_create_network(self) -> None:
        return None
