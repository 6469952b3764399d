"""Tests that each test is in a suite, and that a job of .ci/jobs.toml runs it."""

import argparse
import shlex
import subprocess
import sys
from pathlib import PurePosixPath

import pytest

from tools.jobs.catalogue import LONG_SUITES, ROOT, read_jobs

# For each of these expressions of marks, one job runs all tests that match it.
WHOLE_SUITES = {"quick": "ci", "rest": "ci", "extended and not nightly": "nightly", "planted": "nightly"}
SAMPLES = """
import pytest
from hypothesis import given, strategies

@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(4))
def test_quick(seed): pass

@pytest.mark.slow
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", range(2))
def test_slow(seed): pass

@pytest.mark.process
@pytest.mark.extended
def test_further(): pass

@given(strategies.none())
def test_property(value): pass
"""


def output_of(*command):
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=500, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr
    return done.stdout


def collect(*options):
    lines = output_of(sys.executable, "-m", "pytest", "--collect-only", "--quiet", *options).splitlines()
    return [line for line in lines if "::" in line]


def selections(*suites):
    """Return the options that select tests in each call of pytest by the jobs of these suites, also through `make`."""
    parser = argparse.ArgumentParser()
    parser.add_argument("paths", nargs="*")
    parser.add_argument("-m", dest="mark")
    parser.add_argument("-k", dest="word", default="")
    parser.add_argument("--ignore", action="append", default=[])
    for option in ("-n", "--dist", "--max-worker-restart"):
        parser.add_argument(option)
    lines = [line for job in read_jobs(*suites).values() for line in job.run.splitlines()]
    targets = [line.split()[1] for line in lines if line.startswith("make ")]
    lines += output_of("make", "--dry-run", *targets).splitlines()
    return [parser.parse_known_args(shlex.split(line.partition("-m pytest ")[2]))[0] for line in lines if "-m pytest " in line]


def selects(selection, test):
    path = PurePosixPath(test.partition("::")[0])
    is_included = not selection.paths or any(path.is_relative_to(name) or path.full_match(name) for name in selection.paths)
    return is_included and not any(map(path.is_relative_to, selection.ignore)) and selection.word in test


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_each_test_belongs_to_a_job():
    for mark, suite in WHOLE_SUITES.items():
        assert any(one.mark == mark and not (one.paths or one.word or one.ignore) for one in selections(suite)), mark
    others = collect("-m", f"not ({' or '.join(WHOLE_SUITES)})")
    long_jobs = [one for one in selections(*LONG_SUITES) if one.mark in (None, "nightly")]
    assert others
    assert [test for test in others if not any(selects(one, test) for one in long_jobs)] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("suite", "expected"),
    [
        ("quick", ["quick[0]", "quick[3]", "property"]),
        ("rest", ["slow[0]"]),
        ("extended", ["quick[1]", "quick[2]", "slow[1]", "further", "property"]),
    ],
)
def test_the_marks_decide_the_suite(tmp_path, suite, expected):
    (tmp_path / "test_samples.py").write_text(SAMPLES)
    tests = collect("-c", "pyproject.toml", "-p", "tests.sorting", "-m", suite, tmp_path / "test_samples.py")
    assert [test.partition("::test_")[2] for test in tests] == expected
