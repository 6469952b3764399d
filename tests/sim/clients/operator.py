"""A simulated operator that drains and decommissions nodes, and changes the voters and the feature level."""

import asyncio
import random
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from quorumlog.metadata.configs.balance import DATA_ENABLE, GOAL_WEIGHTS, MOVES_MAX, MOVING, RUN, THRESHOLD
from quorumlog.metadata.configs.maintenance import (
    DECOMMISSIONED_NODES,
    DRAINED_NODES,
    NODE_LISTS,
    decommissioned_nodes,
    drained_nodes,
)
from quorumlog.metadata.image import CLUSTER_DEFAULT, Image
from quorumlog.metadata.requests import ConfigOperation
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.levels import FEATURE
from tests.sim.wire import SimWire

from .admin import Admin
from .client import Client
from .connection import ADD_RAFT_VOTER, ELECT_LEADERS, INCREMENTAL_ALTER_CONFIGS, REMOVE_RAFT_VOTER, UPDATE_FEATURES

BROKER, ALL, PREFERRED = 4, "", 0
EMPTIED_WITHIN_S = 1.5  # usually
LEVEL_TRIES, LEVEL_TIMEOUT_MS, LEVEL_PAUSE_S = 20, 1_000, 0.3
VOTER_TRIES, VOTER_TIMEOUT_MS, VOTER_EXTRA_S = 4, 2_000, 16.0


class Operator:
    """A simulated operator that performs one cluster administration task at a time.

    The simulation owns it, and calls `finish` to wait for the last task.
    """

    def __init__(self, wire: SimWire, node_ids: Sequence[int], rng: random.Random) -> None:
        self._admin = Admin(Client("operator", wire, node_ids, rng))
        self._busy = asyncio.Lock()

    async def take_out(self, key: str, node_id: int) -> None:
        """Add a node to the list of drained or decommissioned nodes that the setting `key` holds.

        The cluster may refuse this if no other nodes can take the replicas.
        """
        await self._change({key: ConfigOperation.APPEND}, node_id)

    async def take_back(self, node_id: int) -> None:
        await self._change(dict.fromkeys(NODE_LISTS, ConfigOperation.SUBTRACT), node_id)

    async def hand_over(self, node_id: int, *, through: int, step_s: float) -> None:
        """Drain a node, undrain it, and elect the preferred leaders. If a step fails, the node may stay drained."""
        requests = (
            (INCREMENTAL_ALTER_CONFIGS, _alteration([(DRAINED_NODES, ConfigOperation.APPEND, str(node_id))])),
            (INCREMENTAL_ALTER_CONFIGS, _alteration([(DRAINED_NODES, ConfigOperation.SUBTRACT, str(node_id))])),
            (ELECT_LEADERS, {"election_type": PREFERRED, "topic_partitions": None, "timeout_ms": LEVEL_TIMEOUT_MS}),
        )
        async with self._busy:
            with suppress(ConnectionError):
                connection = await self._admin.client.reach(through)
                for (api_key, body), pause_s in zip(requests, (step_s, step_s, 0.0), strict=True):
                    await asyncio.sleep(pause_s)
                    await connection.ask(api_key, body)

    async def balance(self, moves_max: int, empty: int) -> None:
        """Empty the node `empty`, and enable automatic balancing at the lowest threshold, so that replicas move back.

        Traffic has no weight, because its end would otherwise trigger further moves.
        """
        await self.take_out(DECOMMISSIONED_NODES, empty)
        await asyncio.sleep(EMPTIED_WITHIN_S)
        await self.take_back(empty)
        values = {DATA_ENABLE: "true", THRESHOLD: "4", MOVES_MAX: str(moves_max), GOAL_WEIGHTS: "replicas:1,leaders:1,disk:2"}
        await self._alter([(key, ConfigOperation.SET, value) for key, value in values.items()])

    async def end_balance(self) -> None:
        await self._alter([(key, ConfigOperation.DELETE, None) for key in (DATA_ENABLE, RUN)])

    async def add_voter(self, node_id: int) -> None:
        await self._change_voters(ADD_RAFT_VOTER, node_id, {"timeout_ms": VOTER_TIMEOUT_MS, "listeners": []})

    async def remove_voter(self, node_id: int) -> None:
        await self._change_voters(REMOVE_RAFT_VOTER, node_id, {})

    async def change_level(self, level: int, kind: int) -> None:
        """Request a change of the cluster's feature level, and retry because it is refused while a node is old or down."""
        update = {"feature": FEATURE, "max_version_level": level, "upgrade_type": kind}
        async with self._busy:
            for _ in range(LEVEL_TRIES):
                with suppress(ConnectionError):
                    connection = await self._admin.client.reach_any()
                    answer = await connection.ask(UPDATE_FEATURES, {"timeout_ms": LEVEL_TIMEOUT_MS, "feature_updates": [update]})
                    if not answer.error_code:
                        return
                await asyncio.sleep(LEVEL_PAUSE_S)

    async def _change_voters(self, api_key: int, node_id: int, more: dict[str, Any]) -> None:
        """Send a request to add or remove a voter, retrying a few times after timeouts and lost connections.

        The cluster may refuse the change, for example if too few voters are up.
        """
        body = {"cluster_id": None, "voter_id": node_id, "voter_directory_id": NO_TOPIC_ID} | more
        async with self._busy:
            for _ in range(VOTER_TRIES):
                try:
                    connection = await self._admin.client.reach_any()
                    answer = await connection.ask(api_key, body, extra_s=VOTER_EXTRA_S)
                except ConnectionError:
                    pass
                else:
                    if answer.error_code != ErrorCode.request_timed_out:
                        return
                await asyncio.sleep(self._admin.client.backoff_s())

    async def finish(self) -> None:
        async with self._busy:
            await self._admin.close()

    async def _change(self, operations: dict[str, ConfigOperation], node_id: int) -> None:
        await self._alter([(key, how, str(node_id)) for key, how in operations.items()])

    async def _alter(self, settings: Sequence[tuple[str, ConfigOperation, str | None]]) -> None:
        async with self._busy:
            await self._admin._retry_until_done(
                INCREMENTAL_ALTER_CONFIGS, _alteration(settings), lambda answer: answer.responses[0], ErrorCode.policy_violation
            )


