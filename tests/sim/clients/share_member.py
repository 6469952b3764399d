"""A simulated share group member, which sends heartbeats and keeps one share session with each leader."""

import asyncio
from collections import defaultdict
from typing import Any
from uuid import UUID

from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import iterate_records
from quorumlog.wire.workers import WORKER_PREFIX
from tests.sim.invariants.shares import ACCEPT, GAP, REJECT, RELEASE, RENEW, Acknowledged, Delivery, Key, Session, ShareBook
from tests.sim.invariants.sight import Violation

from .client import Client
from .connection import API_VERSIONS, SHARE_ACKNOWLEDGE, SHARE_FETCH, SHARE_GROUP_HEARTBEAT, is_retriable
from .coordinator import Coordinator, Unanswered
from .fetched import DECOMPRESSED_BYTES_MAX
from .share_plan import ShareGroupPlan

MAX_WAIT_S = 0.4
SESSION_ERRORS = (ErrorCode.share_session_not_found, ErrorCode.invalid_share_session_epoch)
REJOINS = (ErrorCode.unknown_member_id, ErrorCode.fenced_member_epoch)
# Java's consumer ends at any other code for a partition.
FETCH_ERRORS = {
    ErrorCode.not_leader_or_follower,
    ErrorCode.kafka_storage_error,
    ErrorCode.offset_not_available,
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.unknown_topic_id,
}

Verdicts = list[tuple[Delivery, int]]


