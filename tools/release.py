"""Makes a release: a version of its own in CHANGELOG.md, a tagged commit, a wheel, an sdist, an SBOM, an image, a Helm chart.

python -m tools.release 0.6.0 --dry-run     check everything, and show what would be done
python -m tools.release 0.6.0

Everything is built in a temporary copy of the commit first. If a step fails, the repository is as it was.
docs/development/releases.md describes what to do before and after it.
"""

import argparse
import datetime
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from packaging.version import Version

from tests.upgrade.released import read_releases
from tools.sbom import bill_of

VERSION = re.compile(r"(\d+)\.(\d+)\.(\d+)")
VERSION_LINE = re.compile(r'^version = "(.+)"$', re.MULTILINE)
UNRELEASED = "## [Unreleased]\n"
RELEASES = "tests/upgrade/releases.txt"
CHART = "deploy/helm/quorumlog"
CHECKS = ("verify", "docs", "tutorials", "wheels")
BUILD_TIMEOUT_S, IMAGE_TIMEOUT_S, VERIFY_TIMEOUT_S = 300, 1800, 1800
BUILD_SDIST = "import sys; from setuptools import build_meta; print(build_meta.build_sdist(sys.argv[1]))"
IMAGE_TRIAL = """
test "$(id -u)" != 0
quorumlog local up --dir /var/lib/quorumlog/trial --detach
quorumlog topics create trial
echo record | quorumlog produce trial
quorumlog consume trial --max 1 --timeout 60
"""


class Refused(Exception):
    """Why there is no release."""


@dataclass(frozen=True, slots=True)
class Release:
    """What a version changes in the repository."""

    version: str
    project: str  # pyproject.toml
    changelog: str  # CHANGELOG.md
    notes: str  # the new section of it


def plan(root: Path, version: str, today: datetime.date) -> Release:
    """Raises Refused if the version exists or there is nothing to release."""
    project, changelog = (root / "pyproject.toml").read_text(), (root / "CHANGELOG.md").read_text()
    newest = max(Version(one.version) for one in read_releases(root / RELEASES))
    if VERSION.fullmatch(version) is None:
        raise Refused(f"{version!r} is no version such as 0.6.0")
    if _git(root, "tag", "--list", f"v{version}") or f"## [{version}]" in changelog or Version(version) <= newest:
        raise Refused(f"version {version} exists: the newest is {newest}")
    before, heading, after = changelog.partition(UNRELEASED)
    if not heading:
        raise Refused("CHANGELOG.md has no section [Unreleased]")
    notes = re.split(r"^(?=## \[)", after, maxsplit=1, flags=re.MULTILINE)[0].strip()
    if not notes:
        raise Refused("the section [Unreleased] of CHANGELOG.md is empty")
    section = f"## [{version}] - {today.isoformat()}\n"
    return Release(
        version,
        project=VERSION_LINE.sub(f'version = "{version}"', project),
        changelog=f"{before}{UNRELEASED}\n{section}{after}",
        notes=notes,
    )


def release(root: Path, version: str, *, dry_run: bool) -> None:
    """Raises Refused, or CalledProcessError if a command fails."""
    if changed := _git(root, "status", "--porcelain"):
        raise Refused(f"the working tree has changes that are not committed:\n{changed}")
    planned = plan(root, version, datetime.datetime.now(datetime.UTC).date())
    for check in CHECKS:
        if subprocess.run(["make", check], cwd=root, check=False, timeout=VERIFY_TIMEOUT_S).returncode:
            raise Refused(f"`make {check}` fails")
    with tempfile.TemporaryDirectory(prefix="quorumlog-release-") as directory:
        source, built = Path(directory, "source"), Path(directory, "dist")
        export(root, source)
        _write(source, planned)
        wheel = build(source, built)
        _write_bill(source, wheel, built / f"quorumlog-{version}.cdx.json")
        package_chart(source, version, built)
        files = sorted(path.name for path in built.iterdir())
        if dry_run:
            print(f"{planned.notes}\n\nversion {version} can be released: {', '.join(files)}; nothing was changed")
            return
        image = _build_image(source, version)
        _write(root, planned)
        _commit(root, f"Release {version}", "pyproject.toml", "CHANGELOG.md")
        message = f"quorumlog {version}\n\n{planned.notes}"
        _git(root, "tag", "--annotate", f"v{version}", "--message", message, "--cleanup=verbatim")
        shutil.copytree(built, root / "dist", dirs_exist_ok=True)
        _begin_next(root, planned)
    print(f"released {version}: dist/{', dist/'.join(files)}, {image}")
    print(f"freeze its stored data, and commit tests/upgrade/archives: python -m tests.upgrade.freeze {version}")
    print("then publish it with: git push --follow-tags")


