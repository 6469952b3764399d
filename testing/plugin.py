"""The pytest plugin: fixtures, markers and options. docs/reference/testing.md describes them.

pytest loads it in every run, also for tests that need no cluster. It therefore imports the rest of the kit only in its fixtures.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import nullcontext
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from quorumlog.testing import Chaos, Cluster, History, LocalCluster

LOG_LINES = 30
NAME_BYTES_MAX = 100  # of a directory: on Windows, a whole path has at most 260 characters
SCOPES = ("session", "package", "module", "class", "function")
MARKERS = (
    "quorumlog(nodes, settings, ...): a cluster for this test alone, with these arguments of Cluster or LocalCluster",
    "quorumlog_chaos(faults, seed): drawn faults in the cluster of the fixture quorumlog while the test runs",
)
CHAOS: pytest.StashKey[Chaos] = pytest.StashKey()


class _PlainImports:
    """Imports the modules of quorumlog without pytest's rewriting of assertions.

    pytest rewrites the whole package of each plugin. For the 800 modules of a cluster that takes seconds, and ignores the
    bytecode that pip has compiled.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path) if name.startswith("quorumlog.") else None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    finder = _PlainImports()
    sys.meta_path.insert(0, finder)
    early_config.add_cleanup(lambda: sys.meta_path.remove(finder))


def pytest_addoption(parser: pytest.Parser) -> None:
    # The table [tool.pytest] does not convert numbers to strings. Before pytest 9.2, an option can have only one type.
    number: Any = int | str if pytest.version_tuple >= (9, 2) else "string"
    parser.addini("quorumlog_nodes", "Number of nodes of the fixture quorumlog.", type=number, default="3")
    parser.addini("quorumlog_settings", "Settings of its nodes, each as NAME=VALUE.", type="linelist")
    parser.addini("quorumlog_apply", "Manifest that each cluster gets at its start, relative to this configuration.")
    parser.addini("quorumlog_scope", "Which tests share one cluster: session, module, class or function.", default="session")
    parser.addini("quorumlog_reports", "Directory for histories that have anomalies.", default="quorumlog-reports")
    parser.getgroup("quorumlog").addoption("--quorumlog-seed", type=int, help="Seed for all tests with quorumlog_chaos.")


def pytest_configure(config: pytest.Config) -> None:
    for marker in MARKERS:
        config.addinivalue_line("markers", marker)
    if (scope := config.getini("quorumlog_scope")) not in SCOPES:
        raise pytest.UsageError(f"quorumlog_scope is {scope!r}; allowed are {', '.join(SCOPES)}")
    if not (nodes := str(config.getini("quorumlog_nodes"))).isdecimal():
        raise pytest.UsageError(f"quorumlog_nodes is {nodes!r}; allowed is a whole number")


def _configured_scope(fixture_name: str, config: pytest.Config) -> Any:
    return config.getini("quorumlog_scope")


