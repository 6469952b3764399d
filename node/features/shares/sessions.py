"""Share sessions: one for each member on each node. A session ends with its connection, and the member's locks end with it."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field

from quorumlog.coordinators.groups.share.groups import MEMBER_ID_CHARACTERS_MAX
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicIdPartition
from quorumlog.wire.workers import manages_own_locks

INITIAL_EPOCH = 0
FINAL_EPOCH = -1
EPOCH_MAX = 2**31 - 1
PARTITIONS_MAX = 20_000  # of one session


@dataclass(slots=True)
class EarlyResponses:
    """A member's permission to skip the wait for records on this node, because another node has summoned it (`summons.py`)."""

    epoch: int = 0  # the member's session epoch at the summoning node
    until: float = 0.0  # when the summons expires; 0 if it is withdrawn
    left: int = 0  # how many more fetches may return at once; refilled when `epoch` changes


@dataclass(slots=True, eq=False)
class ShareSession:
    """The state that one node keeps between the ShareFetch and ShareAcknowledge requests of one member (KIP-932)."""

    group_id: str
    member_id: str
    client: Client
    tenant: str = ""  # the owner of its group; "" for none
    epoch: int = 1  # the epoch that the next request must have
    is_open: bool = True
    wanted: dict[TopicIdPartition, None] = field(default_factory=dict)  # its partitions, in the order of the next read
    used_partitions: dict[TopicIdPartition, None] = field(default_factory=dict)  # where the member may hold locks
    unacknowledged_partitions: set[TopicIdPartition] = field(
        default_factory=set
    )  # in a queue: where it has not acknowledged since its last job
    acknowledgment_deadline: float = 0.0  # when the lock of its last job ends
    served_at: float = 0.0  # when it got its last job
    fetched_at: float = 0.0  # when its last ShareFetch arrived
    early_responses: dict[NodeId, EarlyResponses] = field(default_factory=dict)  # by the node that has summoned the member
    wakes: list[Callable[[], None]] = field(default_factory=list)  # callbacks that wake its waiting fetches

    @property
    def fetches_one_node_at_a_time(self) -> bool:
        """Whether the member's client is librdkafka, which fetches from one node at a time, after it has finished its records."""
        return "rdkafka" in "".join(self.client.software)

    @property
    def may_fetch_ahead(self) -> bool:
        """Whether the member's client may fetch more records while it still processes earlier ones, as franz-go does."""
        return not self.fetches_one_node_at_a_time and self.client.software[0] != "apache-kafka-java"

    @property
    def manages_own_locks(self) -> bool:
        """Whether the member is quorumlog's own share client (`wire/workers.py`)."""
        return manages_own_locks(self.member_id)

    def is_limited_by(self, config: ShareConfig) -> bool:
        """Return whether the node limits the member's locks and chooses their duration: in a queue, for a Kafka client."""
        return config.limits_members and not self.manages_own_locks

    def is_overdue(self, partition_id: TopicIdPartition, now: float) -> bool:
        """Return whether the time for the member's job from a partition is over, without an acknowledgment or a later fetch."""
        return partition_id in self.unacknowledged_partitions and self.fetched_at < self.acknowledgment_deadline < now

    def change(self, added: Iterable[TopicIdPartition], forgotten: Iterable[TopicIdPartition]) -> list[TopicIdPartition]:
        """Add partitions to the session and remove the forgotten ones, and return those that are new.

        Raises INVALID_REQUEST if there would be too many.
        """
        new = dict.fromkeys([partition_id for partition_id in added if partition_id not in self.wanted])
        if len(self.wanted) + len(new) > PARTITIONS_MAX:
            raise ClusterError(ErrorCode.invalid_request, f"a share session can have at most {PARTITIONS_MAX} partitions")
        self.wanted |= new
        for partition_id in forgotten:
            self.wanted.pop(partition_id, None)
        return list(new)

    def on_served(self, partition_id: TopicIdPartition) -> None:
        """Note that the member got records from a partition, and move it to the end of the read order so that it starves none."""
        self.used_partitions[partition_id] = None
        self.wanted[partition_id] = self.wanted.pop(partition_id, None)


