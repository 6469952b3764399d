"""Runs `kafka-streams-groups` on the group of a real application, and compares the effects with what our admin client sees."""

import subprocess

from quorumlog.admin import Admin
from tests.clients import cache
from tests.clients.catalogue import JVM
from tests.support.waiting import wait_until

TIMEOUT_S = 120


class GroupTool:
    """Runs `kafka-streams-groups` against one group. Each check returns a list of error messages."""

    def __init__(self, bootstrap: str, group: str) -> None:
        self._bootstrap = bootstrap
        self._group = group

    def check_running(self, *, member_count: int, topic: str) -> list[str]:
        members = self._wait_for("stable", member_count).members
        active = sorted(partition for member in members for partition in member.assigned)
        standby = sorted(partition for member in members for partition in member.standby)
        wrong = [] if active and active == standby else [f"the active tasks read {active}, the standby tasks cover {standby}"]
        describe = f"--describe --group {self._group}"
        wrong += self._run("--list --state", self._group, "Stable")
        wrong += self._run(f"{describe} --members --verbose", "ACTIVE", "STANDBY", *(member.id for member in members))
        return wrong + self._run(f"{describe} --offsets", topic, "-repartition")

    def check_stopped(self, *, topic: str) -> list[str]:
        self._wait_for("empty", 0)
        wrong = self._run(f"--reset-offsets --group {self._group} --input-topic {topic} --to-offset 1 --execute", topic)
        with Admin(self._bootstrap) as admin:
            offsets = {offset for partition, offset in admin.groups.offsets(self._group).items() if partition.topic == topic}
            if offsets != {1}:
                wrong.append(f"after a reset to 1, the offsets in {topic} are {offsets}")
            wrong += self._run(f"--delete --group {self._group} --delete-all-internal-topics")
            if left := [name for name in (*admin.groups.all(), *admin.topics.all()) if name.startswith(self._group)]:
                wrong.append(f"the deletion has left {left}")
        return wrong

    def _wait_for(self, state: str, member_count: int):
        """Return the description of the group when it has this state and size."""
        with Admin(self._bootstrap) as admin:

            def description():
                group = admin.groups.describe(self._group)
                return (group.type, group.state, len(group.members)) == ("streams", state, member_count) and group

            return wait_until(
                description, f"streams group {self._group} is {state} with {member_count} members", timeout_s=TIMEOUT_S
            )

    def _run(self, arguments: str, *expected: str) -> list[str]:
        tool = [cache.java(), *JVM, "-cp", cache.classpath(), "org.apache.kafka.tools.streams.StreamsGroupCommand"]
        command = [*tool, "--bootstrap-server", self._bootstrap, *arguments.split()]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        if done.returncode == 0 and all(text in done.stdout for text in expected):
            return []
        return [f"kafka-streams-groups {arguments} should print {expected}: {done.stdout}{done.stderr[-1000:]}"]
