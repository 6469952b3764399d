"""One cycle of a mirror's sync: what its steps share, and the problems and differences that they find."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager
from typing import NamedTuple

from quorumlog.host.ports import PeerGone
from quorumlog.metadata.configs.mirror import HIDDEN_GROUPS, RUNNING, MirrorConfig, state_of, topics_of
from quorumlog.metadata.image import Endpoint, Image
from quorumlog.metadata.requests import Reply
from quorumlog.metadata.requests import Request as ControllerRequest
from quorumlog.wire.acls import Operation, is_unauthorized
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.regex import compiled

from ..feature import NodeParts
from .source import CONTROLLER_TIMEOUT_S, SourceCluster, SourceError, SourceReplaced, check, is_quorumlog

PROBLEMS_MAX = 100
RESOURCES_AT_ONCE = 200


class CopiedEnds(NamedTuple):
    """How far a mirror's partitions are copied: their high watermarks here, and the time up to which they are complete."""

    # Only for copies that agree with the source. Elsewhere, the source's offsets may refer to other records.
    offsets: Mapping[TopicPartition, Offset]
    complete_at: float  # all that the source had at this time is here
    stopped: Set[TopicPartition] = frozenset()


class SourceGroup(NamedTuple):
    """A consumer group or share group in the source cluster, with the address of its coordinator."""

    coordinator: Endpoint
    protocol_type: str
    state: str = ""  # empty before Kafka 2.6


class SyncCycle:
    """The context of one cycle of a mirror's sync: access to both clusters, and the problems and differences found.

    Each step of the sync gets it as a parameter. Its requests raise SourceError, ClusterError and PeerGone, which
    `recording_problems` records.
    """

    def __init__(
        self, name: str, config: MirrorConfig, parts: NodeParts, source: SourceCluster, ends: Callable[[], Awaitable[CopiedEnds]]
    ) -> None:
        self.mirror = name
        self.config = config
        self.parts = parts
        self.source = source
        self.ends = ends
        self.began_at = parts.host.clock.now()
        self.problems: list[str] = []  # failures that may be temporary; a promotion waits until there are none
        self.differences: list[str] = []  # differences from the source that the mirror does not remove
        self.omissions: list[str] = []  # the source's topics and groups that the mirror leaves out or cannot see
        self.kept_settings: list[str] = []  # settings that topics inherit at the source, but keep as their own here
        self.metadata_differences = 0  # the number of those that are not about the positions of groups
        self.source_change: SourceReplaced | None = None  # why the source is taken for another cluster
        self._pattern = compiled(config.groups_pattern, "groups.pattern")
        self._groups: dict[str, SourceGroup] | None = None
        self._is_source_quorumlog: bool | None = None
        self._source_topics: dict[str, Struct] | None = None
        self._cluster_operations: int | None = None

    @contextmanager
    def recording_problems(self, subject: str) -> Iterator[None]:
        """Catch a failed request in the `with` block, and record it as a problem of `subject`, so that the cycle continues."""
        try:
            yield
        except (SourceError, ClusterError, PeerGone) as error:
            if isinstance(error, SourceReplaced):
                self.source_change = error
            self.add_problem(f"{subject}: {error.message if isinstance(error, ClusterError) else error}")

    def add_problem(self, problem: str) -> None:
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(problem)

    # --- this cluster

    @property
    def image(self) -> Image:
        return self.parts.leading.cluster.image

    def topics(self) -> set[str]:
        """Return the names of the topics that the mirror is still copying. Consumers may already read the others here."""
        return {topic for topic in topics_of(self.image, self.mirror) if state_of(self.image, self.mirror, topic) == RUNNING}

    def selects(self, group_id: str) -> bool:
        """Return whether the group matches the mirror's `groups.pattern`."""
        return bool(self._pattern.fullmatch(group_id))

    async def request_controller(self, request: ControllerRequest) -> Reply:
        """Send a request to this cluster's controller, and return its reply."""
        return await self.parts.controller.request(request, timeout_s=CONTROLLER_TIMEOUT_S)

    # --- the source

    async def is_source_quorumlog(self) -> bool:
        """Return whether the source is a cluster of quorumlog. That is requested once per cycle."""
        if self._is_source_quorumlog is None:
            self._is_source_quorumlog = await is_quorumlog(self.source.send_to_contact)
        return self._is_source_quorumlog

    async def source_topics(self) -> dict[str, Struct]:
        """Return the metadata of all topics that the source shows, by name. They are listed once per cycle."""
        if self._source_topics is None:
            self._source_topics = await self.source.topics(None)
        return self._source_topics

    async def groups(self) -> dict[str, SourceGroup]:
        """Return the source's groups that match `groups.pattern`, by id. They are listed once per cycle."""
        if self._groups is None:
            await self.source.topics(())
            self._groups = {}
            for broker_id, endpoint in sorted(self.source.brokers.items()):
                with self.recording_problems(f"the groups of the source's broker {broker_id}"):
                    listed = await self.source.send(endpoint, OutgoingRequest(ApiKey.LIST_GROUPS, {}))
                    check(listed.error_code, "the list of groups")
                    selected = (group for group in listed.groups if self.selects(group.group_id))
                    self._groups |= {
                        group.group_id: SourceGroup(endpoint, group.protocol_type, group.group_state) for group in selected
                    }
            if self.parts.is_controller() and await self.lacks_on_cluster(Operation.DESCRIBE):
                self.differences.append(HIDDEN_GROUPS)
        return self._groups

    async def lacks_on_cluster(self, operation: Operation) -> bool:
        """Return whether the source says that the mirror's user lacks this permission on the cluster."""
        if not await self.source.offers(ApiKey.DESCRIBE_CLUSTER):
            return False
        if self._cluster_operations is None:
            request = OutgoingRequest(ApiKey.DESCRIBE_CLUSTER, {"include_cluster_authorized_operations": True})
            self._cluster_operations = int((await self.source.send_to_contact(request)).cluster_authorized_operations)
        return is_unauthorized(self._cluster_operations, operation)

    async def settings(self, resource_type: int, names: Sequence[str], keys: Sequence[str] | None = None) -> dict[str, Struct]:
        """Describe the settings of these resources at the source, and return the results by name, with unchecked error codes."""
        resources = [{"resource_type": resource_type, "resource_name": name, "configuration_keys": keys} for name in names]
        results: dict[str, Struct] = {}
        for start in range(0, len(names), RESOURCES_AT_ONCE):
            request = OutgoingRequest(ApiKey.DESCRIBE_CONFIGS, {"resources": resources[start : start + RESOURCES_AT_ONCE]})
            results |= {result.resource_name: result for result in (await self.source.send_to_contact(request)).results}
        return results