def export(root: Path, target: Path) -> None:
    """The files of the last commit, and nothing else."""
    target.mkdir()
    archive = subprocess.run(["git", "archive", "HEAD"], cwd=root, check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x", "-C", str(target)], input=archive, check=True)


def _write(root: Path, planned: Release) -> None:
    (root / "pyproject.toml").write_text(planned.project)
    (root / "CHANGELOG.md").write_text(planned.changelog)


def build(source: Path, target: Path) -> Path:
    """The sdist, and from it the wheel: so the sdist is known to be complete."""
    target.mkdir()
    run([sys.executable, "-c", BUILD_SDIST, str(target)], source, BUILD_TIMEOUT_S)
    [sdist] = target.iterdir()
    options = ["--quiet", "--no-deps", "--no-build-isolation", "--wheel-dir", str(target)]
    run([sys.executable, "-m", "pip", "wheel", *options, str(sdist)], source, BUILD_TIMEOUT_S)
    [wheel] = target.glob("*.whl")
    return wheel


def _write_bill(source: Path, wheel: Path, target: Path) -> None:
    """The dependencies of a node in the versions of constraints.txt, which are those of the image."""
    options = ["--quiet", "--dry-run", "--ignore-installed", "--constraint", "constraints.txt", "--report", "-"]
    report = run([sys.executable, "-m", "pip", "install", *options, str(wheel)], source, BUILD_TIMEOUT_S)
    target.write_text(json.dumps(bill_of(json.loads(report)), indent=2) + "\n")


def package_chart(source: Path, version: str, target: Path) -> None:
    """Write the Helm chart with this version into the directory `target`."""
    try:
        options = ["--version", version, "--app-version", version, "--destination", str(target)]
        run(["helm", "package", CHART, *options], source, BUILD_TIMEOUT_S)
    except FileNotFoundError:
        raise Refused("helm, which packages the chart, is not installed") from None


def _build_image(source: Path, version: str) -> str:
    """Its name; or, as loudly as possible, that there is none."""
    name = f"quorumlog:{version}"
    if shutil.which("docker") is None or subprocess.run(["docker", "info"], capture_output=True, check=False).returncode:
        print("\n*** NO IMAGE WAS BUILT: no container engine answers to `docker info` ***\n", file=sys.stderr)
        return "NO IMAGE"
    base = ["--build-arg", "BASE_IMAGE"] if "BASE_IMAGE" in os.environ else []
    run(["docker", "build", "--network", "host", "--tag", name, *base, "."], source, IMAGE_TIMEOUT_S)
    confined = ["--read-only", "--cap-drop", "ALL", "--network", "none"]
    run(["docker", "run", "--rm", *confined, name, "sh", "-ec", IMAGE_TRIAL], source, BUILD_TIMEOUT_S)
    size = int(run(["docker", "image", "inspect", "--format", "{{.Size}}", name], source, BUILD_TIMEOUT_S))
    return f"image {name} ({size / 1e6:.0f} MB)"


def _begin_next(root: Path, planned: Release) -> None:
    """The next changes are tested with upgrades from this release, and their nodes do not show its version."""
    with (root / RELEASES).open("a") as releases:
        releases.write(f"{planned.version} {_git(root, 'rev-parse', 'HEAD')}\n")
    released = Version(planned.version)
    following = f"{released.major}.{released.minor + 1}.0.dev0"
    (root / "pyproject.toml").write_text(VERSION_LINE.sub(f'version = "{following}"', planned.project))
    _commit(root, f"Begin version {following}", RELEASES, "pyproject.toml")


def _commit(root: Path, title: str, *paths: str) -> None:
    _git(root, "add", "--all", "--", *paths)
    _git(root, "commit", "--quiet", "--message", title)


def _git(root: Path, *words: str) -> str:
    return subprocess.run(["git", *words], cwd=root, check=True, capture_output=True, text=True).stdout.strip()


def run(command: Sequence[str], directory: Path, timeout_s: float) -> str:
    """Its standard output. Raises Refused with the end of its output if it fails."""
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False, timeout=timeout_s)
    if done.returncode:
        raise Refused(f"{' '.join(command[:4])} failed:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done.stdout


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.release", description="See docs/development/releases.md.")
    parser.add_argument("version", help="such as 0.6.0")
    parser.add_argument("--dry-run", action="store_true", help="check everything, and change nothing")
    arguments = parser.parse_args()
    try:
        release(Path(__file__).resolve().parents[1], arguments.version, dry_run=arguments.dry_run)
    except Refused as refused:
        print(f"no release: {refused}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
