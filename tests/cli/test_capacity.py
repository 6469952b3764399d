"""Tests of the estimates of `quorumlog capacity`, and of the example on its reference page."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin.capacity import BUSY_FRACTION, PARTITIONS_MAX, REPLICAS_MAX, Workload, node_count, processor_ms, stored_bytes
from quorumlog.cli.machine.capacity import needs
from quorumlog.metadata.draft import ControllerConfig
from quorumlog.node.config.node_config import NodeConfig
from tests.cli.conftest import Run
from tools.bench.published.data import Data
from tools.bench.published.pages import DATA, ROOT

PAGE = (Path(__file__).parents[2] / "docs" / "reference" / "capacity.md").read_text(encoding="utf-8")
SMALL = Workload(bytes_per_s=10**6, partitions=10, replicas=3, retention_s=86_400, batch_bytes=10**5, reads=1, hosts=3)

loads = st.builds(
    Workload,
    bytes_per_s=st.integers(1, 10**10),
    partitions=st.integers(1, 10**5),
    replicas=st.just(3),
    retention_s=st.integers(1, 10**8),
    batch_bytes=st.integers(1, 10**6),
    reads=st.floats(0, 100),
    hosts=st.integers(3, 50),
)


def test_the_page_shows_what_the_command_prints(run: Run) -> None:
    [(words, shown)] = re.findall(r"^\$ quorumlog (.*)\n((?:.+\n)+)```", PAGE, re.MULTILINE)
    printed = run(*words.split()).output
    assert [line.rstrip() for line in printed.splitlines()] == shown.splitlines()


def test_the_page_of_hosts_has_the_nodes_that_the_command_advises(run: Run) -> None:
    page = (ROOT / "docs" / "operations" / "hosts.md").read_text(encoding="utf-8")
    [words] = re.findall(r"^    quorumlog (capacity .*) --batch \w+$", page, re.MULTILINE)
    shown = {batch: int(nodes) for batch, nodes in re.findall(r"^\| `(\d+KB)` \| \d+ \| (\d+)", page, re.MULTILINE)}
    advised = {
        batch: json.loads(run(*words.split(), "--batch", batch, "--output", "json").stdout)["nodes_per_machine"]
        for batch in ("100KB", "10KB", "1KB")
    }
    assert shown == advised


def test_the_estimate_matches_a_benchmark_that_it_was_not_fitted_to() -> None:
    """The CPU and memory estimates, derived from four producers, roughly match the separate benchmark with one producer."""
    data = Data.load(ROOT / DATA)
    megabytes, ms_per_mb, peak_mib = (
        data.median("throughput", "1 KiB, one producer", what)
        for what in ("bytes", "brokers' CPU time per MB", "brokers' peak memory")
    )
    load = replace(SMALL, bytes_per_s=round(megabytes * 10**6), partitions=6, batch_bytes=10**6, reads=0)
    predicted = {need.what: need.amount for need in needs(load)}
    node_mib = predicted["memory per machine"] / predicted["nodes per machine"] / 2**20
    assert 0.6 < predicted["busy cores"] / (megabytes * ms_per_mb / 1000) < 1.7
    assert 0.6 < 3 * node_mib / peak_mib < 1.7


def test_the_estimate_matches_the_measured_cpu_of_the_ordinary_load() -> None:
    load = replace(SMALL, bytes_per_s=50 * 300, partitions=300, batch_bytes=300, reads=3)
    cores = Data.load(ROOT / DATA).median("ordinary", "50 records/s", "brokers' CPU time")
    assert processor_ms(load) / 1000 == pytest.approx(cores, rel=0.2)


def test_the_cpu_cost_of_partitions_grows_with_the_number_of_groups() -> None:
    few, many = (replace(SMALL, batch_bytes=1000, partitions=count) for count in (10, 3000))
    none, one, three = (processor_ms(replace(many, reads=n)) - processor_ms(replace(few, reads=n)) for n in (0, 1, 3))
    assert none == 0 < one and three == pytest.approx(3 * one)


@given(loads)
def test_the_recommended_nodes_stay_within_their_limits(load: Workload) -> None:
    """The recommended node count keeps CPU and replicas per node within their limits, and divides evenly among hosts."""
    cores = processor_ms(load) / 1000
    nodes = node_count(load, cores)
    assert nodes % load.hosts == 0
    assert cores / nodes <= BUSY_FRACTION + 1e-9 and load.partitions * load.replicas / nodes <= REPLICAS_MAX
    assert all(need.amount >= 0 for need in needs(load))


@given(loads)
def test_more_load_never_needs_less(load: Workload) -> None:
    more = replace(load, bytes_per_s=2 * load.bytes_per_s, retention_s=2 * load.retention_s)
    assert processor_ms(more) > processor_ms(load) and stored_bytes(more) >= 2 * stored_bytes(load) - load.partitions * 3 * 2**30


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (("--retention", "week"), "'week' is no duration such as 90m, 12h or 7d"),
        (("--hosts", 2), "3 replicas need as many machines; --hosts is 2"),
        (("--rate", "fast"), "'fast' is no rate"),
    ],
)
def test_invalid_options_are_explained(run: Run, words: tuple[object, ...], complaint: str) -> None:
    result = run("capacity", "--rate", "1MB/s", "--partitions", 1, *words)
    assert result.exit_code == 2 and complaint in result.output


def test_json_output_has_plain_numbers(run: Run) -> None:
    found = json.loads(run("capacity", "--rate", "1MB/s", "--partitions", 10, "--output", "json").output)
    assert found["nodes"] == 3 and found["written_per_machine"] == 10**6


def test_a_plan_with_more_partitions_than_a_cluster_accepts_says_so(run: Run) -> None:
    assert PARTITIONS_MAX == ControllerConfig().partitions_max == NodeConfig.__dataclass_fields__["partitions_max"].default
    within, beyond = (
        run("capacity", "--rate", "1GB/s", "--partitions", count, "--output", "json") for count in (PARTITIONS_MAX, 300_000)
    )
    assert "partitions_max" not in within.output
    assert beyond.exit_code == 0 and json.loads(beyond.stdout)["partitions_max"] == 300_000
    assert "refuses more than 100,000 partitions" in beyond.stderr and "partitions_max" in beyond.stderr
