"""One client's connection: its frames, and responses in the order of the requests.

Requests take effect in the order in which they were sent, so a request is started when the previous response is written. Only
a Produce is started while other Produce requests wait, because they have appended their batches already. No request is started
while the client does not read its responses. A client can make only its own connection close.

Each started request gets a `ResponseSlot` in a queue, and responses are written only from the head of this queue. For example, a
client sends Produce 1, Produce 2 (to another partition) and Metadata 3 at once. A star marks a slot whose response is ready:

    event                     not started   slots     written
    the frames arrive         3             1  2                  2 starts beside 1; 3 must wait
    the batch of 2 commits    3             1  2*                 2 waits behind 1
    the batch of 1 commits    3             1* 2*     1, 2        both in one write
    3 starts, and returns                   3*        3
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from typing import cast

from quorumlog.host.ports import Buffer, StorageError
from quorumlog.host.tcp_state import unacknowledged_bytes
from quorumlog.security.client import Client, host_of
from quorumlog.security.sasl.session import SaslSession
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.frames import FrameError, FrameReader, framed, split_buffers
from quorumlog.wire.produce import expects_no_response

from ..config import ListenerConfig, NodeConfig
from ..loop_budget import Budgeted
from .api import BadRequest
from .authentication import MESSAGE_BYTES_MAX
from .clients import ClientConnections
from .discarding import DiscardingTransport
from .dispatch import Dispatcher, EncodedResponse
from .gate import Gate
from .memory.responses import end_fetch
from .throttling import QuotaOverdrawn
from .waiting import Waiting

logger = logging.getLogger(__name__)

WRITE_BUFFER_BYTES = 1 << 20
QUEUED_BYTES_MAX = 4 << 20  # of requests that have not started; then no more is read
# uvloop encrypts all that it gets at once, and its TLS transport does not count what waits below it.
TLS_PIECE_BYTES = 256 << 10
JOINED_BYTES_MAX = 16 << 10  # of responses, after which the next one begins another write
CLOSE_DELAY_S = 0.5  # between the reply that refuses a client and the end of its connection
LINGER_S = 10.0  # for a client to close a connection on which the node has ended its own direction
REQUESTS_PER_TURN = 8  # of one connection; then the other connections have their turn
QUICK_S = 0.002
FETCH_APIS = frozenset({ApiKey.FETCH, ApiKey.SHARE_FETCH})
REQUESTS_IN_BURST = 1  # per turn, of a client that is faster than its quota, so that its burst hardly delays others


def api_key_of(frame: memoryview) -> int:
    """Return the API key from the header of a request frame."""
    return int.from_bytes(frame[:2], "big")


class ResponseSlot:
    """One started request in a connection's queue of responses: its response, once that is ready, and its timestamps."""

    __slots__ = ("answered", "api_key", "dispatched", "received", "response", "returned", "started")

    def __init__(self, api_key: int, received: float, dispatched: float, returned: float) -> None:
        """Record when the request was received, when its handler was called, and when the handler returned."""
        self.api_key = api_key
        self.received = received
        self.dispatched = dispatched
        self.returned = returned
        self.answered = returned  # when the response became ready
        self.response: EncodedResponse | None = None  # None until it is ready
        self.started = False  # the task that awaits the response has begun to run


