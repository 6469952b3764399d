"""Tests of the runner of CI, nightly and weekly jobs, and of the files that list these jobs."""

import json
import re
import subprocess
import sys

import pytest
from click.testing import CliRunner

from quorumlog.local.processes import wait_gone
from tools.jobs import __main__ as command
from tools.jobs import catalogue, needs, passes
from tools.jobs.catalogue import LONG_SUITES, ROOT, read_jobs


@pytest.fixture
def clone(tmp_path, monkeypatch):
    """A small git repository whose files are the inputs of the jobs."""
    directory = tmp_path / "clone"
    subprocess.run(["git", "init", "--quiet", directory], check=True, timeout=60)
    (directory / "code.py").touch()
    monkeypatch.setattr(passes, "ROOT", directory)
    monkeypatch.setattr(passes, "distributions", list)
    return directory


@pytest.fixture
def run(tmp_path, monkeypatch, clone):
    """A function that runs the job runner on a TOML catalogue, and returns its exit status and each job's result.

    Example: `run(text, "ci", "name")`.
    """
    monkeypatch.setattr(catalogue, "CATALOGUE", tmp_path / "jobs.toml")
    monkeypatch.setattr(command, "LOGS", tmp_path)
    monkeypatch.setattr(command.signal, "signal", lambda number, handler: None)
    monkeypatch.delenv("CI", raising=False)

    def call(text, *words):
        catalogue.CATALOGUE.write_text(text)
        done = CliRunner().invoke(command.main, [*words, "--output", "json"], catch_exceptions=False)
        return done.exit_code, {row["job"]: (row["outcome"], row["detail"]) for row in json.loads(done.stdout or "[]")}

    return call


def job(name, script, minutes=1, needs=(), suite="nightly"):
    return f"[{suite}.{name}]\nabout = ''\nrun = '''{script}'''\nminutes = {minutes}\nneeds = {list(needs)}\n"


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("name", ["TERM", "INT"])
def test_a_second_signal_leaves_no_job_behind(tmp_path, name):
    """If a process group is terminated, the runner gets the signal twice, because `make` passes it on."""
    script = f"trap 'kill -{name} $PPID; sleep 2; touch {tmp_path}/cleaned; exit' INT; "
    (tmp_path / "jobs.toml").write_text(job("a", script + f"sleep 1; kill -{name} $PPID; for _ in $(seq 60); do sleep 1; done"))
    program = (
        "import pathlib, sys; from tools.jobs import __main__ as command, catalogue; command.LOGS = pathlib.Path(sys.argv[1]); "
        "catalogue.CATALOGUE = command.LOGS / 'jobs.toml'; command.main(['nightly'])"
    )
    done = subprocess.run([sys.executable, "-c", program, tmp_path], cwd=ROOT, capture_output=True, timeout=100, check=False)
    assert done.returncode == 1 and (tmp_path / "cleaned").exists(), done.stderr


def test_a_failure_hides_no_other_result(run, tmp_path):
    status, results = run(job("first", "echo seen\n(exit 3)\necho unseen") + job("second", "true"), "nightly")
    assert (status, results) == (1, {"first": ("FAILED", "exit status 3"), "second": ("passed", "")})
    assert (tmp_path / "nightly" / "first.log").read_text() == "seen\n"


@pytest.mark.usefixtures("run")
def test_each_job_has_its_own_cpu_time():
    busy = f"{sys.executable} -c 'import time\nwhile time.process_time() < 1: pass'\n"
    catalogue.CATALOGUE.write_text(job("busy", busy) + job("idle", "true"))
    done = CliRunner().invoke(command.main, ["nightly", "--output", "json"], catch_exceptions=False)
    assert [row["cpu_seconds"] for row in json.loads(done.stdout)] == [1, 0]


def test_jobs_are_chosen_by_name(run):
    jobs = job("first", "false") + job("second", "true") + job("third", "true")
    assert run(jobs, "nightly", "third,second") == (0, {"third": ("passed", ""), "second": ("passed", "")})
    assert run(jobs, "nightly", "fourth") == (2, {})


def test_a_long_suite_runs_its_own_jobs_or_any_named_long_job(run):
    jobs = job("core", "true") + job("other", "true", suite="weekly") + job("check", "true", suite="ci")
    assert [list(run(jobs, suite)[1]) for suite in ("nightly", "weekly")] == [["core"], ["other"]]
    assert list(run(jobs, "nightly", "other,core")[1]) == ["other", "core"]
    assert run(jobs, "weekly", "check") == (2, {})


def test_a_job_ends_at_its_limit_with_all_its_processes(run, tmp_path):
    script = f"setsid sleep 600 & echo $! > {tmp_path}/pid; sleep 600"
    status, results = run(job("hangs", script, minutes=1 / 60) + job("next", "true"), "nightly")
    assert (status, results) == (1, {"hangs": ("TIMED OUT", "its limit was 1 s"), "next": ("passed", "")})
    assert wait_gone(int((tmp_path / "pid").read_text()), 10)


def test_a_job_that_passes_leaves_no_process(run, tmp_path):
    assert run(job("forgets", f"sleep 600 & echo $! > {tmp_path}/pid"), "nightly")[0] == 0
    assert wait_gone(int((tmp_path / "pid").read_text()), 10)


def test_no_job_starts_after_the_limit_for_all(run):
    assert run(job("late", "true"), "nightly", "--minutes", "0") == (1, {"late": ("NOT RUN", "the time for all jobs is over")})


