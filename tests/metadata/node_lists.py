"""Changes the lists of drained and decommissioned nodes in the metadata tests."""

from quorumlog.metadata.controller import Controller
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.errors import ErrorCode

ADD, REMOVE = ConfigOperation.APPEND, ConfigOperation.SUBTRACT


def change(controller: Controller, key: str, operation: ConfigOperation, nodes: str, broker: str = "") -> ErrorCode:
    request = AlterConfigs((ResourceChanges(ResourceKind.BROKER, broker, (ConfigChange(key, operation, nodes),)),))
    reply = controller.decide(request, 0.1).reply
    assert isinstance(reply, AlterConfigsReply)
    return reply.resources[0].error_code
