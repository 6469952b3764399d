"""Tests of how `quorumlog chaos` counts anomalies, decides a run's outcome, and refuses unsafe plans."""

import itertools
from collections import Counter
from dataclasses import replace

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.leaders import LeaderLog
from quorumlog.chaos.messages import LeaderChange, Outage
from quorumlog.chaos.report import report_page
from quorumlog.chaos.result import Course, Injected, judge
from quorumlog.chaos.tally import tally
from quorumlog.chaos.targets.commands import commands_target
from quorumlog.chaos.targets.target import FAULTS
from quorumlog.checker.operations import Operation, Outcome, Poll, Send
from quorumlog.cli.chaos import chaos
from tests.chaos.command.sample_plan import CLUSTER, LOAD, PLAN, TARGET

KEY = "run-records-0"
COURSE = Course(0, 20, [Injected("kill", (1,), 1, 5)], [Outage(1, 2, 4)])


def sends(values, unknown=()):
    return [
        Operation(0, "send", at, at + 0.5, Outcome.UNKNOWN if value in unknown else Outcome.OK, (Send(KEY, value),))
        for at, value in enumerate(values)
    ]


def last_read(values, key=KEY, process=1):
    return [
        Operation(process, "seek", 30, 30, Outcome.OK, keys=(key,)),
        Operation(process, "poll", 31, 31, Outcome.OK, (Poll(key, tuple(enumerate(values))),)),
        Operation(process, "poll", 32, 32, Outcome.OK),
    ]


@given(st.text("abcdef", max_size=10), st.sets(st.sampled_from("abcdef")))
def test_lost_and_duplicated_counts_match_a_set_model(log, unknown):
    records = tally(sends("abcdef", unknown) + last_read(log))
    assert records.lost == len(set("abcdef") - unknown - set(log))
    assert records.duplicated == sum(count > 1 for count in Counter(log).values())


@given(st.permutations("abcde"))
def test_any_reordering_of_records_is_detected(log):
    assert bool(tally(sends("abcde") + last_read(log)).reordered) == (log != sorted(log))


def test_a_record_that_was_read_and_then_disappears_is_lost():
    early = Operation(1, "poll", 5, 5, Outcome.OK, (Poll(KEY, ((0, "a"), (1, "b"))),))
    result = judge([*sends("ab"), early, *last_read("a")], COURSE, LOAD)
    assert (result.outcome, result.records.lost) == ("violated", 1)


def test_a_group_must_process_each_record_once():
    history = last_read("xy", "run-transactions-0") + last_read(["x>1", "x>2"], "run-copies-0", process=2)
    assert judge(history, COURSE, LOAD).anomalies == {"group-skip": 1, "group-repeat": 1}


@pytest.mark.parametrize(
    ("history", "course", "reason"),
    [
        (sends("ab") + last_read("ab"), replace(COURSE, outages=[]), "no node failed"),
        (sends("ab") + last_read("ab"), Course(0, 20, outages=[Outage(1, 25)]), "no node failed"),
        (sends("ab") + last_read("a")[:-1], COURSE, "could not be read again"),
        (sends("ab"), COURSE, "could not be read again"),
        (sends("ab") + last_read("ab"), Course(0, 20, outages=[Outage(1, 2, 4, is_certain=False)]), "no node failed"),
        ([], COURSE, "no record was acknowledged"),
    ],
)
def test_a_run_that_proved_nothing_says_so(history, course, reason):
    result = judge(history, course, LOAD)
    assert result.outcome == "inconclusive" and reason in result.gaps[0] and result.records.lost == 0
    assert "proved nothing" in report_page(PLAN, history, result, title="")


def test_a_pause_lasts_until_the_next_acknowledgment():
    result = judge(sends("abcd", unknown="bc") + last_read("ad"), COURSE, LOAD)
    assert result.outcome == "held"
    assert [(fault.fault, fault.write_pause_s) for fault in result.faults] == [("kill", 2.5)]


@pytest.mark.parametrize(
    ("course", "limit_s", "pauses"),
    [
        (COURSE, 31, {}),
        (COURSE, 2.5, {"read": 31}),
        (COURSE, 2.4, {"write": 2.5, "read": 31}),
        (Course(0, 20, [Injected("kill", (1,), 10, 15)], [Outage(1, 11, 14)]), 2.4, {"write": 2.5, "read": 31}),
        (replace(COURSE, begin=2), 2.4, {"read": 29}),
    ],
)
def test_any_long_pause_after_the_start_fails_the_run(course, limit_s, pauses):
    history = sends("abcd", unknown="bc") + last_read("ad")
    result = judge(history, course, LOAD, max_pause_s=limit_s)
    assert {pause.kind: pause.pause_s for pause in result.long_pauses} == pauses
    assert result.outcome == ("too-slow" if pauses else "held")
    assert ("--max-pause is" in report_page(PLAN, history, result, title="")) == bool(pauses)