@pytest.mark.parametrize(
    ("suite", "ci", "expected"),
    [("nightly", "", (1, "NOT RUN")), ("weekly", "", (1, "NOT RUN")), ("ci", "true", (1, "NOT RUN")), ("ci", "", (0, "passed"))],
)
def test_what_the_machine_lacks_is_named_and_fails_a_strict_run(run, monkeypatch, tmp_path, suite, ci, expected):
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("QUORUMLOG_REAL_EVENTS", str(tmp_path / "missing"))
    status, results = run(job("needy", "true", needs=["events"], suite=suite), suite)
    assert (status, results["needy"][0]) == expected
    assert results["needy"][1] == "the machine lacks real order lines: QUORUMLOG_REAL_EVENTS names no file"


def outcomes(run, jobs, *words):
    return [outcome for outcome, _ in run(jobs, *words)[1].values()]


def test_resume_skips_only_the_jobs_that_have_passed_and_says_so(run, tmp_path):
    jobs = job("good", f"echo ran >> {tmp_path}/runs") + job("bad", f"test -e {tmp_path}/fixed")
    assert outcomes(run, jobs, "nightly") == outcomes(run, jobs, "nightly") == ["passed", "FAILED"]
    (tmp_path / "fixed").touch()
    status, results = run(jobs, "nightly", "--resume")
    assert (status, results["good"][0], results["bad"][0]) == (0, "skipped", "passed")
    assert "passed with the same inputs" in results["good"][1]
    assert (tmp_path / "runs").read_text() == "ran\nran\n"
    (tmp_path / "fixed").unlink()
    run(jobs, "nightly")
    assert outcomes(run, jobs, "nightly", "--resume") == ["skipped", "FAILED"]


def test_a_corrected_page_repeats_only_the_jobs_that_read_pages(run, clone):
    jobs = job("pages", "true") + job("seeds", "true") + "ignores = ['pages']\n"
    run(jobs, "nightly")
    (clone / "README.md").write_text("corrected")
    assert outcomes(run, jobs, "nightly", "--resume") == ["passed", "skipped"]
    (clone / "code.py").write_text("changed")
    assert outcomes(run, jobs, "nightly", "--resume") == ["passed", "passed"]


@pytest.mark.parametrize("variable", ["CI", "PYTEST_ADDOPTS"])
def test_resume_skips_nothing_in_ci_or_with_other_options(run, monkeypatch, variable):
    run(job("good", "true"), "nightly")
    monkeypatch.setenv(variable, "true")
    assert outcomes(run, job("good", "true"), "nightly", "--resume") == ["passed"]


def test_a_pass_is_not_remembered_if_a_need_was_lacking_or_a_file_was_edited(run, clone, monkeypatch):
    monkeypatch.delenv("QUORUMLOG_REAL_EVENTS", raising=False)
    jobs = job("needy", "true", needs=["events"], suite="ci") + job("edited", f"echo x > {clone}/code.py", suite="ci")
    run(jobs, "ci")
    (clone / "code.py").write_text("")
    assert outcomes(run, jobs, "ci", "--resume") == ["passed", "passed"]


def test_a_commit_repeats_only_the_jobs_that_use_the_last_commit(run, clone):
    commit = "git add . && git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm change"
    jobs = job("tree", "true") + job("clone", "true") + "committed = true\n"
    subprocess.run(["sh", "-c", f"{commit} && echo edited > code.py"], cwd=clone, check=True, timeout=60)
    run(jobs, "nightly")
    subprocess.run(["sh", "-c", commit], cwd=clone, check=True, timeout=60)
    assert outcomes(run, jobs, "nightly", "--resume") == ["skipped", "passed"]


def test_jobs_ignore_only_known_groups_of_files():
    jobs = [job for suite in ("ci", *LONG_SUITES) for job in read_jobs(suite).values()]
    assert {group for job in jobs for group in job.ignores} == set(passes.IGNORABLE)


def test_a_user_without_root_learns_which_packages_to_install(monkeypatch):
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    assert needs.provide(["mariadb"], {"PATH": ""}) == [
        "the Debian packages mariadb-server-core mariadb-client-core (install them, or run as root)"
    ]


def test_each_need_is_known_and_used():
    assert {need for suite in ("ci", *LONG_SUITES) for job in read_jobs(suite).values() for need in job.needs} == set(needs.NEEDS)


def test_contributing_names_the_nightly_jobs():
    [row] = re.findall(r"^\| each night \|.*", (ROOT / "CONTRIBUTING.md").read_text(), re.MULTILINE)
    assert re.findall(r"`([\w-]+)`", row) == list(read_jobs("nightly"))


def test_a_long_job_checks_each_package():
    jobs = read_jobs(*LONG_SUITES).values()
    assert len(jobs) == sum(len(read_jobs(suite)) for suite in LONG_SUITES), "two long jobs have the same name"
    assert all(job.folders for job in jobs)
    assert {folder for job in jobs for folder in job.folders} >= {marker.parent.name for marker in ROOT.glob("*/py.typed")}


def test_the_workflow_recognizes_its_weekly_schedule():
    workflow = (ROOT / ".github/workflows/checks.yml").read_text()
    _nightly, weekly = re.findall(r'- cron: "(.*?)"', workflow)
    assert f"github.event.schedule == '{weekly}' && 'weekly'" in workflow


@pytest.mark.needs("actionlint")
def test_actionlint_accepts_the_workflows():
    workflows = [*ROOT.glob(".github/workflows/*.yml"), *ROOT.glob("deploy/github/*.yml")]
    assert len(workflows) == 3
    done = subprocess.run(["actionlint", *workflows], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout) == (0, "")
