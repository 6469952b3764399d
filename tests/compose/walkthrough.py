"""Follows the README and the guide for Docker literally: in a fresh clone of the last commit, as a user who is not root.

    python -m tests.compose.walkthrough                               both pages, with Compose v1 and v2
    python -m tests.compose.walkthrough --page guide --compose v2 --without "Run chaos"

The commands get no further option or variable, so the ports of docker-compose.yml and of the development cluster must be free.
Two things are prepared: the image, whose base may have to be BASE_IMAGE, and the real order lines as the reader's `orders.csv`.
"""

import argparse
import contextlib
import gzip
import os
import pty
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.compose.stack import IMAGE, ROOT, build_image, run, step
from tests.docs.blocks import Shell, follow

PAGES = {"readme": "README.md", "guide": "docs/guides/compose.md"}
DEFAULT_IMAGE = "quorumlog:local"
PROJECT = "quorumlog-walkthrough"  # the name of the clone: `down -v` must not delete the volumes of the developer's cluster
SYSTEM_PATH = "/usr/local/bin:/usr/bin:/bin"
PLUGIN_FOLDERS = ("/usr/local/lib/docker/cli-plugins", "/usr/libexec/docker/cli-plugins")
PAGE_TIMEOUT_S = 1200


def find_compose(version: str) -> Path:
    """Return the program of Compose "v1", or for "v2" that of any later version. Exits if the machine has none."""
    for folder in (*os.get_exec_path(), *PLUGIN_FOLDERS):
        if program := shutil.which("docker-compose", path=folder):
            is_first = run([program, "version", "--short"], timeout_s=60).startswith("1.")
            if is_first == (version == "v1"):
                return Path(program)
    raise SystemExit(f"NOT RUN: this machine has no Compose {version}")


@contextlib.contextmanager
def as_default_image() -> Iterator[None]:
    """Give the tests' image the name that docker-compose.yml uses, and afterwards return that name to its former image."""
    former = run(["docker", "images", "--quiet", DEFAULT_IMAGE], timeout_s=30).strip()
    run(["docker", "tag", IMAGE, DEFAULT_IMAGE], timeout_s=30)
    try:
        yield
    finally:
        run(["docker", "tag", former, DEFAULT_IMAGE] if former else ["docker", "rmi", DEFAULT_IMAGE], timeout_s=30)


def prepare_home(home: Path, compose: Path, events: Path) -> list[str]:
    """Set up a home directory with a fresh clone, and return the command prefix that runs commands as its user.

    If the caller is root, that user is `nobody`.
    """
    run(["git", "clone", "--quiet", str(ROOT), str(home / PROJECT)], timeout_s=120)
    (home / PROJECT / "orders.csv").write_text(gzip.decompress(events.read_bytes()).decode().replace("\r\n", "\n"))
    (home / "bin").mkdir()
    (home / "bin" / "docker-compose").symlink_to(compose)
    personal = [
        f"--unset={name}" for name in os.environ if name.startswith(("XDG_", "COMPOSE_", "PYTHON", "VIRTUAL_ENV", "MAKE"))
    ]
    launcher = ["env", *personal, f"HOME={home}", f"PATH={home}/bin:{SYSTEM_PATH}"]
    if os.geteuid() != 0:
        return launcher
    user = pwd.getpwnam("nobody")
    run(["chown", "-hR", f"{user.pw_uid}:{user.pw_gid}", str(home)], timeout_s=60)
    docker_group = os.stat("/var/run/docker.sock").st_gid
    return ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", f"--groups={docker_group}", *launcher]


def without_sections(text: str, headings: Sequence[str]) -> str:
    """Return a page without the sections that have these headings. Exits if the page lacks one."""
    for heading in headings:
        text, count = re.subn(rf"^## {re.escape(heading)}\n.*?(?=^## |\Z)", "", text, flags=re.DOTALL | re.MULTILINE)
        if not count:
            raise SystemExit(f"the page has no section {heading!r}")
    return text


def follow_page(page: str, compose: Path, events: Path, *, without: Sequence[str]) -> None:
    """Run a documentation page's commands in a fresh clone, with a terminal as input.

    Raises AssertionError if a result differs from the page.
    """
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        launcher = prepare_home(Path(folder), compose, events)
        clone = Path(folder, PROJECT)
        text = without_sections((clone / page).read_text(), without)
        keyboard, terminal = pty.openpty()
        cleanup.callback(os.close, keyboard)
        cleanup.callback(os.close, terminal)
        try:
            follow(text, clone, {}, Shell(launcher, stdin=terminal, timeout_s=PAGE_TIMEOUT_S))
            lines = (clone / "output.txt").read_text().splitlines()
            print(*(line for line in lines if "\x1b[2K" not in line), sep="\n", flush=True)  # without progress bars
        except BaseException:
            script = "docker-compose logs --tail=40; docker-compose down -v --remove-orphans; .venv/bin/quorumlog local down"
            subprocess.run([*launcher, "sh", "-c", script], cwd=clone, check=False, timeout=180)
            raise


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.compose.walkthrough", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--page", choices=PAGES, action="append")
    parser.add_argument("--compose", choices=("v1", "v2"), action="append")
    parser.add_argument("--without", metavar="HEADING", action="append", default=[], help="leave out this section")
    arguments = parser.parse_args()
    events = Path(os.environ.get("QUORUMLOG_REAL_EVENTS", ""))
    if not events.is_file():
        raise SystemExit("NOT RUN: QUORUMLOG_REAL_EVENTS names no file")
    programs = {version: find_compose(version) for version in arguments.compose or ("v1", "v2")}
    with step("build the image"):
        build_image()
    with as_default_image():
        for version, program in programs.items():
            for page in arguments.page or PAGES:
                with step(f"follow {PAGES[page]} with Compose {version}"):
                    follow_page(PAGES[page], program, events, without=arguments.without)


if __name__ == "__main__":
    main()
