"""The client matrix's program for confluent-kafka 2.0, limited to the calls that this version has."""

import json
import sys

import confluent_kafka
from confluent_kafka.admin import ConfigResource

from tests.clients.programs.python_confluent import TYPES, ConfluentProgram
from tests.clients.programs.serving import Unsupported, serve
from tests.cluster.libraries import TIMEOUT_S


class OldConfluentProgram(ConfluentProgram):
    def join(self, member, **how):
        if how["protocol"] == "consumer":
            raise Unsupported("this version has only the classic protocol")
        super().join(member, **how)

    def set_config(self, type, name, key, value):  # noqa: A002 (the driver passes it as `type`)
        """Set one config with the legacy AlterConfigs request, which replaces all settings of the resource."""
        if type == "group":
            raise Unsupported("this version has no settings of groups")
        resource = ConfigResource(TYPES[type], name, set_config={key: value})
        self._done(self._admin.alter_configs([resource])[resource])

    def cluster(self):
        metadata = self._admin.list_topics(timeout=TIMEOUT_S)
        addresses = {broker.id: f"{broker.host}:{broker.port}" for broker in metadata.brokers.values()}
        return metadata.cluster_id, addresses, metadata.controller_id

    def _lacking(self, **_arguments):
        raise Unsupported("this version has no such call")

    share_join = delete_records = elect_leader = _lacking


if __name__ == "__main__":
    serve(confluent_kafka.libversion()[0], OldConfluentProgram(sys.argv[1], json.loads(sys.argv[2])))
