"""Runs a quorum beside an event loop: calls go into an inbox, a cycle processes all of them, and their results are delivered.

    event loop --post--> inbox --> a cycle: all that arrived, then one tick, one sync --deliver--> event loop

A subclass decides when a cycle runs: thread.py has a thread for it, the simulator its virtual time. While the quorum is idle,
the event loop handles heartbeats and their replies itself, because waking the thread would cost more than they do.
"""

import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from typing import Any

from quorumlog.raft.errors import BadFrame, Fatal
from quorumlog.raft.ports import ChangeDone, ChangeOutcome, ProposeDone, ProposeOutcome, QuorumStatus, ReadDone, VoterChange
from quorumlog.raft.quorum import Quorum
from quorumlog.wire.ids import NodeId, Term

log = logging.getLogger(__name__)

ROUTINE_BYTES_MAX = 200  # no heartbeat is longer, and no reply to one

Call = Callable[[], None]


class QuorumDriver(ABC):
    """The bridge between an event loop and a Quorum: it queues calls, runs them in cycles, and delivers their results.

    The driver owns the Quorum from `start` to `stop`. In between, all calls go through this class.

    `deliver` is called in a cycle or in `on_message`, and runs its argument elsewhere, in order. `on_fatal` is called in a cycle,
    once, as the last step: it must stop the process. `on_bad_frame` and all `done` callbacks run through `deliver`.
    """

    def __init__(
        self,
        quorum: Quorum,
        *,
        deliver: Callable[[Call], None],
        on_fatal: Callable[[BaseException], None],
        on_bad_frame: Callable[[int, BadFrame], None] = lambda peer, error: None,
        inbox_calls_max: int = 10_000,
    ) -> None:
        self._quorum = quorum
        self._deliver = deliver
        self._on_fatal = on_fatal
        self._on_bad_frame = on_bad_frame
        self._inbox_calls_max = inbox_calls_max
        self._inbox: list[Call] = []
        self._lock = threading.Lock()
        self._in_use = threading.Lock()  # held while the quorum runs, on whichever thread
        self._is_cycle_due = True  # the first one, or one for a call that wakes; always after the quorum has ended
        self._stopping = False
        self._results: list[Call] = []  # the callbacks that the current cycle delivers when it ends
        self._status = quorum.status()

    @abstractmethod
    def start(self) -> None:
        """Begin to run cycles."""

    @abstractmethod
    def stop(self, timeout_s: float) -> bool:
        """Process the inbox, answer all pending calls, and close the quorum. Return False if that did not finish in time."""

    @abstractmethod
    def _wake(self) -> None:
        """Schedule a cycle soon, because the inbox has work. Called with the lock held."""

    def status(self) -> QuorumStatus:
        """Return the quorum's status as of the last cycle. Safe to call from any thread."""
        return self._status

    def post(self, function: Callable[..., None], *arguments: Any, wakes: bool = True) -> bool:
        """Queue a call of `function` for the next cycle. Calls run in order; without `wakes`, this one triggers no cycle.

        Returns False if the inbox is full or the driver is stopping. The function is then never called.
        """
        with self._lock:
            if self._stopping or len(self._inbox) >= self._inbox_calls_max:
                return False
            self._inbox.append(partial(function, *arguments))
            if wakes:
                self._is_cycle_due = True
                self._wake()
        return True

    def on_message(self, sender: NodeId, frame: bytes) -> bool:
        """Handle or queue a frame from a peer. If the inbox is full, drop the frame and return False; Raft resends it."""
        if len(frame) <= ROUTINE_BYTES_MAX and self._in_use.acquire(blocking=False):
            try:
                if not self._is_cycle_due and not self._stopping and self._receive_if_routine(sender, frame):
                    return True
            finally:
                self._in_use.release()
        return self.post(self._receive, sender, frame)

    def on_peer_connected(self, peer: NodeId) -> bool:
        return self.post(self._quorum.on_peer_connected, peer)

    def on_peer_disconnected(self, peer: NodeId, *, process_gone: bool) -> bool:
        return self.post(partial(self._quorum.on_peer_disconnected, peer, process_gone=process_gone))

    def propose(self, command: bytes, done: ProposeDone, *, term: Term | None = None) -> None:
        """Queue a call of `Quorum.propose`. `done` runs through `deliver`, with BUSY if the call cannot be queued."""
        if not self.post(partial(self._quorum.propose, command, partial(self._answer, done), term=term)):
            self._deliver(partial(done, ProposeOutcome.BUSY, 0))

    def read_barrier(self, done: ReadDone, *, is_urgent: bool = True) -> None:
        """Queue a call of `Quorum.read_barrier`. `done` runs through `deliver`, with False if the call cannot be queued.

        A barrier that is not urgent triggers no cycle.
        """
        if not self.post(partial(self._quorum.read_barrier, partial(self._answer, done), is_urgent=is_urgent), wakes=is_urgent):
            self._deliver(partial(done, False))

    def change_voters(self, change: VoterChange, done: ChangeDone, *, timeout_s: float) -> None:
        """Queue a call of `Quorum.change_voters`. `done` runs through `deliver`, with BUSY if the call cannot be queued."""
        if not self.post(partial(self._quorum.change_voters, change, partial(self._answer, done), timeout_s=timeout_s)):
            self._deliver(partial(done, ChangeOutcome.BUSY, "too many calls wait for the quorum"))

    def transfer_leadership(self, successor: int | None = None) -> bool:
        return self.post(lambda: self._quorum.transfer_leadership(successor))

    def _receive_if_routine(self, sender: NodeId, frame: bytes) -> bool:
        """Handle a heartbeat or its reply without a cycle, and return whether the frame was one. An error is left to a cycle."""
        try:
            if not self._quorum.on_routine_message(sender, frame):
                return False
        except BadFrame:
            return False
        except Exception as error:
            self.post(_raise, error)
            return True
        self._hand_over_results()
        if not self._quorum.idle_timeout_s():
            self.post(lambda: None)
        return True

    # The methods below run inside a cycle.

    def _cycle(self) -> bool:
        """Run the queued calls, tick once, and deliver the results.

        Returns True if no more cycles may run: the driver has stopped, or the quorum has failed and `on_fatal` was called.
        """
        try:
            with self._in_use:
                is_last_cycle = self._run_calls_and_tick()
        except BaseException as error:
            # After any error, the state of the interrupted quorum is unknown. Only its owner can end the process.
            log.critical("the raft quorum ends: %r", error)
            self._on_fatal(_fatal(error))
            return True
        return is_last_cycle

    def _run_calls_and_tick(self) -> bool:
        try:
            calls, is_last_cycle = self._take_calls()
            for call in calls:
                call()
            self._quorum.tick()
            self._status = self._quorum.status()
            if is_last_cycle:
                self._quorum.close()
            self._hand_over_results()
        except BaseException:
            self._is_cycle_due = True
            raise
        return is_last_cycle

    def _take_calls(self) -> tuple[list[Call], bool]:
        """Empty the inbox. Return its calls, and whether the driver is stopping."""
        with self._lock:
            calls, self._inbox = self._inbox, []
            self._is_cycle_due = False
            return calls, self._stopping

    def _receive(self, sender: NodeId, frame: bytes) -> None:
        try:
            self._quorum.on_message(sender, frame)
        except BadFrame as error:
            log.warning("dropped a frame from node %d: %s", sender, error)
            self._results.append(partial(self._on_bad_frame, sender, error))

    def _answer(self, done: Callable[..., None], *result: object) -> None:
        """Defer the call `done(*result)` until the results of this cycle are delivered."""
        self._results.append(partial(done, *result))

    def _hand_over_results(self) -> None:
        if self._results:
            results, self._results = self._results, []
            self._deliver(partial(_run_all, results))


def _fatal(error: BaseException) -> Fatal:
    """Wrap an error in a Fatal, unless it is one already."""
    if isinstance(error, Fatal):
        return error
    fatal = Fatal(f"the raft quorum cannot go on: {error!r}")
    fatal.__cause__ = error
    return fatal


def _raise(error: Exception) -> None:
    raise error


def _run_all(calls: list[Call]) -> None:
    for call in calls:
        try:
            call()
        except Exception:
            log.exception("a callback of the quorum raised")
