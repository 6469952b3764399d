"""A simulated member of a streams group (KIP-1071), which reconciles its assignment like a KIP-848 member.

Each topic has a stateless subtopology of the same name, so a task is a partition. One more subtopology has state: the coordinator
must create its topics, and place its standby tasks. The member only holds the tasks of that one.
"""

from typing import Any

from quorumlog.wire.codec import Struct
from tests.sim.invariants.groups import Key

from .connection import STREAMS_GROUP_HEARTBEAT
from .consumer_member import JOINS, ConsumerMember
from .member import _by_topic

STATEFUL = "with-state"


class StreamsMember(ConsumerMember):
    api = STREAMS_GROUP_HEARTBEAT
    _stateful: tuple[Key, ...] = ()
    _standby: tuple[Key, ...] = ()

    def _body(self, has: tuple[Key, ...], *, says_all: bool) -> dict[str, Any]:
        body = {"group_id": self.plan.name, "member_id": self.member_id, "member_epoch": self._epoch}
        body["instance_id"] = self.instance_id
        if self._epoch == JOINS:
            self._stateful = self._standby = ()
            body["rebalance_timeout_ms"] = int(self.plan.rebalance_timeout_s * 1000)
            body["process_id"] = f"process-{int(self.member_id[-1], 16) % 3}"
            body["topology"] = self._topology()
        if says_all or self._named != has:
            active = {*has, *(self._target or ()), *self._stateful}
            for role, tasks in (("active_tasks", active), ("standby_tasks", self._standby), ("warmup_tasks", ())):
                body[role] = [{"subtopology_id": name, "partitions": numbers} for name, numbers in _by_topic(tasks).items()]
        return body

    def _topology(self) -> dict[str, Any]:
        repartition = f"{self.plan.name}-repartition"
        readers = [
            {"subtopology_id": topic, "source_topics": [topic], "repartition_sink_topics": [repartition]}
            for topic in self.plan.topics
        ]
        stateful = {
            "subtopology_id": STATEFUL,
            "repartition_source_topics": [{"name": repartition, "partitions": 2}],
            "state_changelog_topics": [{"name": f"{self.plan.name}-changelog"}],
        }
        return {"subtopologies": [*readers, stateful]}

    def _assignment_in(self, response: Struct) -> Struct | None:
        return None if response.active_tasks is None else response

    def _understand(self) -> None:
        active, self._standby = (
            tuple((entry.subtopology_id, number) for entry in entries for number in entry.partitions)
            for entries in (self._later.active_tasks, self._later.standby_tasks)
        )
        self._stateful = tuple(task for task in active if task[0] == STATEFUL)
        self._target = frozenset(active).difference(self._stateful)
        self._later = None
        self._is_to_say_all = True