class ShareMember:
    """A simulated share consumer that records its deliveries and acknowledgments in a `ShareBook`.

    The workload owns and closes it.
    """

    def __init__(self, plan: ShareGroupPlan, client: Client, node_ids: list[int], book: ShareBook) -> None:
        self.name, self.plan, self.client, self.book = client.name, plan, client, book
        if plan.has_own_workers:
            self.name = WORKER_PREFIX + client.name
        self.forgets = not plan.is_summoned  # some records, whose locks then expire; librdkafka does not allow that
        self._node_ids = node_ids
        self._coordinator = Coordinator(client, plan.name)
        self._assigned: list[tuple[UUID, int]] = []
        self._stalled_until = 0.0
        self._is_leaving = False
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        self.client.want(self.plan.topics)
        self._tasks = [self.client.spawn(self._read_from(node), f"reads from node {node}") for node in self._node_ids]
        self._tasks.append(self.client.spawn(self._beat(), "sends heartbeats"))

    def stall(self, lasts_s: float) -> None:
        self._stalled_until = self.client.now() + lasts_s

    async def leave(self) -> None:
        self._is_leaving = True
        await asyncio.wait(self._tasks)
        await self.client.close()

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(max(seconds, self._stalled_until - self.client.now()))

    # --- the coordinator

    async def _beat(self) -> None:
        epoch = 0
        while epoch >= 0:
            sent = -1 if self._is_leaving else epoch
            body = {"group_id": self.plan.name, "member_id": self.name, "member_epoch": sent, "rack_id": None}
            body["subscribed_topic_names"] = list(self.plan.topics) if epoch == 0 else None
            asked_at = self.client.now()
            try:
                answer = await self._coordinator.ask(SHARE_GROUP_HEARTBEAT, body)
            except Unanswered:
                epoch = -1 if self._is_leaving else epoch
                await self._pause(self.client.backoff_s())
                continue
            if sent == -1:
                return
            if epoch := self._on_heartbeat(answer.body, epoch):
                self.book.heartbeats[self.name].append((asked_at, self.client.now()))
            await self._pause(answer.body.heartbeat_interval_ms / 1000 if epoch else self.client.backoff_s())

    def _on_heartbeat(self, answer: Struct, epoch: int) -> int:
        # A group is missing only if its coordinator's partition has lost records.
        if answer.error_code in REJOINS or (answer.error_code == ErrorCode.group_id_not_found and epoch):
            self._assigned = []
            return 0
        if answer.error_code != ErrorCode.none:
            raise Violation("client: share group", f"{self.name}: error {answer.error_code}: {answer.error_message}")
        if answer.assignment is not None:
            self._assigned = [
                (topic.topic_id, index) for topic in answer.assignment.topic_partitions for index in topic.partitions
            ]
        return int(answer.member_epoch)

    # --- the leaders

    def _led_by(self, node_id: int) -> list[Key]:
        names = {view.topic_id: name for name, view in self.client.topics.items()}
        if any(topic_id not in names for topic_id, _ in self._assigned):
            self.client.refresh()
        keys = [(names[topic_id], index) for topic_id, index in self._assigned if topic_id in names]
        return [key for key in keys if (leader := self.client.leader(*key)) is not None and leader.node_id == node_id]

    async def _read_from(self, node_id: int) -> None:
        while not self._is_leaving:
            if self._led_by(node_id):
                try:
                    await self._use(Session(node_id))
                except ConnectionError:
                    self.client.refresh()
            await self._pause(self.client.backoff_s())

    async def _use(self, session: Session) -> None:
        """Fetch and acknowledge records in one share session until the member leaves or no longer needs that leader.

        Raise ConnectionError if the session is lost.
        """
        verdicts: Verdicts = []
        rng = self.client.rng
        if self.plan.is_summoned:
            connection = await self.client.reach(session.node_id)
            await connection.ask(API_VERSIONS, {"client_software_name": "librdkafka", "client_software_version": "2"})
        while not self._is_leaving and (wanted := self._led_by(session.node_id)):
            deliveries = await self._fetch(session, wanted, verdicts)
            if deliveries and rng.random() < 0.1:
                await self._acknowledge(session, [(delivery, RENEW) for delivery in deliveries])
            await self._pause(self.plan.work_s * rng.random() if deliveries else 0.02)
            verdicts = [(delivery, kind) for delivery in deliveries if (kind := self._verdict(delivery)) is not None]
            if verdicts and rng.random() < 0.4:
                await self._acknowledge(session, verdicts)
                verdicts = []
        if session.epoch:
            session.epoch = -1
            await self._acknowledge(session, verdicts)

    def _verdict(self, delivery: Delivery) -> int | None:
        rng = self.client.rng
        if delivery.record is None:
            return GAP
        if delivery.offset % 23 == 7:
            return RELEASE  # each time
        if rng.random() >= self.plan.failures:
            return ACCEPT
        return rng.choice((RELEASE, RELEASE, RELEASE, REJECT, None if self.forgets else RELEASE))

    async def _fetch(self, session: Session, wanted: list[Key], verdicts: Verdicts) -> list[Delivery]:
        forgotten = [key for key in session.wanted if key not in wanted]
        added, session.wanted = [key for key in wanted if key not in session.wanted], wanted
        body = {
            "max_wait_ms": round(MAX_WAIT_S * 1000),
            "min_bytes": 1,
            "max_bytes": self.client.rng.choice((200, 1 << 20)),
            "max_records": self.plan.max_records,
            "share_acquire_mode": int(self.plan.is_exact),
            "forgotten_topics_data": [{"topic_id": self._id(name), "partitions": [index]} for name, index in forgotten],
        }
        asked_at = self.client.now()
        answers = await self._ask(session, SHARE_FETCH, body, verdicts, added)
        deliveries = []
        for key, answer in answers.items():
            if answer.error_code in FETCH_ERRORS:
                self.client.learn_leader(*key, answer.current_leader)
            elif answer.error_code:
                raise Violation("client: share fetch", f"{self.name}: {key} has error {answer.error_code}")
            deliveries += self._deliveries(session, key, answer, asked_at)
        limit = -1 if self.plan.has_own_workers else int(self.plan.settings["share.member.max.record.locks"])
        if (self.plan.is_exact and len(deliveries) > self.plan.max_records) or 0 < limit < len(deliveries):
            raise Violation("client: share fetch", f"{self.name} got {len(deliveries)} records, which is too many")
        self.book.deliveries += deliveries
        return deliveries

    def _deliveries(self, session: Session, key: Key, answer: Struct, asked_at: float) -> list[Delivery]:
        data, records, bases = bytes(answer.records or b""), {}, []
        for position, header in iterate_headers(data):
            bases.append(header.base_offset)
            batch_records = iterate_records(data[position:], header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX)
            records |= {} if header.is_control else {record.offset: record for record in batch_records}
        counts = [
            (offset, acquired.delivery_count)
            for acquired in answer.acquired_records
            for offset in range(acquired.first_offset, acquired.last_offset + 1)
        ]
        for rising in (bases, [offset for offset, _ in counts]):
            if rising != sorted(set(rising)):
                raise Violation("client: share fetch", f"{self.name}: the offsets of {key} do not rise: {rising}")
        now = self.client.now()
        return [Delivery(key, offset, count, records.get(offset), self.name, session, asked_at, now) for offset, count in counts]

    async def _acknowledge(self, session: Session, verdicts: Verdicts) -> None:
        await self._ask(session, SHARE_ACKNOWLEDGE, {"is_renew_ack": any(kind == RENEW for _, kind in verdicts)}, verdicts, [])

    async def _ask(
        self, session: Session, api_key: int, body: dict[str, Any], verdicts: Verdicts, added: list[Key]
    ) -> dict[Key, Struct]:
        batches: defaultdict[Key, list[dict[str, Any]]] = defaultdict(list, {key: [] for key in added})
        has_reasons = self.plan.has_own_workers and api_key == SHARE_FETCH
        for delivery, kind in verdicts:
            of_key = batches[delivery.key]
            if of_key and of_key[-1]["last_offset"] + 1 == delivery.offset and not has_reasons:
                of_key[-1]["last_offset"] += 1
                of_key[-1]["acknowledge_types"].append(kind)
            else:
                of_key.append({"first_offset": delivery.offset, "last_offset": delivery.offset, "acknowledge_types": [kind]})
            if has_reasons:
                of_key[-1]["reason"] = f"offset {delivery.offset}"
        topics = [
            {"topic_id": self._id(name), "partitions": [{"partition_index": index, "acknowledgement_batches": of_key}]}
            for (name, index), of_key in batches.items()
        ]
        body |= {"group_id": self.plan.name, "member_id": self.name, "share_session_epoch": session.epoch, "topics": topics}
        connection, asked_at = await self.client.reach(session.node_id), self.client.now()
        sent = [Acknowledged(delivery, kind, asked_at, has_reason=has_reasons) for delivery, kind in verdicts]
        self.book.acknowledgments += sent
        answer = await connection.ask(api_key, body, extra_s=MAX_WAIT_S)
        if answer.error_code in SESSION_ERRORS:
            raise ConnectionError(f"error {answer.error_code}")
        if answer.error_code:
            raise Violation("client: share session", f"{self.name}: error {answer.error_code}: {answer.error_message}")
        session.epoch, session.open_at = session.epoch + 1, asked_at
        names = {view.topic_id: name for name, view in self.client.topics.items()}
        answers = {(names[topic.topic_id], one.partition_index): one for topic in answer.responses for one in topic.partitions}
        for one in sent:
            of_partition = answers[one.delivery.key]
            code = of_partition.acknowledge_error_code if api_key == SHARE_FETCH else of_partition.error_code
            if code == ErrorCode.none:
                one.confirmed_at = self.client.now()
            elif code not in (ErrorCode.invalid_record_state, ErrorCode.invalid_request) and not is_retriable(code):
                raise Violation("client: share acknowledgment", f"{self.name}: {one.delivery.key} has error {code}")
        return answers

    def _id(self, topic: str) -> UUID:
        if topic not in self.client.topics:  # a node that lags has said that it does not exist
            raise ConnectionError(f"topic {topic} is not known")
        return self.client.topics[topic].topic_id