def test_a_long_pause_does_not_hide_a_loss():
    assert judge(sends("ab") + last_read("a"), COURSE, LOAD, max_pause_s=0.1).outcome == "violated"


def test_outdated_reports_change_no_leader():
    log = LeaderLog()
    for now, (leader, epoch) in enumerate([(1, 0), (1, 1), (None, 2), (2, 3), (1, 1), (None, 3), (2, 3)]):
        log.add_report(0, leader=leader, epoch=epoch, now=now)
    assert [(change.at_s, change.leader) for change in log.changes] == [(0, 1), (2, None), (3, 2)]


def test_the_report_has_versions_leaders_and_recoveries():
    history = sends("ab") + last_read("ab")
    course = replace(
        COURSE,
        injected=[Injected("kill", (1,), 1, 5, recovery_begin=4)],
        leaders=[LeaderChange(0, None, 3), LeaderChange(0, 0, 1), LeaderChange(2, 0, None), LeaderChange(3, 0, 4)],
        left_out=PLAN.left_out(["stop"]),
    )
    plan = replace(PLAN, cluster=replace(CLUSTER, versions={1: "0.5.0", 2: "0.5.0"}))
    page = report_page(plan, history, judge(history, course, LOAD), title="")
    assert "0.5.0 on nodes 1, 2; unknown on node 3" in page
    assert "kill from 1.0 s to 4.0 s" in page and "recovery from 4.0 s to 5.0 s" in page
    assert "controller" in page and "node 1 from 0.0 s to 2.0 s" in page and "none from 2.0 s to 3.0 s" in page
    assert "kill, pause, isolate (not possible with this target)" in page


@given(st.integers(0, 2**53))
def test_each_kind_of_fault_is_injected_before_any_repeats(seed):
    plan = replace(PLAN, kinds=FAULTS, load=replace(LOAD, seed=seed))
    assert {fault.kind for fault in itertools.islice(plan.faults(), len(FAULTS))} == set(FAULTS)


def test_untrusted_text_is_escaped_in_the_report_and_refused_in_commands():
    history = sends(["<script>"]) + last_read([])
    result = judge(history, replace(COURSE, gaps=["<script>"], repairs=["<script>"]), LOAD)
    assert "<script>" not in report_page(
        replace(PLAN, cluster=replace(CLUSTER, cluster_id="<script>", versions={1: "<script>"})), history, result, title=""
    )
    assert TARGET.actions[2]["stop"].undo[-1] == "start node-2.invalid ${node}"
    with pytest.raises(ChaosError, match="no host name"):
        commands_target({1: "a;b:9092"}, stop="stop {host}", start="start {host}")


def test_a_seed_repeats_the_faults():
    first, again, other = (list(itertools.islice(replace(PLAN, load=replace(LOAD, seed=seed)).faults(), 3)) for seed in (1, 1, 2))
    assert first == again != other
    assert {fault.nodes for fault in first} == {(1,), (2,), (3,)}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"nodes_down": 2}, "--allow-majority-loss"),
        ({"cluster": replace(CLUSTER, voters=[1, 2])}, "--allow-majority-loss"),
        ({"cluster": replace(CLUSTER, problems=["node 4 is down"])}, "node 4 is down"),
        ({"target": replace(TARGET, cluster_id="theirs")}, "not the cluster under load"),
        ({"target": replace(TARGET, addresses={1: ["other.invalid:9092"]})}, "not the cluster under load"),
        ({"cluster": replace(CLUSTER, addresses={1: "a:1", 2: "b:1"})}, "node 3 .* is not in service"),
        ({"cluster": replace(CLUSTER, may_see_voters=False)}, "Describe on the cluster"),
        ({"cluster": replace(CLUSTER, problems=["node 4 is down"])}, "cluster health -b node-1.invalid:9092,"),
        ({"kinds": ["isolate"]}, "only stop"),
    ],
)
def test_an_unsafe_plan_is_refused(changes, reason):
    PLAN.require_safe()
    with pytest.raises(ChaosError, match=reason):
        replace(PLAN, **changes).require_safe()


@pytest.mark.parametrize(
    "words",
    [
        "--local a --helm b",
        "--stop x",
        "--faults kill",
        "--faults fire",
        "--duration 9d",
        "--report a",
        "--max-pause 0",
        "--set retention.ms=1",
    ],
)
def test_invalid_options_are_a_usage_error(words):
    assert CliRunner().invoke(chaos, [*words.split(), "-b", "node.invalid:9092"]).exit_code == 2


def test_an_altered_record_violates_the_run_although_nothing_is_lost():
    result = judge(sends("ab") + last_read("ab"), COURSE, LOAD)
    assert result.outcome == "held"
    assert replace(result, records=replace(result.records, altered=1)).outcome == "violated"
