"""Pytest hooks and fixtures for all tests. sorting.py selects the tests that `make test` runs."""

import gc
import os
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import quorumlog.wire
from tests import sorting
from tests.support import forked_nodes, machine, sharding

QUICK_WORKERS = 3  # tests also wait for clients and timers, but each worker imports the product and its libraries again
GC_THRESHOLDS = (20_000, 5, 20)  # with Python's own, a sixth of the time for collecting the tests goes into searching for cycles

# How long an example takes says something of the machine only, and machines are busy.
settings.register_profile("quorumlog", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", settings.get_profile("quorumlog"), max_examples=sorting.QUICK_EXAMPLES)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-forked-nodes", action="store_true", help="Start each node process in a new interpreter.")


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Make `pytest` without paths run the quick tests, on several workers unless an option needs a single process."""
    os.environ.setdefault("PYTHONHASHSEED", "0")  # for the workers: what a seed of the simulator does depends on it
    option = config.option
    if config.args_source is config.ArgsSource.ARGS:
        return
    option.markexpr = option.markexpr or "quick"
    if option.markexpr != "quick" or hasattr(config, "workerinput") or getattr(option, "dist", None) != "no":
        return
    is_debugged = option.capture == "no" or any(getattr(option, name, False) for name in ("usepdb", "trace", "lf", "stepwise"))
    if not (is_debugged or option.collectonly or option.numprocesses == 0):
        sharding.start_workers(config, option.numprocesses or QUICK_WORKERS)


def pytest_configure(config: pytest.Config) -> None:
    gc.set_threshold(*GC_THRESHOLDS)
    config.addinivalue_line("filterwarnings", "error:cannot collect .* because it is not a function")  # the test would be lost
    refuse_other_checkout()
    hide_development_cluster(config)
    settings.load_profile("quick" if config.option.markexpr == "quick" else "quorumlog")
    config.pluginmanager.register(sorting)
    config.pluginmanager.register(sharding)
    config.pluginmanager.register(forked_nodes)
    if hasattr(config, "workerinput") and os.name == "posix" and not (config.rootpath / ".hypothesis" / "constants").exists():
        config.pluginmanager.import_plugin("tests.support.collecting")  # with filled caches, taking turns would only delay


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    reports = [*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")]
    has_simulated = any(report.nodeid.startswith("tests/sim/") for report in reports)
    if has_simulated and sys.flags.hash_randomization and not config.pluginmanager.has_plugin("dsession"):
        terminalreporter.write_line("The simulator repeats the runs of `make test` exactly only with PYTHONHASHSEED=0.")


def refuse_other_checkout() -> None:
    """Raise UsageError if Python imports the product from another checkout, as with the environment of another worktree."""
    imported = Path(quorumlog.wire.__file__).resolve().parents[1]
    own = Path(__file__).resolve().parents[1]
    if imported != own and (imported / ".git").exists():
        raise pytest.UsageError(f"this Python would test the code in {imported}: run `make setup` in {own}, and use its .venv")


def hide_development_cluster(config: pytest.Config) -> None:
    """Keep the commands of all tests away from the developer's own cluster, also after `quorumlog local env`."""
    state = tempfile.TemporaryDirectory(prefix="state-")
    config.add_cleanup(state.cleanup)
    os.environ["XDG_STATE_HOME"] = state.name
    for name in ("QUORUMLOG_LOCAL_DIR", "QUORUMLOG_BOOTSTRAP_SERVER", "QUORUMLOG_COMMAND_CONFIG"):
        os.environ.pop(name, None)


def pytest_collection_finish() -> None:
    """Freeze the collected tests and modules, so that full garbage collections skip them and do not stall a test."""
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("process"):
        gc.collect()  # ports are used again: an earlier test's unclosed producer would connect, and create its topic


@pytest.fixture(scope="module", autouse=True)
def end_forgotten_clients() -> Iterator[None]:
    """A cleanup after each test module that frees leaked Kafka clients.

    Such clients would reconnect to a later cluster on the same ports, and create topics.

    Most are in a reference cycle, as `pytest.raises` makes one. But after a fatal error, confluent-kafka never frees the
    exception, whose frames keep the producer alive.
    """
    yield
    for error in [left for left in gc.get_objects() if issubclass(type(left), BaseException)]:
        error.__traceback__ = None
    gc.collect()
    gc.freeze()  # what this file has left stays, and later collections need not search it


@pytest.fixture
def real_events() -> str:
    """The path of the data set of real retail order lines."""
    return os.environ[machine.REAL_EVENTS]
