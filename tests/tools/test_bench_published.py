"""Tests of the published benchmark results: their pages, the comparisons with Kafka, and the run that makes them."""

from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from tools.bench import plot, table, targets
from tools.bench.__main__ import main
from tools.bench.contestants import Contestant, Site
from tools.bench.cores import Cores
from tools.bench.figures import GAVE_UP, MS, OURS, RECORDS_S, TIMES, Figure, Figures, S
from tools.bench.published import costs, pages, plan, rows
from tools.bench.published.data import Data, MissingFigureError
from tools.bench.run import WORKLOADS, Run
from tools.bench.targets import KAFKA
from tools.bench.workloads import FULL, batches, ordinary, warming

PUBLISHED = Data.load(pages.ROOT / pages.DATA)
CONTESTANTS = [Contestant(name, "1", "", fresh=None, networked=None) for name in (OURS, KAFKA)]


def data_of(row, unit, ours, theirs) -> Data:
    workload, case, what = row
    figures = Figures()
    for name, values in ((OURS, ours), (KAFKA, theirs)):
        figures.add(workload, name, 1, [Figure(case, what, unit, value) for value in values])
    return Data(PUBLISHED.runs, figures)


@pytest.mark.parametrize("name", [*pages.PARTS, pages.MODULE])
@pytest.mark.slow
def test_a_file_agrees_with_the_data(name) -> None:
    assert (pages.ROOT / name).read_text(encoding="utf-8") == pages.texts(PUBLISHED)[name], "run: make bench ARGS=render"


def test_the_plot_agrees_with_the_data() -> None:
    shown = {element.text for element in ElementTree.parse(pages.ROOT / pages.PLOT).iter()}
    for key, label in rows.labels(PUBLISHED).items():
        if PUBLISHED.figures.ratio(key, KAFKA):
            assert {label, f"{table.number(plot.advantage(PUBLISHED.figures, key, KAFKA)[0])}x"} <= shown
        else:
            assert label not in shown


def test_each_row_has_a_step_and_each_step_a_workload() -> None:
    assert {row[0] for row in rows.ROWS} <= set(plan.WORKLOADS) <= set(WORKLOADS)


def test_the_readme_rounds_its_medians_like_the_full_table() -> None:
    data = data_of(rows.PRODUCE, RECORDS_S, [9000, 1000, 2040.3], [4080, 5000, 3000])
    assert rows.headlines(data).endswith("\n| One producer, records of 1 KiB | 2,040 records/s | 4,080 records/s |")
    assert rows.table(data, rows.labels(data)).endswith("| 2,040 (1,000 to 9,000) | 4,080 (3,000 to 5,000) | 0.50 |")


@pytest.mark.parametrize(
    ("row", "unit", "theirs", "added"),
    [
        (rows.CONSUME, RECORDS_S, [700, 800, 900], ["| Consume 1 KiB, one consumer | 500 records/s | 800 records/s |"]),
        (rows.CONSUME, RECORDS_S, [550, 800, 900], []),
        (rows.CONSUME, RECORDS_S, [100, 200, 300], []),
        (rows.START, S, [100, 200, 300], ["| Start of an empty cluster | 500 s | 200 s |"]),
        (rows.START, S, [100, 200, 450], []),
        (rows.START, S, [700, 800, 900], []),
    ],
)
def test_the_readme_adds_a_row_if_kafka_is_ahead_and_the_ranges_do_not_overlap(row, unit, theirs, added) -> None:
    assert rows.headlines(data_of(row, unit, [400, 500, 600], theirs)).splitlines()[2:] == added


@pytest.mark.parametrize(
    ("ours", "theirs", "ratio", "is_kafka_ahead"),
    [
        (4, 2, "2.00", True),
        (2, 4, "0.50", False),
        (10, 5000, "none: Kafka does not keep up", False),
        (5000, 10, "none: quorumlog does not keep up", True),
        (5000, 4000, "none: neither keeps up", False),
    ],
)
def test_a_saturated_system_gives_no_ratio(ours, theirs, ratio, is_kafka_ahead) -> None:
    data = data_of(rows.LATENCY, MS, [ours] * 3, [theirs] * 3)
    assert f"| {ratio} |" in rows.table(data, rows.labels(data))
    assert rows.kafka_is_ahead(data.figures, data.key(*rows.LATENCY)) == is_kafka_ahead
    assert ("does not keep up" in rows.headlines(data)) == ratio.startswith("none")
    assert bool(targets.judged(data.figures)) != ratio.startswith("none")


def test_generated_order_lines_are_not_called_real() -> None:
    data = data_of(("throughput", "order lines by key", "rate"), RECORDS_S, [1], [1])
    assert "generated order lines" in rows.table_of_the_rest(
        replace(data, runs=[{"workloads": ["throughput"], "order lines": "made up"}])
    )


def test_each_row_is_published_with_enough_values() -> None:
    for row in rows.ROWS:
        assert len(PUBLISHED.figures.values(PUBLISHED.key(*row), OURS)) >= rows.VALUES_MIN, row


