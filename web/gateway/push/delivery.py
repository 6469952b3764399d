"""The delivery of one subscription by one gateway.

run: probe the receiver -> join the group with a ShareClient -> _on_locked -> _dispatch -> _post -> ShareClient.acknowledge

The nodes count the attempts, and keep the backoff, the order and the dead letters. While the receiver cannot be reached,
the gateway stays out of the group. So an outage uses up no attempts, and a gateway that can reach it gets the records.
"""

import asyncio
import contextlib
import sys
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple
from uuid import UUID

from quorumlog.admin import Admin, AdminError, NotFound
from quorumlog.admin.metadata import read_metadata
from quorumlog.admin.sharing.client import ShareClient
from quorumlog.admin.sharing.locked import ACCEPT, LockedRecord, reject, release
from quorumlog.admin.sharing.member import ShareGroupMember
from quorumlog.admin.sharing.schedule import NodeLimits
from quorumlog.admin.subscriptions.identity import Origins, read_origins
from quorumlog.admin.subscriptions.stored import RUNNING, Secrets, StoredSubscription, find_subscription
from quorumlog.host.waiting import pause_after

from .flow import OVERLOADED, PAUSE_MAX_S, PAUSE_MIN_S, Flow, retry_after_s
from .message import HEADER_BYTES_MAX, is_wanted, message_of
from .metrics import NO_RESPONSE, UNREACHABLE, Metrics
from .outages import Outages
from .receiver import NoResponse, ReceiverClient, ReceiverResponse, ReceiverUnreachable
from .reports import Reports
from .waiting import WaitingQueues

GONE = 410
RETRY_S = 0.5
UNREACHABLE_S = 30.0  # after this time, the records go back to the group
PROBE_S = 10.0  # well below that, so that an idle gateway does not take the records that another one returns
DRAIN_S = 5.0  # for the open requests, when the delivery stops
CONFIRM_S = 5.0  # then, for the acknowledgments
DEMAND_S = 0.25  # the longest time between two updates of the demand
HELD_MAX, HELD_BYTES_MAX = 2_000, 16 << 20  # from one node
CLIENT_ID = "quorumlog-push"


class Feed(NamedTuple):
    """Where a record has come from."""

    client: ShareClient
    node: str


