"""Tests of the pytest plugin as a user runs it, including the documented examples, failure reports and leaks."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from quorumlog.checker.analysis import check
from quorumlog.checker.history import read_history
from quorumlog.testing import LocalCluster
from tests.docs.blocks import blocks
from tests.local.memory.client import produced, values

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
QUOTE = '"' if sys.platform == "win32" else ""
USERS_TESTS = """
import pytest

@pytest.fixture(scope="module")
def kept(quorumlog_shared):
    return quorumlog_shared.create_topic("kept"), quorumlog_shared

@pytest.mark.quorumlog_chaos(faults="slow", seed=1)
def test_twice(quorumlog, quorumlog_topic, quorumlog_history, kept):
    producer = quorumlog_history.producer()
    for _ in range(2):
        producer.produce(quorumlog_topic, "same")
    producer.flush(60)

def test_leaves_a_fault(quorumlog):
    quorumlog.pause(1)

def test_finds_no_trace(quorumlog, kept):
    assert quorumlog is kept[1] and quorumlog.topics() == ["kept"] and set(quorumlog.states().values()) == {"ready"}

@pytest.mark.quorumlog(nodes=1, settings={"num_partitions": 2})
def test_has_its_own(quorumlog, quorumlog_topic):
    assert len(quorumlog.nodes) == quorumlog.leader(quorumlog_topic, 1) == 1
    assert quorumlog._machine(1).node.config.auto_create_topics is False
"""
LONG_NAMES = f"""
import pytest

def twice(history, topic):
    producer = history.producer()
    for _ in range(2):
        producer.produce(topic, "same")
    producer.flush(60)

def test_first_{"注文" * 100}(quorumlog_history, quorumlog_topic):
    twice(quorumlog_history, quorumlog_topic)

def test_second_{"注文" * 100}(quorumlog_history, quorumlog_topic):
    twice(quorumlog_history, quorumlog_topic)
"""


def python(*words: str, directory: Path = ROOT) -> subprocess.CompletedProcess[str]:
    options = {"input": "", "capture_output": True, "encoding": "utf-8", "errors": "replace", "timeout": 280}
    return subprocess.run([sys.executable, *words], cwd=directory, check=False, **options)


@pytest.mark.timeout(300)
def test_documented_examples_pass_and_a_duplicate_is_reported(tmp_path: Path) -> None:
    """The documented examples pass in a user's project, and a test with a duplicate record fails with a report.

    They share one pytest run, because it takes seconds to start.
    """
    shutil.copytree(ROOT / "examples" / "tests", tmp_path / "example", copy_function=shutil.copyfile)  # Wine has no CopyFile2
    (tmp_path / "pyproject.toml").write_text(*blocks("docs/reference/testing.md", "toml"))
    (tmp_path / "test_page.py").write_text("\n".join(blocks("docs/reference/testing.md", "python")))
    (tmp_path / "test_readme.py").write_text(*[one for one in blocks("README.md", "python") if "(quorumlog)" in one])
    (tmp_path / "test_user.py").write_text(USERS_TESTS)
    options = ["--strict-markers", "--strict-config", "--import-mode=importlib", "--quorumlog-seed=7"]
    output = python("-m", "pytest", *options, directory=tmp_path).stdout
    assert re.search(r"= 1 failed, 14 passed(, \d+ warnings?)? in", output), output
    assert "lost 0, twice 1, out of order 0" in output and "log of quorumlog node 3" in output
    assert (
        re.search(r"s  slow node \d\n", output) and f"pytest {QUOTE}test_user.py::test_twice{QUOTE} --quorumlog-seed=7" in output
    )
    (reports,) = (tmp_path / "quorumlog-reports").iterdir()
    assert [anomaly.kind for anomaly in check(read_history(reports / "history.jsonl")).anomalies] == ["duplicate"]
    assert "slow node" in (reports / "report.html").read_text(encoding="utf-8")


@pytest.mark.extended
def test_tests_with_long_names_have_reports_of_their_own(tmp_path: Path) -> None:
    """Two tests with very long names get separate reports with short paths.

    A name has at most 255 bytes, and on Windows a whole path has at most 260 characters.
    """
    (tmp_path / "test_long.py").write_text(LONG_NAMES, encoding="utf-8")
    output = python("-X", "utf8", "-m", "pytest", "-o", "quorumlog_nodes=1", directory=tmp_path).stdout
    reports = list(tmp_path.glob("quorumlog-reports/*/report.html"))
    assert len(reports) == 2, output
    assert max(len(str(path.relative_to(tmp_path))) for path in reports) < 160


@pytest.mark.extended
@pytest.mark.parametrize("option", ["quorumlog_scope", "quorumlog_nodes"])
def test_a_wrong_option_is_named(option: str, tmp_path: Path) -> None:
    done = python("-m", "pytest", "-o", f"{option}=many", directory=tmp_path)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert f"{option} is 'many'; allowed" in done.stderr


@pytest.mark.extended
@pytest.mark.skipif(pytest.version_tuple < (9, 2), reason="an option has only one type")
@pytest.mark.parametrize("value", ["1", '"1"'])
def test_the_number_of_nodes_in_native_toml(value: str, tmp_path: Path) -> None:
    (tmp_path / "pyproject.toml").write_text(f"[tool.pytest]\nquorumlog_nodes = {value}\n")
    (tmp_path / "test_one.py").write_text("def test_one(quorumlog): assert len(quorumlog.nodes) == 1")
    done = python("-m", "pytest", directory=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.extended
def test_pytest_does_not_rewrite_the_modules_of_quorumlog(tmp_path: Path) -> None:
    """pytest's assertion rewriting skips quorumlog's modules, even if the package is registered for it.

    pytest registers the package only if it is installed from a wheel, so the test does that itself.
    """
    (tmp_path / "conftest.py").write_text("import pytest; pytest.register_assert_rewrite('quorumlog')")
    test = "def test_one(): import quorumlog.wire.ids as ids; assert type(ids.__loader__).__name__ == 'SourceFileLoader'"
    (tmp_path / "test_one.py").write_text(test)
    done = python("-m", "pytest", "-W", "error", directory=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_plugin_imports_nothing_else() -> None:
    code = "import sys, pytest; before = set(sys.modules); import quorumlog.testing.plugin; print(*set(sys.modules) - before)"
    assert sorted(python("-c", code).stdout.split()) == ["quorumlog", "quorumlog.testing", "quorumlog.testing.plugin"]


def test_nothing_remains_of_a_cluster() -> None:
    """A closed cluster leaks no threads, descriptors, files or nodes.

    Objects and memory are not checked, because that needs many starts.
    """
    run = python("-m", "tests.testing.costs", "--starts=2")
    unchanged = {name for name, _ in re.findall(r"^(\w+) +(\d+) before, \2 after", run.stdout, re.MULTILINE)}
    assert unchanged >= {"threads", "descriptors", "files", "nodes"}, run.stdout + run.stderr


@pytest.mark.extended
@pytest.mark.process
def test_node_processes_have_the_same_controls() -> None:
    with LocalCluster(nodes=1) as cluster:
        assert cluster.leader(cluster.create_topic("orders")) == cluster.controller() == cluster.coordinator("billing") == 1
        cluster.heal()
        assert produced(cluster, 1, b"a") == "none"
        assert values(cluster) == [b"a"]
