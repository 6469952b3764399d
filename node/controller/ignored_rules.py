"""Refuses a node that would ignore the users and ACLs of its cluster, unless its setting `authorization` is `none`.

One node without authentication opens the whole cluster, and a lost setting is enough for that. Only the metadata say whether
there are users, so the node decides when it has registered, before it serves any client.

An earlier version allowed such a node. One that ran that way gets a warning, and one that was secured is refused. The earlier
version did not record which it was, so the first start concludes it from what is there, and keeps the result:

    b"access/ran-open" -> b"yes" or b"no"    only on a data directory of an earlier version
"""

import logging

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.metadata.image import Broker, Image
from quorumlog.metadata.records import Record

from ..config import NodeConfig, SecurityProtocol
from .first_users import first_users

logger = logging.getLogger(__name__)

KEY = b"access/ran-open"
YES, NO = b"yes", b"no"
REFUSED_SINCE = 3  # the generation of data directories (raft/identity.py)
PROBLEM = "the cluster has users or ACLs, but no listener of this node authenticates its clients, so anybody could do everything"
NO_USERS = (
    "no client can log in at this node, because the cluster has no users: see docs/features/security.md#if-you-are-locked-out"
)
REMEDY = (
    "restore the node's security settings (with docker-compose, add -f docker-compose.secure.yml), "
    "or set authorization=none if the node is meant to be open"
)


class IgnoredRules:
    """The safety check that refuses to start a node without authentication in a cluster that has users or ACLs.

    The node's process owns it, gives it each image, and calls `check` once.
    """

    def __init__(self, config: NodeConfig, store: KVStore, generation: int) -> None:
        self._config = config
        self._store = store
        self._is_old = generation < REFUSED_SINCE
        self._would_ignore = config.authorization == "auto" and not config.authenticates_clients
        self._registrations: list[Broker] = []  # the last two processes of this node
        self._is_checked = False
        self._is_tolerated = False  # it ran that way with an earlier version
        self.warning: str | None = None  # for /readyz
        if self._is_old and (config.authenticates_clients or config.access_policy.is_enforced):
            self._remember(NO)

    def on_image(self, _old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if self._is_checked:
            self._warn(image)
        elif (own_registration := image.broker(self._config.node_id)) is not None:
            earlier = [
                registration
                for registration in self._registrations
                if registration.incarnation_id != own_registration.incarnation_id
            ]
            self._registrations = [*earlier[-1:], own_registration]

    def check(self, image: Image) -> str | None:
        """Return the reason why the node must not serve clients, or None. `image` is the first one that is current."""
        if self._is_old and self._store.get(KEY) is None:
            self._remember(YES if not _has_rules(image) or self._ran_open() else NO)
        self._is_tolerated = self._store.get(KEY) == YES
        if self._would_ignore and _has_rules(image) and not self._is_tolerated:
            return f"{PROBLEM}: {REMEDY}"
        if self._config.needs_passwords and not image.access.credentials:
            logger.warning(NO_USERS)
        self._is_checked = True
        self._warn(image)
        return None

    def _ran_open(self) -> bool:
        """Infer whether this node ran without authentication under the earlier version.

        The registration of the previous process has the names of its listeners, which are usually their protocols. If they are
        not, a first user shows that the cluster was formatted to be a secured one.
        """
        if len(self._registrations) > 1:
            names = {listener.name for listener in self._registrations[0].listeners}
            present = {listener.name for listener in self._config.listeners}
            if any(name.startswith("SASL") or name == SecurityProtocol.SSL for name in names - present):
                return False
            if names <= {SecurityProtocol.PLAINTEXT}:
                return True
        return not first_users(self._store).changes

    def _warn(self, image: Image) -> None:
        if not (self._would_ignore and _has_rules(image)):
            self.warning = None
        elif self.warning is None:
            outlook = (
                "It starts only because it ran so with an earlier version" if self._is_tolerated else "Its next start is refused"
            )
            self.warning = f"{PROBLEM}: {REMEDY}. {outlook}"
            logger.warning("UNSAFE SETTING: %s", self.warning)

    def _remember(self, value: bytes) -> None:
        if self._store.get(KEY) != value:
            batch = WriteBatch()
            batch.put(KEY, value)
            self._store.write(batch)
            self._store.sync()


def _has_rules(image: Image) -> bool:
    return bool(image.access.credentials or image.access.acls)
