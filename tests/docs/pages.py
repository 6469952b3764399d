"""Runs the code blocks of the pages that are not tutorials, and counts all blocks (`make pages`).

Each page has a shell in Linux namespaces of its own: it has only a loopback interface, the root file system is read-only except
for a temporary directory, and all its processes end with it. Thus the commands can use the ports that the pages show.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from tests.clients.tools import java_command
from tests.docs.blocks import ROOT
from tests.docs.inventory import PAGES, RUN, UNKNOWN, Part, Plan, Step, blocks_of, chosen, parts_of, replaced
from tests.support import databases

ISOLATED = ("unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc")
TIMEOUT_S = 900


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.docs.pages", description=__doc__)
    parser.add_argument("pages", nargs="*", default=PAGES, help="such as operations/health.md; by default all")
    parser.add_argument("--list", action="store_true", help="run nothing, and show what would happen to each command")
    parser.add_argument("--verbose", action="store_true", help="also show the output of the pages that pass")
    options = parser.parse_args()
    blocks_by_page = {page: blocks_of(page) for page in options.pages}
    failed = []
    for page, blocks in blocks_by_page.items():
        steps = [step for block in blocks for step in block]
        for step in steps:
            if options.list or step.fate == UNKNOWN:
                print(f"{page}:{step.line}: {step.fate}: {step.code.splitlines()[0][:60]}")
        results = (options.list or passes(page, part, verbose=options.verbose) for part in parts_of(page))
        if any(step.fate == UNKNOWN for step in steps) or not all(results):
            failed.append(page)
    print_counts([block for blocks in blocks_by_page.values() for block in blocks])
    print(f"failed pages: {' '.join(failed) or 'none'}")
    return 1 if failed else 0


def passes(page: str, part: Part, *, verbose: bool) -> bool:
    steps = [step for block in part.blocks for step in block if step.fate == RUN]
    if not steps:
        return True
    output = run(steps, part.plan)
    passed = re.findall(r"^=== passed (\d+)$", output, re.MULTILINE)
    missing = [step.line for step in steps if str(step.line) not in passed]
    if missing or verbose:
        print(output)
    print(f"FAILED: {page}, lines {missing}" if missing else f"passed: {page}, {len(steps)} steps", flush=True)
    return not missing


def run(steps: list[Step], plan: Plan) -> str:
    """Run the steps in an isolated shell, and return its output. A failed step does not stop it, but a failed setup does."""
    lines = [f". {shlex.quote(str(Path(__file__).with_name('pages.sh')))}", plan.setup]
    for step in steps:
        lines += [chosen(plan.before, step.code), f"step {step.line} {shlex.quote(command_of(step, plan))}"]
    script = "\n".join(lines)
    with ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorumlog-page-"))
        log = stack.enter_context(tempfile.TemporaryFile("w+", errors="replace"))
        known = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin", "HOME": home, "TMPDIR": home}
        known |= {"REPOSITORY": str(ROOT), "LANG": "C.UTF-8", "SOCKETS": _database(plan.database, stack)}
        known |= {"JAVA": " ".join(java_command())} if any(step.code.startswith("kafka-") for step in steps) else {}
        command = [*ISOLATED, "bash", "-euo", "pipefail", "-c", script]
        with suppress(subprocess.TimeoutExpired):  # the remaining steps count as failed
            subprocess.run(command, cwd=home, env=known, input=b"", stdout=log, stderr=log, timeout=TIMEOUT_S, check=False)
        log.seek(0)
        return log.read()


def command_of(step: Step, plan: Plan) -> str:
    code = replaced(step.code, plan)
    through = chosen(plan.through, step.code) or ("" if step.language == "sh" else f"block_of_{step.language}")
    return f"{through} {shlex.quote(code)}" if through else code


def _database(kind: str, stack: ExitStack) -> str:
    """Start a database server of this kind, if any, and return the directory of its socket.

    The server runs outside the page's namespaces, because PostgreSQL refuses to run as root.
    """
    if not kind:
        return ""
    directory = stack.enter_context(databases.own_directory())
    directory.chmod(0o750)
    if kind == "mariadb":
        stack.enter_context(closing(databases.MariaServer(directory)))
    else:
        programs = databases.programs_of_postgres()
        assert programs, "there is no PostgreSQL (Debian package postgresql)"
        stack.enter_context(closing(databases.PostgresServer(programs, directory)))
    return str(directory)


def print_counts(blocks: list[list[Step]]) -> None:
    print(f"{len(blocks)} blocks, with {sum(step.fate == RUN for block in blocks for step in block)} steps to run here:")
    for kind, count in sorted(Counter(map(_kind, blocks)).items(), reverse=True):
        print(f"{count:5}  {kind}")


def _kind(block: list[Step]) -> str:
    reasons = [step.fate for step in block if step.fate != RUN]
    if len(reasons) < len(block):
        return "run here in part (--list shows why)" if reasons else "run here"
    return "run by another test" if reasons[0].startswith("tests/") else f"not run: {reasons[0]}"


if __name__ == "__main__":
    sys.exit(main())