def _alteration(settings: Sequence[tuple[str, ConfigOperation, str | None]]) -> dict[str, Any]:
    changes = [{"name": key, "config_operation": how, "value": value} for key, how, value in settings]
    return {"resources": [{"resource_type": BROKER, "resource_name": ALL, "configs": changes}], "validate_only": False}


def still_used(image: Image) -> str | None:
    """Describe a partition that a drained node needlessly leads or a decommissioned node holds, or return None."""
    drained, gone = drained_nodes(image), decommissioned_nodes(image)
    for topic in image.topics.values():
        for number, state in topic.partitions.items():
            if state.leader in drained and not drained.issuperset(state.isr):
                return f"{topic.name}-{number} is led by {state.leader}, which is drained, and {state.isr} are in sync"
            if not gone.isdisjoint(state.replicas) and len(state.target) <= len(set(image.brokers) - drained):
                return f"{topic.name}-{number} is on {state.replicas}, and {sorted(gone)} are decommissioned"
    return None


def is_balanced_continuously(image: Image) -> bool:
    """Return whether automatic balancing is configured and no node is decommissioned."""
    return DATA_ENABLE in image.broker_configs.get(CLUSTER_DEFAULT, {}) and not decommissioned_nodes(image)


def still_uneven(image: Image) -> str | None:
    """Describe a running balancer move or replicas that needlessly share a host or rack, or return None."""
    settings: Mapping[str, str] = image.broker_configs.get(CLUSTER_DEFAULT, {})
    if RUN in settings:
        return f"the balancer is moving {settings.get(MOVING, 'nothing')}"
    brokers = {node: broker for node, broker in image.brokers.items() if node not in drained_nodes(image)}
    hosts = {node: broker.host or node for node, broker in brokers.items()}
    racks = {node: broker.rack for node, broker in brokers.items()}
    for topic in image.topics.values():
        for number, state in topic.partitions.items():
            if not brokers.keys() >= set(state.replicas):
                continue
            for kind, places in (("host", hosts), ("rack", racks)):
                used = [places[node] for node in state.replicas]
                if len(set(used)) < len(used) and not set(places.values()) <= set(used):
                    return f"{topic.name}-{number} is on {state.replicas}, in {kind}s {used}, and another {kind} is free"
    return None


def placements(image: Image) -> dict[tuple[str, int], tuple[int, ...]]:
    return {(topic.name, number): state.replicas for topic in image.topics.values() for number, state in topic.partitions.items()}
