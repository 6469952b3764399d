"""`Admin`: one client for everything but producing and consuming. It works with any cluster that speaks Kafka's protocol."""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Self

from .metadata import Metadata
from .settings.servers import Servers, servers_of
from .topics import Topics
from .transport import Transport

if TYPE_CHECKING:
    from .acls import Acls
    from .balance import Balance
    from .configs import Configs
    from .delays import Delays
    from .features import Features
    from .groups import Groups
    from .logs import Logs
    from .moves import Moves
    from .nodes import Nodes
    from .queues import Queues
    from .quorum import Quorum
    from .quotas import Quotas
    from .shares import Shares
    from .tenants import Tenants
    from .tokens import Tokens
    from .transactions import Transactions
    from .users import Users

TIMEOUT_S = 15.0  # longer than a failover and the election of a controller take


class Admin:
    """A client of one cluster. Several threads may use it. Close it, or use it in a `with` statement.

    ```python
    with Admin("127.0.0.1:19092") as admin:
        topic = admin.topics.create("orders", partitions=6)
        print(admin.topics.watermarks(topic.places()))
    ```

    Args:
        servers: Addresses, in a list or separated by commas; or client properties, as in a file for `--command-config`.
        timeout_s: How long each call retries transient errors. A cluster that has never responded is not waited for.
        needs_quorum: If false, a cluster without a quorum is used, too. Its metadata may be old.
        client_id: The name of the client in logs and quotas.
    """

    def __init__(
        self,
        servers: str | Sequence[str] | Mapping[str, object] | Servers,
        *,
        timeout_s: float = TIMEOUT_S,
        needs_quorum: bool = True,
        client_id: str = "quorumlog-admin",
    ) -> None:
        self.servers = servers_of(servers)
        self.transport = Transport(self.servers, client_id=client_id, timeout_s=timeout_s, needs_quorum=needs_quorum)
        self.topics = Topics(self.transport)

    @cached_property
    def configs(self) -> "Configs":
        """The API for the settings of topics, brokers and groups."""
        from .configs import Configs

        return Configs(self.transport)

    @cached_property
    def groups(self) -> "Groups":
        """The API for groups of all types, and for the offsets of consumer groups."""
        from .groups import Groups

        return Groups(self.transport)

    @cached_property
    def shares(self) -> "Shares":
        """The API for the positions and deliveries of share groups."""
        from .shares import Shares

        return Shares(self.transport)

    @cached_property
    def queues(self) -> "Queues":
        """The API for job queues."""
        from .queues import Queues

        return Queues(self.transport, self.topics, self.configs)

    @cached_property
    def acls(self) -> "Acls":
        """The API for access control lists."""
        from .acls import Acls

        return Acls(self.transport)

    @cached_property
    def quotas(self) -> "Quotas":
        """The API for the quotas of users, clients and addresses."""
        from .quotas import Quotas

        return Quotas(self.transport)

    @cached_property
    def tenants(self) -> "Tenants":
        """The API for tenants: teams that share the cluster."""
        from .tenants import Tenants

        return Tenants(self.transport, self.topics, self.configs)

    @cached_property
    def users(self) -> "Users":
        """The API for users that log in with a password."""
        from .users import Users

        return Users(self.transport)

    @cached_property
    def tokens(self) -> "Tokens":
        """The API for delegation tokens."""
        from .tokens import Tokens

        return Tokens(self.transport)

    @cached_property
    def moves(self) -> "Moves":
        """The API for reassignments of partitions, their throttles, and elections of leaders."""
        from .moves import Moves

        return Moves(self.transport, self.topics, self.configs, self.logs)

    @cached_property
    def logs(self) -> "Logs":
        """The API for the logs on the disks, their compaction and their verification."""
        from .logs import Logs

        return Logs(self.transport, self.topics, self.configs)

    @cached_property
    def delays(self) -> "Delays":
        """The API for delayed records that are not due yet."""
        from .delays import Delays

        return Delays(self.transport, self.topics, self.configs)

    @cached_property
    def transactions(self) -> "Transactions":
        """The API for transactions and producers."""
        from .transactions import Transactions

        return Transactions(self.transport)

    @cached_property
    def nodes(self) -> "Nodes":
        """The API for listing, draining and decommissioning nodes."""
        from .nodes import Nodes

        return Nodes(self.transport, self.topics, self.configs)

    @cached_property
    def quorum(self) -> "Quorum":
        """The API for the voters of the metadata quorum."""
        from .quorum import Quorum

        return Quorum(self.transport)

    @cached_property
    def features(self) -> "Features":
        """The API for feature levels, which decide the formats that the nodes use among themselves."""
        from .features import Features

        return Features(self.transport)

    @cached_property
    def balance(self) -> "Balance":
        """The API for balancing replicas and leaders across the nodes."""
        from .balance import Balance

        return Balance(self.transport, self.topics, self.configs, self.moves)

    def metadata(self, topics: Iterable[str] | None = None) -> Metadata:
        """Return the brokers in service, and the metadata of these topics or of all."""
        return self.topics.metadata(topics)

    def close(self) -> None:
        self.transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