class KafkaConnection(asyncio.Protocol):
    """One Kafka client's connection: it reads requests, dispatches them, and writes the responses in request order.

    It owns the requests that wait, with or without a task, and cancels them when the client disconnects. Only Produce requests
    with acks=0 are finished first, together with a request that has started before them. Such a producer disconnects as soon as
    it has written, and never sends them again.
    """

    def __init__(
        self,
        config: NodeConfig,
        listener: ListenerConfig,
        dispatcher: Dispatcher | Gate,
        clients: ClientConnections,
        *,
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._clients = clients
        self._on_fatal = on_fatal
        self._config = config
        self._reader = FrameReader(config.request_bytes_max)
        self._pipelined_max = config.pipelined_requests_max
        self._dispatcher = dispatcher
        self._requests = clients.requests
        self._now = clients.now
        self._times = clients.times
        self._loop_budget = clients.loop_budget
        self._frames: deque[tuple[int, memoryview, float]] = deque()  # API key, frame, and when it was received
        self._queued_bytes = 0  # of _frames
        self._accounted_bytes = 0  # of requests, at the last check
        self._slots: deque[ResponseSlot] = (
            deque()
        )  # started requests, oldest first: several Produce requests, or one of another API
        self._ready_bytes = 0  # of the responses that are ready in _slots
        self._pieces: deque[list[Buffer]] = deque()  # the unwritten rest of a large response over TLS
        self._unsent_bytes = 0  # of answers, at the last check
        self._tasks: dict[ResponseSlot, asyncio.Task[None]] = {}
        self._waiting: dict[ResponseSlot, Waiting[EncodedResponse]] = {}  # the requests that wait without a task
        self._alone_bytes = 0  # of a request that is served alone, which keeps its frame until the response
        self._is_alone_without_acks = False  # that request is a Produce with acks=0
        self._quick_apis: set[int] = set()  # whose last request from this client took little time
        self._uses_tls = listener.protocol.uses_tls
        self._writable = True  # False while the transport's write buffer is full
        self._reading = True
        self._pause: asyncio.TimerHandle | None = None  # a quota was exceeded
        self._pump_is_due = self._send_is_due = False  # a callback to start requests, or to send responses, is scheduled
        self._gone = False  # the connection was lost or refused
        self._is_closed_by_node = False
        self._is_refusal_due = False  # `refuse_after` was called
        self._transport: asyncio.Transport | None = None
        self._loop = asyncio.get_running_loop()
        self.received_at = self._loop.time()
        self.client = Client("?", listener.name)
        self.is_fetching = False  # its latest request is a Fetch or a ShareFetch
        self._authentication_timer: asyncio.TimerHandle | None = None  # the deadline, until the client has authenticated
        if listener.protocol.uses_sasl:
            self._expect_authentication()

    @property
    def is_waiting(self) -> bool:
        """Whether a request is being handled. Such a connection is not idle."""
        return bool(self._tasks or self._waiting)

    @property
    def is_held_up(self) -> bool:
        """Whether its requests wait for the node: for an earlier request, a quota, or their turn."""
        awaits_node = bool(self._slots) or self._pump_is_due or self.client.is_pipelining_paused
        return self._writable and (awaits_node or self.client.throttled_until > 0)

    @property
    def bytes_in_kernel(self) -> int:
        """The bytes of responses that the kernel has taken, but the client has not."""
        return 0 if self._transport is None else unacknowledged_bytes(self._transport.get_extra_info("socket"))

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's own class does not inherit from it
        self.client.host = host_of(self._transport.get_extra_info("peername"))
        self._transport.set_write_buffer_limits(WRITE_BUFFER_BYTES)
        self._clients.enter(self)
        if self.client.sasl is None:
            self._clients.on_identified(self)

    def connection_lost(self, error: Exception | None) -> None:
        if not self._gone and not self._is_closed_by_node and self._try_continue_without_client():
            return
        self._clients.leave(self)
        self._transport = None
        self._gone = True
        if self._authentication_timer is not None:
            self._authentication_timer.cancel()
        self._drop_all()
        for slot, task in self._tasks.items():
            if slot.started:
                task.cancel()
        while self._waiting:
            self._waiting.popitem()[1].abandon()

    def data_received(self, data: bytes) -> None:
        if self._transport is None or self._gone:
            return
        if not self._reading:  # uvloop ignores a pause during `connection_made`
            self._transport.pause_reading()
        self.received_at = self._loop.time()
        try:
            frames = self._reader.receive(data)
        except FrameError as error:
            self.refuse(error)
            return
        now = self._now()
        for frame in frames:
            self._frames.append((api_key_of(frame), frame, now))
            self._queued_bytes += len(frame)
        if self._accounted_bytes:  # first, because these bytes use up a grant
            self._account_requests(received_bytes=len(data))
        if frames:
            self._pump()
        else:
            self._account_requests()
        if self._requests.is_scarce:
            self.update_reading()

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        self.account_answers()
        self._send_ready()
        self._pump()

    def close(self) -> None:
        self._is_closed_by_node = True
        if self._transport is not None:
            self._transport.close()

    def _try_continue_without_client(self) -> bool:
        """Keep serving the acks=0 requests of a client that has disconnected, and return False if there are none.

        Meanwhile the connection still counts for all limits and quotas. It closes itself after the last request.
        """
        self._frames = deque((key, frame, received) for key, frame, received in self._frames if expects_no_response(frame))
        if not self._frames and not self._is_alone_without_acks:
            return False
        self._queued_bytes = sum(len(frame) for _, frame, _ in self._frames)
        self._transport = DiscardingTransport(self)
        self.resume_writing()
        return True

    # --- starting requests

    def _account_requests(self, *, received_bytes: int = 0, has_started: bool = False) -> None:
        """Report the bytes of this connection's unhandled requests to the node's memory for requests."""
        request_bytes = self._reader.unfinished_bytes + self._queued_bytes + self._alone_bytes
        if (request_bytes or self._accounted_bytes) and not self._gone:
            self._accounted_bytes = request_bytes
            self._requests.hold(self, request_bytes, received_bytes=received_bytes, has_started=has_started)

    def _pump(self) -> None:
        """Start the queued requests that may start now, a few in each turn of the event loop, and pause or resume reading."""
        if self._pump_is_due:
            self._account_requests()
            self.update_reading()
            return
        if not self._frames and self._reading and not self._accounted_bytes and not self.client.throttled_until:
            return  # as after most responses: nothing to start, to release or to pause
        started = 0
        starts_max = REQUESTS_PER_TURN
        now = self._now()
        if self.client.in_burst_until and self._loop.time() < self.client.in_burst_until:
            starts_max = REQUESTS_IN_BURST
        while self._frames and self._may_start() and started < starts_max:
            if not self._loop_budget.may_start(self._run_scheduled_pump, is_slow=self._frames[0][0] not in self._quick_apis):
                self._pump_is_due = True
                break
            began = now
            self._start_next()
            started += 1
            now = self._now()
            self._loop_budget.charge(now - began)
        if self._frames and not self._pump_is_due and self._may_start():
            self._pump_is_due = True
            self._loop.call_soon(self._run_scheduled_pump)
        if not self._gone:
            self._account_requests(has_started=started > 0)
            self.update_reading()
            if self.client.throttled_until and self._pause is None:
                self._pause = self._loop.call_at(self.client.throttled_until, self._end_pause)

    def _end_pause(self) -> None:
        """Resume the connection if its throttle time is over. If the time was extended, a new timer is set."""
        self._pause = None
        if self._loop.time() >= self.client.throttled_until:
            self.client.throttled_until = 0.0
        self._pump()

    def _run_scheduled_pump(self) -> None:
        self._pump_is_due = False
        self._pump()

    def _start_next(self) -> None:
        """Start the first queued request. Close the connection if the request cannot be answered."""
        api_key, frame, received = self._frames.popleft()
        self._queued_bytes -= len(frame)
        try:
            self._start(api_key, frame, received)
        except Exception as error:
            self._on_error(error)

    def _on_error(self, error: Exception) -> None:
        """Close the connection, because a request cannot be answered, and report a failed disk or a bug.

        A node in memory ends only in a later turn of the loop, and must not answer the next request instead of this one.
        """
        if isinstance(error, StorageError):
            self._on_fatal(error)
        elif not isinstance(error, BadRequest | DecodeError | QuotaOverdrawn):
            logger.error("a request of %s could not be handled: a bug", self.client.host, exc_info=error)
            self.refuse("internal error")
            return
        self.refuse(error)

    def _may_start(self) -> bool:
        """Whether the first queued request may be started now."""
        if (
            not self._writable
            or self.client.is_pipelining_paused
            or self.client.throttled_until
            or len(self._slots) >= self._pipelined_max
        ):
            return False
        return not self._slots or self._slots[-1].api_key == self._frames[0][0] == PRODUCE

    def _start(self, api_key: int, frame: memoryview, received: float) -> None:
        """Dispatch a request, and give it a slot."""
        dispatched = self._now()
        self.client.received_at = received
        self.is_fetching = api_key in FETCH_APIS
        result = self._dispatcher.dispatch(frame, self.client)
        slot = ResponseSlot(api_key, received, dispatched, self._now())
        (self._quick_apis.add if slot.returned - dispatched < QUICK_S else self._quick_apis.discard)(api_key)
        self._slots.append(slot)
        if self.client.is_pipelining_paused:
            self._alone_bytes = len(frame)
            self._is_alone_without_acks = expects_no_response(frame)
        if isinstance(result, EncodedResponse):
            self._answer(slot, result)
        elif isinstance(result, Waiting):
            self._waiting[slot] = result
            result.on_ready = partial(self._loop_budget.run, partial(self._resume, slot))
        else:
            self._await_in_task(slot, result)

    def _resume(self, slot: ResponseSlot) -> None:
        """Continue a request that waits without a task, and start further requests if it has its response."""
        waiting = self._waiting.get(slot)
        if waiting is None:
            return
        try:
            result = waiting.resume()
            if result is waiting:
                return
            del self._waiting[slot]
            if not isinstance(result, EncodedResponse):
                self._await_in_task(slot, result)
                return
            slot.answered = self._now()
            self._answer(slot, result)
            self._pump()
        except Exception as error:
            self._on_error(error)

    def _await_in_task(self, slot: ResponseSlot, result: Awaitable[EncodedResponse]) -> None:
        self._tasks[slot] = self._loop.create_task(Budgeted(self._finish(slot, result), self._loop_budget))

    async def _finish(self, slot: ResponseSlot, result: Awaitable[EncodedResponse]) -> None:
        """Await a handler's response, put it into its slot, and start further requests."""
        # A task that is cancelled before its first step would drop the coroutine that it was to await.
        slot.started = True
        if self._gone:
            self._tasks[slot].cancel()
        try:
            response = await result
            slot.answered = self._now()
            self._answer(slot, response)
            if self.client.sasl is not None:
                self._on_authentication_step(self.client.sasl)
            self._pump()
        except Exception as error:
            self._on_error(error)
        finally:
            del self._tasks[slot]

    # --- authentication

    def _expect_authentication(self) -> None:
        """Begin a SASL session, and limit the client's request size, pipelining and time until it has authenticated."""
        self.client.sasl = SaslSession()
        self._reader.max_bytes = MESSAGE_BYTES_MAX
        self._pipelined_max = 1
        timeout_ms = self._config.authentication_timeout_ms
        reason = f"it has not authenticated within {timeout_ms} ms"
        self._authentication_timer = self._loop.call_later(timeout_ms / 1000, self.refuse, reason)

    def _on_authentication_step(self, session: SaslSession) -> None:
        """Close the connection if authentication has failed, or lift the initial limits if it has succeeded."""
        if session.failure:
            self._clients.log_refusal(self.client.host, session.failure)
            self._drop_all()
            # Clients that see the end of the connection at once may overlook the reply before it, and try again without end.
            self._loop.call_later(0 if session.is_bare else CLOSE_DELAY_S, self.close)
        elif session.authenticated is not None and self._authentication_timer is not None:
            self._authentication_timer.cancel()
            self._authentication_timer = None
            self._reader.max_bytes = self._config.request_bytes_max
            self._pipelined_max = self._config.pipelined_requests_max
            self._clients.on_identified(self)

    # --- writing responses

    def _answer(self, slot: ResponseSlot, response: EncodedResponse) -> None:
        """Store a response in its slot, and write the responses that are ready, now or in the next turn of the event loop."""
        if self._gone:
            return
        if self._unsent_bytes:
            self.account_answers()  # the state before this response; otherwise its progress would not be seen
        slot.response = response
        self._ready_bytes += response.size
        if not self._slots or slot is self._slots[-1]:
            self._send_ready()
        elif not self._send_is_due:  # one commit often ends several requests, and each write wakes the client
            self._send_is_due = True
            self._loop.call_soon(self._run_scheduled_send)
        if self.is_fetching and (self.client.reading or self.client.is_probed):
            end_fetch(self.client, has_next=any(api_key in FETCH_APIS for api_key, _, _ in self._frames))

    def _run_scheduled_send(self) -> None:
        self._send_is_due = False
        self._send_ready()
        self._pump()

    def _send_ready(self) -> None:
        """Write the responses that are next in order, as long as the client reads them."""
        while self._writable and self._transport is not None:
            if self._pieces:
                self._transport.writelines(self._pieces.popleft())
            elif not self._slots or self._slots[0].response is None:
                break
            else:
                self._write_next(self._transport)
        if not self._slots and not self._pieces:
            self.client.is_pipelining_paused = False
            self._alone_bytes = 0
            self._is_alone_without_acks = False
            if not self._frames and isinstance(self._transport, DiscardingTransport):
                self.close()
        self.account_answers()
        if self._unsent_bytes:
            self._clients.responses.enforce_limit()

    def _write_next(self, transport: asyncio.Transport) -> None:
        """Write the first response, and with it the small ones that are ready behind it."""
        slots: list[ResponseSlot] = []
        buffers: list[Buffer] = []
        size = 0
        while size < JOINED_BYTES_MAX and self._slots and (response := self._slots[0].response) is not None:
            slots.append(self._slots.popleft())
            buffers += framed(response.parts) if response.parts else ()
            size += response.size
        self._ready_bytes -= size
        if self._uses_tls and size > TLS_PIECE_BYTES:
            self._pieces.extend(split_buffers(buffers, TLS_PIECE_BYTES))
        elif buffers:
            transport.writelines(buffers)
        written = self._now()
        for slot in slots:
            self._times.add(slot.api_key, slot.received, slot.dispatched, slot.returned, slot.answered, written)

    def account_answers(self) -> None:
        """Report to the node's memory for responses how many bytes of responses this connection has not sent yet."""
        if self._gone or self._transport is None:
            return
        unsent = self._ready_bytes + self._transport.get_write_buffer_size()
        for piece in self._pieces:
            unsent += sum(map(len, piece))
        if unsent != self._unsent_bytes:
            self._clients.responses.hold(self, unsent)
            self._unsent_bytes = unsent

    def update_reading(self) -> None:
        """Pause reading while the request queue is full, the client is throttled, or it must wait for memory; else resume."""
        if self._gone or self._is_refusal_due:
            return
        has_room = len(self._frames) < self._pipelined_max and self._queued_bytes < QUEUED_BYTES_MAX
        may_read = has_room and not self.client.throttled_until
        if may_read and self._requests.is_scarce:
            may_read = self._requests.may_read(self, missing_bytes=self._reader.missing_bytes, has_queue=bool(self._frames))
        if may_read is not self._reading:
            self._set_reading(may_read)

    def _set_reading(self, wanted: bool) -> None:
        """Resume or pause reading from the socket."""
        if self._transport is None or wanted is self._reading or self._transport.is_closing():
            return
        self._reading = wanted
        if wanted:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def refuse(self, reason: object) -> None:
        """Close the connection at once and release all that it holds."""
        if self._gone:
            return
        self._gone = True
        self._drop_all()
        if self._transport is None:
            return
        if not self._transport.is_closing():
            self._clients.log_refusal(self.client.host, reason)
        self._transport.abort()  # a closing transport keeps its buffer for as long as the client does not read

    def refuse_after(self, delay_s: float, reason: object) -> None:
        """Stop reading from the client, and close the connection after `delay_s`."""
        self._is_refusal_due = True
        self._set_reading(False)
        self._pause = self._loop.call_later(delay_s, self.refuse, reason)

    def close_if_drained(self) -> bool:
        """End the connection unless a started request lacks its response, and return whether it has ended.

        Further requests are read and discarded until the client closes, too. A closed socket would answer them with a reset,
        and the client could miss the last responses. The `close` of uvloop's TLS transport waits in the same way.
        """
        transport = self._transport
        if transport is None or self._gone or transport.is_closing():
            return True
        if self._slots or self._pieces:
            return False
        self._gone = True
        self._drop_all()
        self._set_reading(True)
        self._pause = self._loop.call_later(LINGER_S, transport.abort)
        try:
            if transport.can_write_eof():
                transport.write_eof()
            else:
                transport.close()
        except OSError:  # the client has just reset the connection
            transport.abort()
        return True

    def _drop_all(self) -> None:
        """Discard all queued requests and unsent responses, and release their memory."""
        if self._pause is not None:
            self._pause.cancel()
        self._frames.clear()
        self._slots.clear()
        self._pieces.clear()
        self._queued_bytes = self._ready_bytes = self._alone_bytes = 0
        self._requests.hold(self, 0)
        self._clients.responses.hold(self, 0)
