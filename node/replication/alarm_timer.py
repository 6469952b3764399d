"""The one timer of a replication stream's shell, which wakes its sending task when the core's alarm is due."""

import asyncio

from quorumlog.host.ports import NEVER, Clock
from quorumlog.partitions.replication.stream.alarm import TIMER_ERROR_S, Alarm

from .wakeup import Wakeup


class AlarmTimer:
    """Lets one task wait for an `Alarm`. Its owner calls `update` after each call of the core, and closes it.

    Most deadlines are postponed before they are reached. So the timer keeps running, and is renewed only when it fires.
    """

    def __init__(self, alarm: Alarm, clock: Clock) -> None:
        self._alarm = alarm
        self._clock = clock
        self._wakeup = Wakeup()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = NEVER

    async def wait(self) -> None:
        """Wait until the alarm is due. It may also return earlier."""
        self._wakeup.clear()
        self.update()
        await self._wakeup.wait()

    def update(self) -> None:
        """Wake the task if the alarm is due, or set the timer if the alarm is earlier than it."""
        if self._alarm.at >= self._timer_at:
            return
        now = self._clock.now()
        if self._alarm.at <= now + TIMER_ERROR_S:
            self._wakeup.set()
            return
        self.close()
        self._timer_at = self._alarm.at
        self._timer = asyncio.get_running_loop().call_later(self._timer_at - now, self._on_timer)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _on_timer(self) -> None:
        self._timer = None
        self._timer_at = NEVER
        self.update()
