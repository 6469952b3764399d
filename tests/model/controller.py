"""The controller's shell: it passes each request to the product's decision, and sends the new metadata to the nodes."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from quorumlog.metadata import brokers
from quorumlog.metadata.draft import ControllerConfig, Draft
from quorumlog.metadata.elections import move_to_preferred
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.replicas.handovers import hand_over
from quorumlog.metadata.replicas.isr import alter_isr, report_damage
from quorumlog.metadata.requests import AlterIsr, BrokerHeartbeat, HandoverRequest, RegisterBroker, ReportDamage, Request
from quorumlog.metadata.sessions import Sessions
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId
from tests.metadata import given

from .messages import NODES, Message, Silence, Update
from .snapshots import Action, action

TOPIC = "events"
MIN_INSYNC_REPLICAS = 2
FIRST_STATE = given.state(NODES)
FIRST_BROKER_EPOCH = 10
_CONFIG = ControllerConfig()
_FIRST_IMAGE = given.image_of(NODES, [FIRST_STATE], min_isr=MIN_INSYNC_REPLICAS)


class ControllerFacts(NamedTuple):
    state: PartitionState
    live: frozenset[NodeId]


class Controller:
    """A controller that never fails. It keeps only the part of the image that can change."""

    def __init__(self) -> None:
        self.outbox: list[tuple[int, Message]] = []
        self.state = FIRST_STATE
        self.live = frozenset(NODES)
        self.broker_epochs: dict[NodeId, BrokerEpoch] = dict.fromkeys(NODES, FIRST_BROKER_EPOCH)

    def facts(self) -> ControllerFacts:
        return ControllerFacts(self.state, self.live)

    def actions(self) -> Iterator[Action]:
        yield action("elects the preferred leader", Controller.elect_preferred, cost="elections")

    def after_action(self) -> None:
        """Do nothing, because each decision is complete."""

    def elect_preferred(self) -> None:
        draft = Draft(self._image(), _CONFIG)
        move_to_preferred(draft, draft.partitions(), 1)
        self._publish(draft.image)

    def receive(self, sender: NodeId, message: Request | Silence) -> None:
        image = self._image()
        if isinstance(message, RegisterBroker):  # each node counts for itself, so the order of restarts makes no new states
            image = replace(image, next_broker_epoch=self.broker_epochs[sender] + 1)
        draft = Draft(image, _CONFIG)
        try:
            error_code = self._decide(draft, message)
        except ClusterError as error:
            error_code = error.code
        else:
            image = draft.image
        self._publish(image, *(() if isinstance(message, Silence) else (sender, message, error_code)))

    def _decide(self, draft: Draft, message: Request | Silence) -> ErrorCode:
        sessions = Sessions((), now=0, timeout_s=1)  # the environment decides which brokers are fenced, and when
        match message:
            case Silence(processes):
                brokers.fence(draft, sessions, *(node for node, epoch in processes if epoch == self.broker_epochs[node]))
            case RegisterBroker():
                brokers.register(draft, sessions, message, now=0)
            case BrokerHeartbeat():
                brokers.heartbeat(draft, sessions, message, now=0)
            case AlterIsr():
                return alter_isr(draft, message).partitions[0].error_code
            case HandoverRequest():
                hand_over(draft, message)
            case ReportDamage():
                report_damage(draft, message)
        return ErrorCode.none

    def _image(self) -> Image:
        registered = {
            node: replace(broker, broker_epoch=self.broker_epochs[node], fenced=node not in self.live)
            for node, broker in _FIRST_IMAGE.brokers.items()
        }
        topic = replace(_FIRST_IMAGE.topics[TOPIC], partitions=PersistentMap({0: self.state}))
        return replace(_FIRST_IMAGE, brokers=PersistentMap(registered), topics=PersistentMap({TOPIC: topic}))

    def _publish(
        self, image: Image, sender: NodeId | None = None, request: Request | None = None, error_code: ErrorCode = ErrorCode.none
    ) -> None:
        """Adopt the image, send it to the nodes if it has changed, and respond to the sender of the request."""
        before = self.facts()
        self.state = image.topics[TOPIC].partitions[0]
        self.live = frozenset(image.live_nodes())
        self.broker_epochs = {node: image.brokers[node].broker_epoch for node in NODES}
        for node in NODES:
            if node == sender:
                self.outbox.append((node, Update(self.state, self.live, request, error_code)))
            elif self.facts() != before:
                self.outbox.append((node, Update(self.state, self.live)))
