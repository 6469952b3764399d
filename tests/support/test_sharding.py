"""Tests that the workers of `make test` together run each test once, and hide no failure."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

CONFTEST = """
import pytest
from tests.support.sharding import pytest_configure, start_workers

@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config):
    if not hasattr(config, "workerinput"):
        start_workers(config, 2)

def pytest_xdist_node_collection_finished():
    open("collected", "w").close()
"""
# The worker dies while it collects, after the other one has reported its tests.
LATE_CRASH = """
import os
from tests.support.waiting import wait_until
wait_until(lambda: os.path.exists("collected"))
os._exit(0)
"""
COUNTED = "print({0}, file=open('imports', 'a'), flush=True)\ndef test(): pass"
WAITS_FOR_STOP = """
import os
from tests.support.waiting import wait_until
def test_first(pytestconfig): wait_until(lambda: os.path.exists(pytestconfig.workerinput["stop_file"]))
def test_second(): pass
def test_third(): open("third", "w").close()
"""


def run_pytest(folder, *options):
    (folder / "conftest.py").write_text(CONFTEST)
    environment = os.environ | {
        "PYTHONPATH": str(Path(__file__).parents[2]),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTEST_ADDOPTS": "",
    }
    command = [sys.executable, "-m", "pytest", "-p", "xdist.plugin", *options]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=100, check=False)


@pytest.mark.sampled(every=4)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("last_file", "status", "summary"),
    [
        ("", 0, "8 passed"),
        ("import missing", 1, "1 error"),
        ("import os\ndef test(): os._exit(0)", 1, "1 failed"),
        (LATE_CRASH, 1, "Not all tests have run"),
    ],
)
def test_each_file_is_imported_once_and_a_broken_one_fails_the_run(tmp_path, last_file, status, summary):
    (tmp_path / "test_last.py").write_text(last_file)
    for number in range(8):
        (tmp_path / f"test_{number}.py").write_text(COUNTED.format(number))
    done = run_pytest(tmp_path)
    assert done.returncode == status and summary in done.stdout, done.stdout + done.stderr
    assert sorted((tmp_path / "imports").read_text().split()) == list("01234567")


@pytest.mark.slow
def test_a_worker_that_dies_with_the_only_file_fails_the_run(tmp_path):
    (tmp_path / "test_0.py").write_text("import os\nos._exit(1)")
    done = run_pytest(tmp_path)
    assert done.returncode == 1 and "Not all tests have run" in done.stdout, done.stdout + done.stderr


@pytest.mark.extended
@pytest.mark.slow
def test_the_first_failure_stops_all_workers_on_request(tmp_path):
    (tmp_path / "test_0.py").write_text("def test(): assert False")
    (tmp_path / "test_1.py").write_text(WAITS_FOR_STOP)  # a file of the other worker
    done = run_pytest(tmp_path, "-x")
    assert done.returncode and "1 failed" in done.stdout and " passed" in done.stdout, done.stdout + done.stderr
    assert not (tmp_path / "third").exists()
