"""Tests of `make release`, in a small temporary repository."""

import datetime
import hashlib
import subprocess
from pathlib import Path

import pytest

from tools import release
from tools.release import Refused
from tools.sbom import bill_of

TODAY = datetime.date(2026, 12, 24)
PROJECT = """\
[build-system]
requires = ["setuptools>=77"]
build-backend = "setuptools.build_meta"

[project]
name = "quorumlog"
version = "0.2.0.dev0"

[tool.setuptools]
packages = ["quorumlog"]
"""
CHANGELOG = "# Changelog\n\n## [Unreleased]\n\n### Added\n\n- Hares.\n\n## [0.1.0] - 2026-01-01\n\n- Hedgehogs.\n"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A git repository with a minimal committed package, and a Makefile whose checks succeed."""
    root = tmp_path / "repository"
    files = {
        "pyproject.toml": PROJECT,
        "CHANGELOG.md": CHANGELOG,
        "Makefile": "verify docs tutorials wheels:\n\t@true\n",
        "constraints.txt": "",
        ".gitignore": "dist/\n",
        "quorumlog/__init__.py": "",
        f"{release.CHART}/Chart.yaml": "apiVersion: v2\nname: quorumlog\nversion: 0.0.0\n",
        release.RELEASES: "0.1.0 abc\n",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    git(root, "init", "--quiet")
    git(root, "config", "user.name", "Tester")
    git(root, "config", "user.email", "tester@example.com")
    git(root, "add", "--all")
    git(root, "commit", "--quiet", "--message", "Begin")
    return root


def git(root: Path, *words: str) -> str:
    return subprocess.run(["git", *words], cwd=root, check=True, capture_output=True, text=True).stdout


@pytest.mark.parametrize(
    ("version", "reason"),
    [("0.1.0", "exists"), ("0.0.9", "exists"), ("0.3.0", "exists"), ("1.0", "no version"), ("2", "no version")],
)
def test_an_old_or_malformed_version_is_refused(root: Path, version: str, reason: str) -> None:
    """A release is refused if its version is malformed, already tagged, or not newer than the last one."""
    git(root, "tag", "v0.3.0")
    with pytest.raises(Refused, match=reason):
        release.plan(root, version, TODAY)


def test_the_changelog_gets_a_section(root: Path) -> None:
    """A release moves the unreleased changelog entries to a dated section, and is refused if there are none."""
    planned = release.plan(root, "0.2.0", TODAY)
    assert planned.changelog == CHANGELOG.replace("[Unreleased]\n", "[Unreleased]\n\n## [0.2.0] - 2026-12-24\n")
    assert planned.notes == "### Added\n\n- Hares."
    assert 'version = "0.2.0"' in planned.project
    (root / "CHANGELOG.md").write_text(planned.changelog)
    with pytest.raises(Refused, match="is empty"):
        release.plan(root, "0.3.0", TODAY)


def test_uncommitted_changes_or_failing_checks_prevent_a_release(root: Path) -> None:
    (root / "new").write_text("")
    with pytest.raises(Refused, match="not committed"):
        release.release(root, "0.2.0", dry_run=True)
    (root / "new").unlink()
    (root / "Makefile").write_text("verify:\n\t@false\n")
    git(root, "commit", "--quiet", "--all", "--message", "Break it")
    with pytest.raises(Refused, match="make verify"):
        release.release(root, "0.2.0", dry_run=True)


def test_the_bill_names_dependencies_as_scanners_expect() -> None:
    """The bill of materials has normalized PyPI URLs for dependencies, and a generic package URL for quorumlog."""
    ours = {"name": "quorumlog", "version": "0.2.0"}
    theirs = {"name": "Py_YAML", "version": "6.0", "classifier": ["License :: OSI Approved :: MIT License"]}
    packages: list[object] = [
        {"metadata": one, "requested": one is ours, "is_direct": one is ours, "download_info": {"archive_info": {}}}
        for one in (ours, theirs)
    ]
    bill = bill_of({"install": packages})
    [library] = bill["components"]
    assert (library["purl"], library["licenses"]) == ("pkg:pypi/py-yaml@6.0", [{"license": {"name": "MIT License"}}])
    assert bill["metadata"]["component"]["purl"] == "pkg:generic/quorumlog@0.2.0"


@pytest.mark.slow
@pytest.mark.needs("helm")
def test_a_release_builds_tags_and_begins_the_next_version(
    root: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A release builds four files, creates a tag, and begins the next version. A dry run changes nothing."""
    monkeypatch.setattr("shutil.which", lambda _name: None)  # no container engine
    release.release(root, "0.2.0", dry_run=True)
    assert "0.2.0 can be released" in capsys.readouterr().out
    assert git(root, "log", "--format=%s") == "Begin\n" and not (root / "dist").exists()
    release.release(root, "0.2.0", dry_run=False)
    assert "NO IMAGE WAS BUILT" in capsys.readouterr().err
    wheel = "quorumlog-0.2.0-py3-none-any.whl"
    bill = root / "dist" / "quorumlog-0.2.0.cdx.json"
    assert sorted(path.name for path in (root / "dist").iterdir()) == [
        wheel,
        bill.name,
        "quorumlog-0.2.0.tar.gz",
        "quorumlog-0.2.0.tgz",
    ]
    digest = hashlib.sha256((root / "dist" / wheel).read_bytes()).hexdigest()
    assert digest in bill.read_text()
    assert (root / release.RELEASES).read_text() == "0.1.0 abc\n0.2.0 " + git(root, "rev-parse", "v0.2.0^{commit}")
    assert 'version = "0.3.0.dev0"' in (root / "pyproject.toml").read_text()
    assert git(root, "log", "--format=%s") == "Begin version 0.3.0.dev0\nRelease 0.2.0\nBegin\n"
    assert git(root, "log", "-1", "--format=%s", "v0.2.0") == "Release 0.2.0\n"
    assert "- Hares." in git(root, "tag", "--list", "--format=%(contents)", "v0.2.0")
    assert git(root, "status", "--porcelain") == ""
