"""The conditions of a simulated cluster that a run waits for."""

from typing import TYPE_CHECKING

from quorumlog.wire.batches import BatchError, check_crc, iterate_headers
from tests.sim.clients.operator import placements, still_uneven, still_used
from tests.sim.machine import FIRST_PORT

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster

BALANCE_RESTS_S = 12.0  # the balancer looks every 5 s


class Conditions:
    """Checks of a simulated cluster's state, each of which describes what is still missing or returns None."""

    def __init__(self, world: SimulatedCluster) -> None:
        self._world = world
        self._rotten: dict[tuple[int, str], None] = {}  # (node, directory of a log)
        self._placed: tuple[dict[tuple[str, int], tuple[int, ...]], float] = {}, 0.0  # replicas, and since when

    def on_rotten(self, node_id: int, path: str) -> None:
        self._rotten[node_id, path.rpartition("/")[0]] = None

    def all_registered(self) -> str | None:
        for machine in self._world.machines.values():
            if machine.node is None:
                return f"node {machine.node_id} is down"
            if (lack := machine.node.not_ready()) is not None:
                return f"node {machine.node_id}: {lack}"
        return None

    def all_found(self) -> str | None:
        """Describe a node that has a stale address for a voter, or return None if all addresses are current.

        An existing connection can hide a stale address until it breaks.
        """
        voters = self._world.present_voters()
        for machine in self._world.machines.values():
            if machine.node is None:
                continue
            for voter in voters:
                used, port = machine.node.addresses.of(voter), self._world.machines[voter].port
                if used is None or used.port != port:
                    return f"node {machine.node_id} looks for voter {voter} at {used}, and it listens at port {port}"
        return None

    def all_moves_logged(self) -> str | None:
        """Describe a voter that has moved, and whose metadata log lacks its new address, or return None.

        Its registration as a broker hides this only while the quorum has a leader.
        """
        for voter in self._world.present_voters():
            machine = self._world.machines[voter]
            if machine.node is not None and machine.port != FIRST_PORT:
                logged = machine.node.addresses.logged.get(voter)
                if logged is None or logged.port != machine.port:
                    return f"voter {voter} listens at port {machine.port}, and its log has {logged}"
        return None

    def out_of_service(self) -> str | None:
        return "no node lives" if (image := self._world.image()) is None else still_used(image)

    def rests(self) -> str | None:
        """Return None if no replica has moved recently and the balancer is done, or else describe what is pending."""
        if (image := self._world.image()) is None:
            return "no node lives"
        if (placed := placements(image)) != self._placed[0]:
            self._placed = placed, self._world.loop.now
        rests_s = self._world.loop.now - self._placed[1]
        return f"the last move was {rests_s:.1f} s ago" if rests_s < BALANCE_RESTS_S else still_uneven(image)

    def all_in_sync(self) -> str | None:
        if (image := self._world.image()) is None:
            return "no node lives"
        for topic in image.topics.values():
            for number, state in topic.partitions.items():
                if set(state.isr) != set(state.replicas) or state.leader < 0:
                    return f"{topic.name}-{number}: leader {state.leader}, in sync {state.isr} of {state.replicas}"
        return None

    def all_led(self) -> str | None:
        """Return the name of a partition that has no active leader with a fully committed log, or None.

        During a handover, the metadata names a leader that has not taken over yet, or that lacks the last high watermark.
        """
        model = self._world.watch.model
        for key in model.states:
            copies = [copy for copy in model.copies.get(key, {}).values() if not copy.is_frozen]
            if not any(copy.is_leading and copy.stand.high_watermark == copy.stand.log_end for copy in copies):
                return f"{model.newest.topic_names[key[0]]}-{key[1]}"
        return None

    def all_scrubbed(self) -> str | None:
        """Describe a corrupt batch that remains in a closed segment of a corrupted log, or return None.

        This reads the disks directly, because no client reads every replica.
        """
        for node_id, directory in self._rotten:
            disk = self._world.machines[node_id].disk
            for name in disk.list(directory)[:-1]:
                data = disk.read_file(f"{directory}/{name}")
                try:
                    for position, header in iterate_headers(data):
                        check_crc(data[position : position + header.size], header)
                except BatchError as error:
                    return f"node {node_id}, {directory}/{name}: {error}"
        return None