@pytest.mark.parametrize(("spread_us", "batch_ms", "delivery_ms"), [(300, 0.5, 1), (820, 0.8, 0.9), (9020, 9, 0)])
def test_costs_are_derived_from_the_figures(spread_us, batch_ms, delivery_ms) -> None:
    figures = Figures()
    for workload, case, what, value in [
        ("throughput", "1 KiB, four producers", costs.PER_MB, 20),
        ("throughput", "1 KiB, four producers", "brokers' peak memory", 300),
        ("many", "100 producers, 10 records of 100 B at a time", costs.PER_MB, 520),
        ("consuming", "4 consumers and a producer", f"{costs.PER_MB} read", 2),
        ("start", "empty cluster", "resident memory", 100),
        ("start", "0.6 GB in 1,024 partitions, after a clean stop", "resident memory", 130),
        ("batches", batches.SMALL_CASE, batches.NET, spread_us),
        ("ordinary", "50 records/s", ordinary.CPU, 0.214),
        ("idling", ordinary.NO_CLIENT, ordinary.CPU, 0.03),
        ("idling", ordinary.IDLE_CLIENTS, ordinary.CPU, 0.039),
        ("idling", ordinary.IDLE_CLIENTS, ordinary.PER_PARTITION, 10),
    ]:
        figures.add(workload, OURS, 1, [Figure(case, what, MS, value)])
    scale = {"partitions": 1024, "ordinary_rate": 50, "ordinary_topics": 30}
    found = costs.costs_of(Data([{"workloads": ["start", "ordinary"], "scale": scale}], figures))
    basic = {"WRITE_MS": 20, "BATCH_MS": batch_ms, "READ_MS": 2, "NODE_MIB": 100, "REPLICA_KIB": 10}
    assert found == basic | {"IDLE_MS": 10, "POLL_US": 10, "DELIVERY_MS": delivery_ms, "DELIVERY_INTERVAL_S": 6}
    with pytest.raises(MissingFigureError, match="--only throughput"):
        costs.costs_of(Data([], Figures()))


def test_the_time_limit_leaves_out_later_rounds_and_a_failure_ends_nothing() -> None:
    saved = []

    def measure(contestant, bench):
        yield Figure("case", "seconds", MS, bench.scale.seconds)
        if contestant.name == KAFKA:
            raise KeyError("broken")

    turn = plan.Turn(measure, {"seconds": 2.0})
    steps = [plan.Step("long", {OURS: turn, KAFKA: turn}), plan.Step("short", {OURS: turn})]
    run = Run(Site(Cores((0,), (0,)), Path()), FULL, CONTESTANTS, None, lambda _: None)
    plan.follow(run, steps, 7, save=lambda: saved.append(len(run.figures.measured)), clock=lambda: len(saved))
    turns = [(one.workload, one.round) for one in run.figures.measured if one.contestant == OURS]
    assert turns == [("long", 1), ("short", 1), ("long", 2), ("short", 2), ("short", 3)]
    assert saved == [1, 2, 3, 4, 5, 6, 7] and len(run.failures) == 2
    assert {one.figure.value for one in run.figures.measured} == {2.0}


def test_steps_that_share_a_cluster_start_one_for_each_system_and_round() -> None:
    events = []

    @contextmanager
    def fresh(name):
        events.append(f"start {name}")
        yield name
        events.append(f"stop {name}")

    def measure(contestant, bench):
        with contestant.fresh() as cluster:
            events.append(f"measure {cluster}")
        return []

    turns = dict.fromkeys((OURS, KAFKA), plan.Turn(measure))
    contestants = [replace(one, fresh=partial(fresh, one.name)) for one in CONTESTANTS]
    run = Run(Site(Cores((0,), (0,)), Path()), FULL, contestants, None, lambda _: None)
    plan.follow(run, [plan.Step(name, turns, rounds=2, shares_cluster=True) for name in "ab"], 60, save=lambda: None)
    assert events == 2 * [f"{what} {name}" for name in (OURS, KAFKA) for what in ("start", "measure", "measure", "stop")]


def test_the_step_after_a_failure_gets_a_new_cluster_also_if_the_old_one_cannot_be_stopped() -> None:
    numbers = iter(range(1, 9))

    @contextmanager
    def fresh():
        yield (number := next(numbers))
        if number == 1:
            raise OSError("a node has crashed")

    def measure(name, contestant, bench):
        with contestant.fresh() as number:
            yield Figure("case", "cluster", TIMES, number)
        if name == "b":
            raise KeyError("broken")

    steps = [plan.Step(name, {OURS: plan.Turn(partial(measure, name))}, rounds=1, shares_cluster=True) for name in "abcd"]
    run = Run(Site(Cores((0,), (0,)), Path()), FULL, [replace(CONTESTANTS[0], fresh=fresh)], None, lambda _: None)
    plan.follow(run, steps, 60, save=lambda: None)
    assert [one.figure.value for one in run.figures.measured] == [1, 1, 2, 2]
    assert [failure.split(": ")[2] for failure in run.failures] == ["KeyError", "OSError"]


