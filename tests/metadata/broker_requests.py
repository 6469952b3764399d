"""Builds the registrations, heartbeats and fencing records of brokers."""

from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import Endpoint
from quorumlog.metadata.records import BrokerChange
from quorumlog.metadata.requests import BrokerHeartbeat, BrokerHeartbeatReply, RegisterBroker

from .given import uuid


def registration(node_id: int, incarnation: int, *, disk: int = 0) -> RegisterBroker:
    return RegisterBroker(
        node_id, uuid(incarnation), uuid(disk or node_id), Endpoint(f"kafka{node_id}", 9092), Endpoint(f"peer{node_id}", 9192)
    )


def fenced(node_id: int, epoch: int) -> BrokerChange:
    return BrokerChange(node_id, epoch, fenced=True, in_shutdown=False)


def beat(controller: Controller, node_id: int, now: float, *, want_shutdown: bool = False) -> BrokerHeartbeatReply:
    epoch = controller.image.brokers[node_id].broker_epoch
    reply = controller.decide(BrokerHeartbeat(node_id, epoch, caught_up=True, want_shutdown=want_shutdown), now).reply
    assert isinstance(reply, BrokerHeartbeatReply)
    return reply