@pytest.fixture(scope=_configured_scope)
def quorumlog_shared(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """Provide the cluster that tests share, for fixtures that outlive a test. Each xdist worker has its own."""
    with _new_cluster(pytestconfig) as cluster:
        yield cluster


@pytest.fixture
def quorumlog(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Provide a cluster that runs in this process: the shared one, or a new one if the test has the marker `quorumlog`.

    After the test, the shared cluster's faults are ended, and the test's topics and group members are removed.
    """
    from quorumlog.testing.sharing import borrowed

    if marker := request.node.get_closest_marker("quorumlog"):
        with _new_cluster(request.config, *marker.args, **marker.kwargs) as cluster:
            yield cluster
    else:
        with borrowed(request.getfixturevalue("quorumlog_shared")) as cluster:
            yield cluster


@pytest.fixture
def quorumlog_topic(quorumlog: Cluster) -> str:
    """Create an empty topic, and provide its name."""
    return quorumlog.create_topic()


@pytest.fixture
def quorumlog_gateway(quorumlog: Cluster) -> Iterator[str]:
    """Run an HTTP gateway that also pushes subscriptions to this machine, and provide its URL."""
    from quorumlog.testing import running_gateway

    with running_gateway(quorumlog) as url:
        yield url


@pytest.fixture
def quorumlog_history(quorumlog: Cluster) -> History:
    """Provide a factory of recording clients. The test fails if a record was lost, duplicated or reordered."""
    from quorumlog.testing import History

    return History(quorumlog)


@pytest.fixture
def quorumlog_cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """Provide a cluster of real node processes for one test. It has three nodes unless the marker `quorumlog` says otherwise."""
    marker = request.node.get_closest_marker("quorumlog")
    arguments, options = (marker.args, marker.kwargs) if marker else ((), {})
    with _new_local_cluster(*arguments, **_with_manifest(request.config, options)) as cluster:
        yield cluster


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Run the test with the faults of its marker `quorumlog_chaos`, and then check its recorded history.

    Both happen in the call phase, so that fixtures are set up without faults, and an anomaly counts as a test failure.
    """
    __tracebackhide__ = True
    chaos = _new_chaos(item)
    with chaos or nullcontext():
        yield
    if (history := _fixture(item, "quorumlog_history")) is not None:
        directory = item.config.rootpath / item.config.getini("quorumlog_reports") / _directory_name(item.nodeid)
        history.check(directory=directory, faults=chaos.bands if chaos else ())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Show the last lines of each node's log with a failed test, and how to repeat its faults."""
    report = yield
    if report.failed and report.when != "teardown":
        report.sections += _sections(item)
    return report


def _new_cluster(
    config: pytest.Config, nodes: int | None = None, settings: dict[str, object] | None = None, **options: Any
) -> Cluster:
    """Create an in-process cluster from pytest's configuration. The arguments override that configuration."""
    from quorumlog.testing import Cluster

    assignments = (line.partition("=") for line in config.getini("quorumlog_settings"))
    configured = {name.strip(): value.strip() for name, _, value in assignments}
    count = int(config.getini("quorumlog_nodes")) if nodes is None else nodes
    return Cluster(count, settings=configured | (settings or {}), **_with_manifest(config, options))


def _new_local_cluster(nodes: int | None = None, settings: dict[str, object] | None = None, **options: Any) -> LocalCluster:
    """Create a cluster of processes from the arguments of the marker `quorumlog`, whose order differs from LocalCluster's."""
    from quorumlog.testing import LocalCluster

    return LocalCluster(nodes, settings=settings, **options)


def _with_manifest(config: pytest.Config, options: Mapping[str, Any]) -> dict[str, Any]:
    """Add the configured manifest to the arguments of a cluster, unless they have `apply`."""
    path = config.getini("quorumlog_apply")
    folder = config.inipath.parent if config.inipath else config.rootpath
    return {"apply": folder / path if path else None, **options}


def _directory_name(test: str) -> str:
    """Convert a test id to a directory name. A long name keeps its end, after a checksum of the whole name."""
    from zlib import crc32

    name = re.sub(r"\W+", "-", test).strip("-").encode()
    if len(name) > NAME_BYTES_MAX:
        name = b"%08x-%s" % (crc32(name), name[9 - NAME_BYTES_MAX :])
    return name.decode(errors="ignore")


def _new_chaos(item: pytest.Item) -> Chaos | None:
    """Create and stash the `Chaos` for a test with the marker `quorumlog_chaos`. Return None for other tests."""
    if (marker := item.get_closest_marker("quorumlog_chaos")) is None:
        return None
    if (cluster := _fixture(item, "quorumlog")) is None:
        pytest.fail("a test with the marker quorumlog_chaos must use the fixture quorumlog", pytrace=False)
    from quorumlog.testing import Chaos

    seed = item.config.getoption("quorumlog_seed")
    item.stash[CHAOS] = Chaos(cluster, *marker.args, **{**marker.kwargs, **({} if seed is None else {"seed": seed})})
    return item.stash[CHAOS]


def _sections(item: pytest.Item) -> Iterator[tuple[str, str]]:
    """Yield the titles and texts for a failed test's report: the end of each node's log, and how to repeat the faults."""
    clusters = (_fixture(item, name) for name in ("quorumlog_cluster", "quorumlog", "quorumlog_shared"))
    # A project can have a fixture of its own with such a name, and a test can close its cluster.
    if cluster := next((candidate for candidate in clusters if getattr(candidate, "is_up", False)), None):
        for node in cluster.nodes:
            yield f"log of quorumlog node {node.node_id}", "\n".join(cluster.log(node.node_id).splitlines()[-LOG_LINES:])
    if chaos := item.stash.get(CHAOS, None):
        start = item.config.invocation_params.dir
        file = os.path.relpath(item.path, start) if item.path.drive == start.drive else item.path
        test = f"{file}::{item.nodeid.partition('::')[2]}"
        test = f'"{test}"' if os.name == "nt" else shlex.quote(test)
        yield "quorumlog chaos", f"{chaos}\nto repeat them: pytest {test} --quorumlog-seed={chaos.seed}"


def _fixture(item: pytest.Item, name: str) -> Any:
    """Return the value of a test's fixture, or None if the test does not use it."""
    return (getattr(item, "funcargs", None) or {}).get(name)