class SubscriptionDelivery:
    """Pushes the records of one subscription to its URL, as a member of its share group.

    The `Pusher` awaits `run`, calls `confirm` periodically, and finally calls `stop`.
    """

    def __init__(
        self,
        admin: Admin,
        subscription: StoredSubscription,
        secrets: Secrets,
        receiver: ReceiverClient,
        reports: Reports,
        metrics: Metrics,
    ) -> None:
        self.subscription = subscription
        self.secrets = secrets
        self._admin = admin
        self._receiver = receiver
        self._reports = reports
        self._metrics = metrics
        self.outages = Outages()
        self._threads = ThreadPoolExecutor(1, "push")
        self._flow = Flow(subscription.concurrency_max)
        self._loop = asyncio.get_running_loop()
        self._origins = Origins({})
        self._client: ShareClient | None = None  # while it takes records
        self._has_partitions = False  # since it has joined
        self._waiting = WaitingQueues[Feed]()
        self._refill_at: dict[Feed, int] = {}  # for each feed without demand: the queued count at which it has some again
        self._posts: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._tasks: asyncio.TaskGroup | None = None  # while it takes records
        self._unreachable_since: float | None = None
        self._needs_attention = asyncio.Event()
        self._is_stopped = False
        self._expiry: asyncio.TimerHandle | None = None
        self._confirmed_until = 0.0

    def confirm(self, subscription: StoredSubscription, secrets: Secrets, *, until: float) -> None:
        """Update the subscription and its secrets, and allow the delivery to continue until the loop time `until`.

        Without another confirmation it stops then, because the subscription may have been paused or deleted.
        """
        self.subscription = subscription
        self.secrets = secrets
        self._confirmed_until = until
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = self._loop.call_at(until, self._on_expiry)

    def _on_expiry(self) -> None:
        self._reports.on_failure("a gateway has stopped pushing, because it cannot read the subscriptions; its log has the cause")
        self.stop()

    def stop(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        self._is_stopped = True
        self._needs_attention.set()

    async def run(self) -> None:
        """Deliver records until `stop` is called. While the receiver is unreachable, probe it with a growing pause."""
        failures = 0
        try:
            while not self._is_stopped:
                try:
                    await self._receiver.probe()
                except ReceiverUnreachable as error:
                    if not await self._in_thread(self._has_members):
                        self._on_unreachable(error, self._loop.time())
                    failures += 1
                    await self._wait(pause_after(failures, first_s=RETRY_S, max_s=PAUSE_MAX_S))
                else:
                    failures = 0
                    self._unreachable_since = None
                    self._flow = Flow(self.subscription.concurrency_max)
                    self.outages.on_connected(time.time())
                    await self._run_as_member()
        finally:
            self._receiver.close()
            self._threads.shutdown(wait=False)

    async def _keep_probing(self) -> None:
        while True:
            await asyncio.sleep(PROBE_S)
            if self._posts:
                continue
            try:
                await self._receiver.probe()
            except ReceiverUnreachable as error:
                self._on_unreachable(error, self._loop.time())
            else:
                self._unreachable_since = None
                self.outages.on_connected(time.time())

    def _on_unreachable(self, error: ReceiverUnreachable, began_at: float) -> None:
        self._unreachable_since = self._unreachable_since or began_at
        self.outages.on_unreachable(time.time())
        self._metrics.count(self.subscription.name, UNREACHABLE)
        self._reports.on_failure(str(error))

    # --- the group

    def _has_members(self) -> bool:
        """Return whether the subscription's group has members, that is, whether other gateways reach the receiver.

        If they do, the connection failures of this gateway must not replace their reports.
        """
        try:
            group = self._admin.groups.find(self.subscription.name)
        except AdminError:
            return False
        return group is not None and bool(group.members)

    async def _run_as_member(self) -> None:
        """Join the group and deliver records until the delivery stops or the receiver stays unreachable; then leave."""
        client = self._client = ShareClient(
            self._admin,
            client_id=CLIENT_ID,
            capacity=sys.maxsize,
            node_limits=NodeLimits(held_max=HELD_MAX, held_bytes_max=HELD_BYTES_MAX),
            on_records=lambda node, records: self._call_in_loop(self._on_locked, Feed(client, node), records),
            on_error=partial(self._call_in_loop, self._on_cluster_error),
        )
        self._has_partitions = False
        try:
            async with asyncio.TaskGroup() as self._tasks:
                probing = self._tasks.create_task(self._keep_probing())
                self._update_demand()
                client.subscribe(self.subscription.name, self.subscription.topic, self._choose_partitions)
                while not self._is_stopped and not self._is_unreachable_too_long:
                    await self._wait(DEMAND_S)
                    client.check()
                    self._update_demand()
                probing.cancel()
                client.pause(self.subscription.name)
                await self._drain()
        finally:
            await self._in_thread(partial(client.close, CONFIRM_S))

    def _is_still_running(self) -> bool:
        """Return whether the cluster still has this subscription in the running state.

        This is checked after joining. Before that, the group may have been deleted, and a new one would begin at the topic's
        start.
        """
        current = find_subscription(self._admin, self.subscription.name)
        return current is not None and (current.id, current.state) == (self.subscription.id, RUNNING)

    @property
    def _is_unreachable_too_long(self) -> bool:
        """Whether the receiver has been unreachable for longer than UNREACHABLE_S."""
        return self._unreachable_since is not None and self._loop.time() - self._unreachable_since > UNREACHABLE_S

    def _choose_partitions(self, member: ShareGroupMember) -> set[tuple[UUID, int]]:
        """Return the partitions to read, and update the origins of the records. It runs in a thread of the client.

        A gateway reads the partitions of all members, so nothing waits for the end of the session of one that was killed.
        """
        if not self._has_partitions and not self._is_still_running():
            return set()
        name = self.subscription.topic
        metadata = read_metadata(self._admin.transport, [name])
        if (topic := metadata.topics.get(name)) is None:
            raise metadata.errors[name]
        if str(topic.id) != self.subscription.topic_id:
            raise NotFound(
                f"topic {name!r} was deleted and created again; `quorumlog subscriptions resume NAME` pushes the new one"
            )
        origins = read_origins(self._admin, self.subscription.name)
        self._origins = origins if origins.forks else self._origins
        partitions = {partition for partition in member.partitions_of_group() if partition[0] == topic.id}
        self._has_partitions |= bool(partitions)
        return partitions

    async def _drain(self) -> None:
        """Give the open requests DRAIN_S to finish, and cancel the rest."""
        self._tasks = self._client = None
        if self._posts:
            for late in (await asyncio.wait(self._posts, timeout=DRAIN_S))[1]:
                late.cancel()
        self._waiting = WaitingQueues()

    async def _wait(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._needs_attention.wait()
        self._needs_attention.clear()

    # --- for the client

    def _in_thread[T](self, work: Callable[[], T]) -> Awaitable[T]:
        return self._loop.run_in_executor(self._threads, work)

    def _call_in_loop(self, function: Callable[..., None], *arguments: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended
            self._loop.call_soon_threadsafe(function, *arguments)

    def _update_demand(self) -> None:
        """Tell the client how many more records it should fetch from each node.

        That is 0 until half of the node's stock is used, because a node sends a whole batch for each part of it.
        """
        if self._client is None:
            return
        stock = 0 if self._unreachable_since else self._flow.queue_target(self._loop.time())
        demand = defaultdict[str, int](lambda: stock)
        self._refill_at = {}
        for feed in self._waiting.sources:
            waiting = self._waiting.queued_count(feed)
            demand[feed.node] = stock - waiting if waiting <= stock // 2 else 0
            if not demand[feed.node]:
                self._refill_at[feed] = stock // 2
        self._client.set_demand(demand)

    def _on_locked(self, feed: Feed, records: list[LockedRecord]) -> None:
        """Queue newly locked records for sending. Those that the filter excludes are acknowledged at once."""
        if feed.client is not self._client:  # it is closing, and gives them back
            return
        for locked in records:
            if is_wanted(locked.record, self.subscription.filter):
                self._waiting.add(feed, locked)
            else:
                self._finish(feed, locked)
        self._dispatch()
        self._update_demand()

    def _on_cluster_error(self, error: AdminError) -> None:
        if error.is_retriable:
            self._reports.on_retriable_error(str(error), self._loop.time())
        else:
            self._reports.on_failure(str(error))

    # --- the requests

    def _dispatch(self) -> None:
        """Start a request for each waiting record that the flow control allows now."""
        if self._tasks is None or self._is_stopped or self._loop.time() >= self._confirmed_until:
            return
        self._flow.limit_max = self.subscription.concurrency_max
        while taken := self._flow.begin(self._waiting, self._loop.time()):
            feed, locked = taken
            if feed.client.begin(locked):
                self._posts.add(task := self._tasks.create_task(self._post(feed, locked)))
                task.add_done_callback(self._on_posted)
            else:
                self._flow.end(locked)
            if feed in self._refill_at and self._waiting.queued_count(feed) <= self._refill_at[feed]:
                self._update_demand()
        if self._waiting and self._timer is None:
            self._timer = self._loop.call_later(PAUSE_MIN_S, self._on_timer)

    def _on_timer(self) -> None:
        """Dispatch again: a pause may have ended, or an open request may count as slow by now."""
        self._timer = None
        self._dispatch()

    def _on_posted(self, task: asyncio.Task[None]) -> None:
        self._posts.remove(task)
        self._dispatch()

    async def _post(self, feed: Feed, locked: LockedRecord) -> None:
        try:
            await self._send(feed, locked)
        finally:
            self._flow.end(locked)  # at once: the record may already be queued for its next request

    async def _send(self, feed: Feed, locked: LockedRecord) -> None:
        """Post one record to the receiver, and accept, release, reject or requeue it according to the result."""
        began_at = self._loop.time()
        wall_s = time.time()
        message = message_of(self.subscription, locked, self.secrets.valid_at(wall_s), wall_s, self._origins)
        if message.header_bytes > HEADER_BYTES_MAX:
            self._fail(locked, f"its key and headers need {message.header_bytes} bytes; allowed are {HEADER_BYTES_MAX}")
            feed.client.acknowledge(locked, reject())
            return
        if self.secrets.authorization:
            message = message._replace(headers=[*message.headers, ("authorization", self.secrets.authorization)])
        try:
            response = await self._receiver.post(message, self.subscription.timeout_ms / 1000)
        except ReceiverUnreachable as error:
            self._on_unreachable(error, began_at)
            self._flow.on_overload(began_at=began_at, now=self._loop.time())
            self._waiting.add(feed, locked)
        except NoResponse as error:
            self._unreachable_since = None
            self._flow.on_failure(locked.position, began_at=began_at, now=self._loop.time())
            self.outages.on_refused(time.time(), locked.position, is_retry=locked.is_retry)
            self._metrics.count(self.subscription.name, NO_RESPONSE)
            self._fail(locked, str(error))
            feed.client.acknowledge(locked, release())
        else:
            self._unreachable_since = None
            self._on_response(feed, locked, response, began_at)

    def _on_response(self, feed: Feed, locked: LockedRecord, response: ReceiverResponse, began_at: float) -> None:
        status = response.status
        duration_s = self._loop.time() - began_at
        wall_s = time.time()
        self._metrics.on_response(
            self.subscription.name, status, duration_s=duration_s, age_s=wall_s - locked.record.timestamp / 1000
        )
        if 200 <= status < 300:
            self._flow.on_success(duration_s)
            self.outages.on_accepted(wall_s)
            self._finish(feed, locked)
        elif status == GONE:
            self._reports.on_gone("the receiver responded with status 410, which disables the subscription")
            self.stop()
        else:
            wait_s = retry_after_s(response.retry_after, wall_s)
            self.outages.on_refused(wall_s, locked.position, is_retry=locked.is_retry)
            if status in OVERLOADED:
                self._flow.on_failure(locked.position, began_at=began_at, now=self._loop.time(), retry_after_s=wait_s)
            self._fail(locked, f"status {status}{'; redirects are not followed' if status < 400 else ''}")
            # The record stays locked meanwhile, so that no other gateway sends it too early.
            self._loop.call_later(wait_s, feed.client.acknowledge, locked, release())

    def _finish(self, feed: Feed, locked: LockedRecord) -> None:
        self._flow.on_finished(self._loop.time())
        feed.client.acknowledge(locked, ACCEPT)

    def _fail(self, locked: LockedRecord, reason: str) -> None:
        """Report a failed attempt to deliver the record."""
        partition, offset = locked.position
        self._reports.on_failure(f"partition {partition}, offset {offset}, attempt {locked.attempt}: {reason}")
