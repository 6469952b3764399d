"""Runs `quorumlog chaos` from the wheel of the last commit, without extras, as a user would.

    python -m tests.chaos.proof compose secure-compose helm upgrade --minutes 10

The compose parts build the image unless QUORUMLOG_IMAGE names it, and publish their ports on QUORUMLOG_HOST_ADDRESS.
They run the command from the host, and then from the image.
`helm` needs KUBECONFIG and QUORUMLOG_IMAGE, as tests/kubernetes does. `upgrade` starts with the last release.
The reports stay in build/proof/.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import venv
from pathlib import Path

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import ReservedPorts
from tests.chaos.command.running import ChaosProcess, documented
from tests.compose.stack import HOST, IMAGE, ROOT, Stack, build_image, compose_command, run
from tests.kubernetes.namespace import InstalledRelease, Namespace
from tests.upgrade.released import RELEASES, Program, install

REPORTS = ROOT / "build" / "proof"
PARTS = ("compose", "secure-compose", "helm", "upgrade")
STEP_S = 900


def install_wheel(environment: Path) -> None:
    """Build the wheel of the last commit, and install it in a new virtual environment."""
    venv.create(environment, clear=True, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.check_output(["git", "archive", "HEAD"], cwd=ROOT, timeout=STEP_S)
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True, timeout=STEP_S)
        subprocess.run([*pip, "wheel", "--no-deps", "--wheel-dir", source, source], check=True, timeout=STEP_S)
        [wheel] = Path(source).glob("*.whl")
        options = ["--no-compile", "--constraint", ROOT / "constraints.txt"]
        subprocess.run([*pip, "--python", environment, "install", *options, wheel], check=True, timeout=STEP_S)


class WheelChaosRun:
    """A run of the installed `quorumlog chaos` against one kind of deployment, with its own temporary directory."""

    def __init__(self, part: str, environment: Path, directory: Path, seconds: float) -> None:
        self._part = part
        self._programs = environment / "bin"
        self._directory = directory
        self._seconds = seconds

    def compose(self, overrides: Path | None = None) -> None:
        project = f"quorumlog-proof-{self._part}"
        stack = Stack(
            compose_command(), project=project, host=os.environ.get("QUORUMLOG_HOST_ADDRESS", HOST), overrides=overrides
        )
        if image := os.environ.get("QUORUMLOG_IMAGE"):
            run(["docker", "tag", image, IMAGE], timeout_s=STEP_S)
        else:
            build_image()
        try:
            stack.up()
            with self._chaos("--compose", project, "--duration", 70, "--faults", "cut", "--fault-duration", 15) as command:
                assert self._require_held(command)["faults"]
            with self._chaos("--compose", project, "--duration", self._seconds) as command:  # its report is the one that stays
                self._require_held(command)
            self._from_image(project)
        except AssertionError:
            print(stack.logs(60))
            raise
        finally:
            stack.down()

    def _from_image(self, project: str) -> None:
        """Run the manual's chaos command from the container image, long enough for a slow machine to inject every fault."""
        line = [*compose_command(), *documented("docker compose", containing="docker.sock")]
        environment = {"COMPOSE_PROJECT_NAME": project, "QUORUMLOG_IMAGE": IMAGE}
        result = json.loads(run([*line, "--yes", "--output=json", "--duration=3m"], STEP_S, environment))
        report = (ROOT / result["report"]).replace(REPORTS / f"{self._part}-image.html")
        assert result["left_out"].keys() == {"fill"} and "only a part of a file system" in result["left_out"]["fill"], result
        cut = [*line, "--yes", "--output=json", "--duration=45s", "--faults=cut"]
        (ROOT / json.loads(run(cut, STEP_S, environment))["report"]).unlink()
        assert report.stat().st_uid == ROOT.stat().st_uid

    def secure_compose(self) -> None:
        self.compose(ROOT / "docker-compose.secure.yml")

    def helm(self) -> None:
        namespace = Namespace(self._directory)
        namespace.name = f"proof-{namespace.name}"
        try:
            namespace.create()
            release = InstalledRelease(namespace, "quorumlog", image=os.environ["QUORUMLOG_IMAGE"])
            release.apply()
            release.settle()
            with self._chaos("--helm", release.name, "--namespace", namespace.name, "--duration", self._seconds) as command:
                self._require_held(command)
        except AssertionError:
            namespace.print_logs()
            raise
        finally:
            namespace.delete()

    def upgrade(self) -> None:
        """Upgrade the last release to the wheel node by node, and raise the feature level, while `quorumlog chaos` checks.

        The steps are evenly spaced, and SIGINT then ends the command.
        """
        released = install(RELEASES[-1], self._directory / "released")
        wheel = Program("wheel", str(self._programs / "python"))
        old, new = (
            LocalProcesses(self._directory / "cluster", die_with_parent=True, node_command=program.node_command)
            for program in (released, wheel)
        )
        ports = ReservedPorts(3)
        try:
            old.up(node_count=3, base_port=ports.base_port)
            with self._chaos("-b", old.bootstrap_servers, "--duration", self._seconds + STEP_S) as command:
                command.wait_for("the load is running")
                for node in (1, 2, 3):
                    time.sleep(self._seconds / 5)
                    old.signal(node, signal.SIGTERM)
                    new.start(node)
                    wheel.run("cluster", "health", "--wait", "2m", "--allow-unchecked", "-b", old.bootstrap_servers)
                time.sleep(self._seconds / 5)
                print(wheel.run("features", "upgrade", "--yes", "-b", old.bootstrap_servers).stdout)
                time.sleep(self._seconds / 5)
                command.signal(signal.SIGINT)
                result = self._require_held(command)
            assert {node for fault in result["faults"] for node in fault["nodes"]} == {1, 2, 3}
        finally:
            new.kill_all()
            ports.release()

    def _chaos(self, *options: object) -> ChaosProcess:
        return ChaosProcess(REPORTS, *options, "--report", f"{self._part}.html", program=[self._programs / "quorumlog"])

    def _require_held(self, command: ChaosProcess) -> dict:
        status, result = command.result(self._seconds + STEP_S)
        print(json.dumps(result), flush=True)
        assert status == 0, f"status {status}"
        return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="+", choices=("wheel", *PARTS), help="`wheel` only installs the wheel")
    parser.add_argument("--minutes", type=float, default=10, help="of each part")
    parser.add_argument("--installed", action="store_true", help="use the installation of the last run")
    arguments = parser.parse_args()
    environment = REPORTS / "environment"
    if not arguments.installed:
        install_wheel(environment)
    failed = []
    for part in (part for part in arguments.parts if part in PARTS):
        with tempfile.TemporaryDirectory(prefix="quorumlog-proof-") as directory:
            try:
                getattr(WheelChaosRun(part, environment, Path(directory), 60 * arguments.minutes), part.replace("-", "_"))()
                print(f"{part}: passed", flush=True)
            except Exception:
                traceback.print_exc()
                failed.append(part)
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