def test_each_run_keeps_its_own_date_commit_and_failures(tmp_path) -> None:
    data = Data([], Figures())
    for day, (name, failures) in enumerate([("basic", ["kit, round 1"]), ("ordinary", ["lone, round 2"]), ("lone", [])], 1):
        figures, workloads = Figures(), plan.SELECTIONS[name]
        for workload in workloads:
            figures.add(workload, OURS, 1, [Figure("case", "day", TIMES, day)])
        contestants = {OURS: {"version": f"1.0 abc{day}"}, KAFKA: {"version": "4"}}
        own = {"workloads": workloads, "date": f"day {day}", "failures": failures, "contestants": contestants}
        data.with_run(PUBLISHED.runs[0] | own, figures).save(tmp_path / "data.json")
        data = Data.load(tmp_path / "data.json")
    assert [data.median(workload, "case", "day") for workload in ("kit", "writes", "lone")] == [1, 2, 3]
    assert [run["failures"] for run in data.runs] == [["kit, round 1"], [], []]
    assert [run["date"] for run in data.runs] == ["day 1", "day 2", "day 3"]
    ordinary, lone, basic = (line for line in rows.machine(data).splitlines() if line.endswith("`:"))
    assert ordinary.endswith("`writes`:")
    assert (lone, basic) == ("`lone`:", "The part `basic`:")


@pytest.mark.parametrize("values", [[], [2]])
def test_a_peer_that_gave_up_in_most_rounds_has_a_row_that_says_so(values) -> None:
    data = data_of(rows.LATENCY, MS, [1, 1, 1], values)
    for round_ in (2, 3):
        data.figures.add("latency", KAFKA, round_, [GAVE_UP])
    assert "| none: Kafka does not keep up |" in rows.table(data, rows.labels(data))
    assert "| 1.00 ms | does not keep up |" in rows.headlines(data)


@pytest.mark.parametrize(
    ("rates", "elapsed_s", "is_over"),
    [
        ([1, 9, 10, 11, 10, 10, 10], 60, True),
        ([1, 9, 10, 11, 10, 10, 10], 59, False),
        ([10, 10, 10, 10, 10], 200, False),
        ([7, 8, 9, 10, 11, 12], 89, False),
        ([7, 8, 9, 10, 11, 12], 90, True),
    ],
)
def test_a_warm_up_is_longer_while_the_rate_rises(rates, elapsed_s, is_over) -> None:
    assert warming.is_over(rates, elapsed_s, least_s=60) == is_over


def test_the_page_shows_whether_kafka_was_warm() -> None:
    data = data_of(("throughput", warming.CASE, warming.TREND), TIMES, [1.0], [0.98, 1.3, 1.02])
    data.figures.measured += data_of(("throughput", warming.CASE, warming.DURATION), S, [8], [80]).figures.measured
    assert "Kafka: 80.0 s. The rate of its last three intervals is 1.02 (0.98 to 1.30) times" in rows.machine(data)


@pytest.mark.extended
@pytest.mark.slow
def test_a_smoke_run_saves_and_renders_outside_the_pages(monkeypatch, tmp_path) -> None:
    """`figures --quick` saves its data and renders its pages in a separate directory.

    The workloads replay the published values, so no node starts.
    """

    def replay(workload):
        def measure(contestant, bench):
            return [
                one.figure for one in PUBLISHED.figures.measured if (one.workload, one.contestant) == (workload, contestant.name)
            ]

        return plan.Step(workload, dict.fromkeys((OURS, KAFKA), plan.Turn(measure)))

    monkeypatch.setattr(plan, "PARTS", {part: [replay(step.workload) for step in steps] for part, steps in plan.PARTS.items()})
    monkeypatch.setattr("tools.bench.report.KEPT", tmp_path)
    monkeypatch.setattr("tools.bench.contestants.networks.offered", lambda: False)
    monkeypatch.setattr("tools.bench.contestants.kafka.java_version", lambda: "Java")
    monkeypatch.setattr("tests.clients.cache.java", str)
    monkeypatch.setattr("tests.clients.cache.classpath", str)
    monkeypatch.delenv("QUORUMLOG_REAL_EVENTS", raising=False)
    for more in ([], ["--only", "ordinary"], ["--only", "latency"]):
        done = CliRunner().invoke(main, ["figures", "--quick", *more])
        assert done.exit_code == 0, done.output
        assert "the real order lines are left out" in done.output
        assert len(Data.load(tmp_path / "quick" / pages.DATA).figures.measured) == len(PUBLISHED.figures.measured)
        assert rows.headlines(PUBLISHED) in (tmp_path / "quick" / pages.README).read_text(encoding="utf-8")
    assert list(tmp_path.glob("quick-*.json"))


def test_a_part_of_a_run_is_not_written_to_the_page() -> None:
    done = CliRunner().invoke(main, ["--write", "--only", "latency"])
    assert done.exit_code == 2 and "make figures" in done.output
