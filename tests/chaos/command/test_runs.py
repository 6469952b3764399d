"""End-to-end tests that `quorumlog chaos` finds a planted bug, and cleans up however it ends."""

import itertools
import signal

import pytest
from click.testing import CliRunner

from quorumlog.chaos.guard import Guard
from quorumlog.chaos.targets.target import Action
from quorumlog.cli.chaos import chaos
from quorumlog.partitions.appending import Appender
from quorumlog.partitions.compaction.record_filter import RecordFilter
from quorumlog.partitions.producers.states import ProducerStates
from quorumlog.testing import Cluster, LocalCluster
from tests.support.waiting import wait_until

from .running import ChaosProcess, documented

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

MARKERS = ("--stop", "echo {node} > down", "--start", "rm down # {node}", "--fault-duration", 5)
"""Options of `quorumlog chaos` whose fault only creates the file `down` and removes it again. No node is stopped."""


@pytest.fixture
def cluster():
    with Cluster(3) as cluster:
        cluster.create_topic("orders", replicas=1)
        yield cluster


def test_a_broker_that_acknowledges_without_appending_is_found(cluster, tmp_path, monkeypatch):
    append, check = Appender.append, ProducerStates.check
    calls, dropped, of_table = itertools.count(), [], set()

    def note_table(self, *arguments, **options):
        if self._status.tp.topic.endswith("-table"):  # its records are not in the history; the next test covers it
            of_table.add(self._log.producers)
        return append(self, *arguments, **options)

    def mistake_for_duplicate(self, header, wall_ms, **options):
        state = self.get(header.producer_id)
        if header.is_transactional or state is None or self in of_table:
            return check(self, header, wall_ms, **options)
        if next(calls) == 3:
            dropped.append(header.last_sequence - header.base_sequence + 1)
            return state.batches[-1]
        return check(self, header, wall_ms, **options) if self.has_stored(header, wall_ms) else None

    monkeypatch.setattr(Appender, "append", note_table)
    monkeypatch.setattr(ProducerStates, "check", mistake_for_duplicate)
    with ChaosProcess(tmp_path, "-b", cluster.bootstrap_servers) as command:
        command.wait_for("the load is running")
        wait_until(lambda: dropped, timeout_s=180)
        command.signal(signal.SIGINT)
        status, result = command.result()
    assert (status, result["result"], result["records"]["lost"]) == (1, "violated", dropped[0])
    assert "were violated" in (tmp_path / result["report"]).read_text()
    assert (tmp_path / result["history"]).exists() and set(result["topics"]) < set(cluster.topics())


@pytest.mark.extended
def test_a_replica_whose_compaction_loses_keys_is_found(tmp_path, monkeypatch):
    kept_by, broken = RecordFilter._kept, []

    def drop_all_in_one_pass(self, header, slices):
        if not broken and "-table-" in self._job.directory:
            broken.append(self)
        return ([], False) if self in broken else kept_by(self, header, slices)

    with (
        Cluster(3, settings={"log_cleaner_backoff_ms": 200}) as cluster,
        ChaosProcess(tmp_path, "-b", cluster.bootstrap_servers) as command,
    ):
        command.wait_for("the load is running")
        monkeypatch.setattr(RecordFilter, "_kept", drop_all_in_one_pass)
        wait_until(lambda: broken, timeout_s=180)
        command.signal(signal.SIGINT)
        status, result = command.result()
    (difference,) = result["replicas"]["differences"]
    assert (status, result["result"], result["replicas"]["agreeing"]) == (1, "violated", 23)
    assert "-table-" in difference and difference in (tmp_path / result["report"]).read_text()


@pytest.mark.extended
def test_a_killed_command_undoes_its_fault_and_deletes_its_topics(cluster, tmp_path):
    with ChaosProcess(tmp_path, "-b", cluster.bootstrap_servers, *MARKERS) as command:
        wait_until((tmp_path / "down").exists, timeout_s=180)
        command.signal(signal.SIGKILL)
    wait_until(lambda: not (tmp_path / "down").exists() and cluster.topics() == ["orders"], timeout_s=180)


def test_nothing_happens_without_consent_or_with_a_node_down(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    words = ["-b", cluster.bootstrap_servers, *map(str, MARKERS)]
    unconfirmed = CliRunner().invoke(chaos, words)
    assert unconfirmed.exit_code == 2 and all(text in unconfirmed.output for text in ("--yes", "rm down", "orders-0"))
    assert CliRunner().invoke(chaos, [*words, "--dry-run", "--yes"]).exit_code == 0
    assert cluster.topics() == ["orders"]
    cluster.stop(3)
    refused = CliRunner().invoke(chaos, [*words, "--yes"])
    assert refused.exit_code == 3 and "node 3 is down" in refused.output
    assert not list(tmp_path.iterdir())


@pytest.mark.extended
def test_a_fault_whose_command_fails_is_undone_too(tmp_path):
    guard = Guard(1, Action(("false",), ("touch", str(tmp_path / "undone"))), 60)
    assert "status 1" in guard.wait_injected()
    guard.release()
    assert guard.wait_undone() == "" and (tmp_path / "undone").exists()


@pytest.mark.nightly
@pytest.mark.parametrize(("start", "status", "reason"), [("true", 3, "no visible effect"), ("false", 4, "could not be undone")])
def test_no_fault_follows_one_that_went_wrong(cluster, tmp_path, start, status, reason):
    commands = ("--stop", "echo {node} >> stops", "--start", start + " {node}", "--fault-duration", 5)
    with ChaosProcess(tmp_path, "-b", cluster.bootstrap_servers, *commands) as command:
        actual, result = command.result()
    assert actual == status and reason in result["reasons"][0]
    assert len((tmp_path / "stops").read_text().split()) == 1 and cluster.topics() == ["orders"]


@pytest.mark.extended
@pytest.mark.process
def test_the_manuals_max_pause_example_ends_as_too_slow(tmp_path):
    options = documented("quorumlog chaos --compose", containing="--max-pause")
    with LocalCluster(3) as cluster, ChaosProcess(tmp_path, "--local", cluster.directory, *options) as command:
        status, result = command.result()
        assert (status, result["result"], result["reasons"]) == (1, "too-slow", []) and not cluster.topics()
    fault = next(fault for fault in result["faults"] if fault["fault"] == "pause")
    assert fault["write_pause_s"] > result["long_pauses"][0]["limit_s"]
    assert fault["fault_s"] >= 6 and fault["recovery_s"] > 0
    assert result["left_out"].keys() == {"kill", "stop", "isolate", "fill"}
    assert result["node_versions"] == dict.fromkeys("123", result["version"])
    undone_at = fault["at_s"] + fault["fault_s"]
    leaders = {change["partition"]: change["leader"] for change in result["leaders"] if change["at_s"] < undone_at}
    assert leaders.keys() == {None, *range(6)} and fault["nodes"][0] not in leaders.values()


@pytest.mark.extended
@pytest.mark.process
def test_sigterm_heals_a_local_cluster(tmp_path):
    with (
        LocalCluster(3) as cluster,
        ChaosProcess(tmp_path, "--local", cluster.directory, "--faults=kill", "--fault-duration=5") as command,
    ):
        wait_until(lambda: "stopped" in cluster.states().values(), timeout_s=180)
        command.signal(signal.SIGTERM)
        status, result = command.result()
        assert (status, result["reasons"], result["records"]["unverified"]) == (3, ["the run was interrupted"], 0)
        assert "kill" in [fault["fault"] for fault in result["faults"]]
        assert "stopped" not in cluster.states().values() and not cluster.topics()