class ShareSessions:
    """The share sessions on one node, indexed by member, by connection and by group. `ShareGroupService` owns it.

    One tenant may use all sessions as long as no other needs one. At the limit, the tenant with the most gives up an idle one.
    """

    def __init__(
        self,
        sessions_max: int,
        on_closed: Callable[[ShareSession], None],
        *,
        tenant_of: Callable[[str], str],
        has_locks: Callable[[ShareSession], bool],
    ) -> None:
        self.sessions_max = sessions_max
        self.full_at = float("-inf")  # when the limit last refused or ended a session, by the loop's time
        self._on_closed = on_closed
        self._tenant_of = tenant_of
        self._has_locks = has_locks
        self._of_tenants: dict[str, dict[ShareSession, None]] = {}
        self._sessions: dict[tuple[str, str], ShareSession] = {}
        self._of_clients: dict[Client, dict[ShareSession, None]] = {}
        self._of_groups: dict[str, dict[ShareSession, None]] = {}

    def __iter__(self) -> Iterator[ShareSession]:
        return iter(self._sessions.values())

    def __len__(self) -> int:
        return len(self._sessions)

    def open_or_advance(self, group_id: str | None, member_id: str | None, epoch: int, client: Client) -> ShareSession:
        """Return the session of a request: open a new one for epoch 0, and otherwise check and advance its epoch.

        After a request with the final epoch, the caller closes the session. Raises ClusterError.
        """
        if not group_id or not member_id or len(member_id) > MEMBER_ID_CHARACTERS_MAX:
            reason = f"the request needs a group id, and a member id of at most {MEMBER_ID_CHARACTERS_MAX} characters"
            raise ClusterError(ErrorCode.invalid_request, reason)
        session = self._sessions.get((group_id, member_id))
        if epoch == INITIAL_EPOCH:
            return self._open(ShareSession(group_id, member_id, client, self._tenant_of(group_id)), session)
        if session is None:
            raise ClusterError(ErrorCode.share_session_not_found, f"member {member_id} has no share session on this node")
        if epoch not in (session.epoch, FINAL_EPOCH):
            raise ClusterError(
                ErrorCode.invalid_share_session_epoch, f"the share session epoch is {epoch}; expected {session.epoch}"
            )
        session.epoch = session.epoch % EPOCH_MAX + 1
        if session.client is not client:
            self._remove(session)
            session.client = client
            self._add(session)
        return session

    def _open(self, session: ShareSession, replaced: ShareSession | None) -> ShareSession:
        """Register a new session in place of the member's previous one, if any. Raises ClusterError at the limit of sessions."""
        if replaced is not None:  # the member keeps its locks
            self._remove(replaced)
            replaced.is_open = False
            session.used_partitions = replaced.used_partitions
        elif len(self._sessions) >= self.sessions_max:
            self._make_room(session.tenant)
        self._add(session)
        return session

    def _make_room(self, tenant: str) -> None:
        """Close the newest session without locks of the tenant that has the most. Raises ClusterError if that is not fair."""
        self.full_at = asyncio.get_running_loop().time()
        largest = max(self._of_tenants.values(), key=len, default={})
        is_fair = len(largest) > len(self._of_tenants.get(tenant, ())) + 1
        idle = next((session for session in reversed(largest) if not self._has_locks(session)), None) if is_fair else None
        if idle is None:
            reason = f"this node has {self.sessions_max} share sessions (group.share.max.share.sessions)"
            raise ClusterError(ErrorCode.share_session_limit_reached, reason)
        self.close(idle)

    def close(self, session: ShareSession) -> None:
        if session.is_open:
            session.is_open = False
            self._remove(session)
            self._on_closed(session)

    def find(self, group_id: str, member_id: str) -> ShareSession | None:
        return self._sessions.get((group_id, member_id))

    def of(self, client: Client) -> list[ShareSession]:
        """Return the sessions of one client connection."""
        return list(self._of_clients.get(client, ()))

    def in_group(self, group_id: str) -> Collection[ShareSession]:
        return self._of_groups.get(group_id, ())

    def on_disconnected(self, client: Client) -> None:
        for session in self.of(client):
            self.close(session)

    def _add(self, session: ShareSession) -> None:
        self._sessions[session.group_id, session.member_id] = session
        self._of_clients.setdefault(session.client, {})[session] = None
        self._of_groups.setdefault(session.group_id, {})[session] = None
        self._of_tenants.setdefault(session.tenant, {})[session] = None

    def _remove(self, session: ShareSession) -> None:
        del self._sessions[session.group_id, session.member_id]
        _remove_from(self._of_clients, session.client, session)
        _remove_from(self._of_groups, session.group_id, session)
        _remove_from(self._of_tenants, session.tenant, session)


def _remove_from[Key](index: dict[Key, dict[ShareSession, None]], key: Key, session: ShareSession) -> None:
    del index[key][session]
    if not index[key]:
        del index[key]
