"""Runs the tests of the folders that have changed, also the slow ones. It is `make test-changed`."""

import os
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePosixPath

import click

from quorumlog.wire.wording import join_limited

ROOT = Path(__file__).resolve().parents[1]
TESTS = PurePosixPath("tests")
TEST_FILES = "test_*.py"
WORKERS_MAX = 4
GIT_TIMEOUT_S = 60
OPTIONS_FOR_ONE_PROCESS = {"-s", "--capture=no", "--pdb", "--trace", "--sw", "--stepwise"}
# The tests of a folder have the same path in tests/, except for these.
SHORTER_PATHS = {"admin/mirrors": "mirror", "connect/lake": "lake", "web/gateway": "gateway"}
# Further folders in tests/ that test a folder.
OTHER_TEST_FOLDERS = {
    ".": ["compose", "packaging"],
    ".ci": ["tools"],
    ".github": ["tools"],
    ".typing": ["packaging"],
    "clients/celery": ["clients/jobs"],
    "deploy": ["compose"],
    "docs": ["packaging"],
    "examples": ["packaging"],
    "local/kubernetes": ["deploy"],
    "node/features/mirror": ["mirror"],
    "node/features/tiering": ["tiering"],
    "node/http": ["registry"],
    "node/offline/bucket_restore": ["tiering"],
    "package": ["packaging"],
    "proto": ["packaging"],
}


@click.command(context_settings={"ignore_unknown_options": True})
@click.option("--since", metavar="COMMIT", help="Compare with this commit. [default: HEAD, or its parent if no file is edited]")
@click.option("--list", "only_list", is_flag=True, help="Name the test folders, and run nothing.")
@click.argument("pytest_options", nargs=-1, type=click.UNPROCESSED)
def main(since: str | None, only_list: bool, pytest_options: Sequence[str]) -> None:
    """Run all tests of the changed folders, except those of the long jobs."""
    since = since or default_base()
    changed = changed_files(since)
    folders = folders_to_test(changed)
    if not folders:
        raise click.ClickException(
            f"no tests belong to the files that have changed since {since}: {', '.join(changed) or 'none'}"
        )
    click.echo(f"Changed since {since}: {join_limited(changed)}\nTheir tests: {' '.join(map(str, folders))}")
    if not only_list:
        files = sorted({str(file.relative_to(ROOT)) for folder in folders for file in (ROOT / folder).rglob(TEST_FILES)})
        workers = ["-n", str(min(len(files), WORKERS_MAX)), "--dist", "loadfile"]
        workers += ["--max-worker-restart", "0"]  # a new worker would repeat the test that has crashed
        if OPTIONS_FOR_ONE_PROCESS.intersection(pytest_options):
            workers = []
        os.chdir(ROOT)
        os.execv(
            sys.executable,
            [sys.executable, "-m", "pytest", "-m", "not nightly and not planted", *workers, *pytest_options, *files],
        )


def default_base() -> str:
    """Return HEAD if tracked files are edited or if it has no parent, as in a shallow clone, and otherwise its parent."""
    has_parent = len(_git("log", "-z", "-2", "--format=%H")) == 2
    return "HEAD~" if has_parent and not _git("diff", "-z", "--name-only", "HEAD", "--") else "HEAD"


def changed_files(commit: str) -> list[str]:
    """Return the files that are new, changed or deleted since the present branch has left `commit`, committed or not."""
    tracked = _git("diff", "-z", "--name-only", "--no-renames", "--merge-base", commit, "--")
    return tracked + _git("ls-files", "-z", "--others", "--exclude-standard")


def folders_to_test(changed: Iterable[str]) -> list[PurePosixPath]:
    """Return the folders in tests/ that test these files.

    For `node/features/tiering/cache.py`, they are the nearest one with the same path, `tests/node/features/tiering`, and that of
    its feature, `tests/tiering`. A change of a test or a harness selects its own folder.
    """
    candidates: set[PurePosixPath | None] = set()
    for folder in {PurePosixPath(file).parent for file in changed}:
        if folder.is_relative_to(TESTS):
            candidates.add(_nearest_with_tests(folder) or TESTS / "support")
            continue
        candidates.add(_nearest_with_tests(_same_path_in_tests(folder)))
        for parent in (folder, *folder.parents[:-1]):
            candidates.update(TESTS / name for name in OTHER_TEST_FOLDERS.get(str(parent), ()))
    return sorted(filter(None, candidates))


def _same_path_in_tests(folder: PurePosixPath) -> PurePosixPath:
    for source, name in SHORTER_PATHS.items():
        if folder.is_relative_to(source):
            return TESTS / name / folder.relative_to(source)
    return TESTS / folder


def _nearest_with_tests(folder: PurePosixPath) -> PurePosixPath | None:
    return next((parent for parent in (folder, *folder.parents[:-1]) if any((ROOT / parent).glob(TEST_FILES))), None)


def _git(*arguments: str) -> list[str]:
    """Run a git command that prints a list with `-z`, and return its entries."""
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, timeout=GIT_TIMEOUT_S, check=False)
    if done.returncode:
        raise click.ClickException(f"git cannot list the changed files: {os.fsdecode(done.stderr).strip()}")
    return os.fsdecode(done.stdout).split("\0")[:-1]


if __name__ == "__main__":
    main()
