"""`make foreign-suites`: runs each third-party test suite in its own environment, against its own cluster."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import click

from quorumlog.testing import Cluster, LocalCluster
from tests.clients import cache
from tests.foreign import outcomes
from tests.foreign.suites import NOT_RUN, SUITES, GoSuite, Suite

KEPT = Path(".run/foreign-suites").absolute()
TEST_TIMEOUT_S, SUITE_TIMEOUT_S = 120, 1800


@click.command()
@click.argument("names", nargs=-1, type=click.Choice(list(SUITES)))
@click.option("--list", "name_passed", is_flag=True, help="Name the tests that passed, too.")
def main(names: tuple[str, ...], name_passed: bool) -> None:
    """Run the tests of other projects against quorumlog. The status is 1 if a failure has no explanation."""
    KEPT.mkdir(parents=True, exist_ok=True)
    complaints = []
    for name in names or SUITES:
        suite = SUITES[name]
        click.echo(f"{name} {suite.version}: {suite.count} tests; their output is in {KEPT / name}.log")
        try:
            results = outcomes.read(run_go(suite) if isinstance(suite, GoSuite) else run(suite), suite.explanations)
        except (cache.LackingError, subprocess.TimeoutExpired, FileNotFoundError) as error:
            complaints.append(f"{name} has no result: {error}")
            continue
        click.echo(outcomes.table(results, name_passed=name_passed) + "\n")
        complaints += [f"{name}: {each}" for each in outcomes.complaints(results, suite.explanations, suite.count)]
    click.echo(NOT_RUN)
    if complaints:
        raise click.ClickException("\n".join(complaints))


def run(suite: Suite) -> str:
    """Run a third-party pytest suite against a new cluster, and return its JUnit XML report.

    Raises FileNotFoundError if pytest has written no report.
    """
    python, archive = cache.python(suite.folder / "requirements.txt"), suite.archive()
    with (
        tempfile.TemporaryDirectory(prefix="foreign-suite-") as directory,
        Cluster(nodes=1, settings=suite.settings) as cluster,
        (KEPT / f"{suite.name}.log").open("w") as log,
    ):
        subprocess.run(["tar", "--extract", "--strip-components=1", "--file", archive], cwd=directory, check=True)
        shutil.copy(suite.folder / "adapter.py", directory)
        command = [python, "-m", "pytest", "-p", "adapter", suite.tests, "--verbose", "--tb=short", "--junitxml=report.xml"]
        command += [f"--timeout={TEST_TIMEOUT_S}", "--timeout-method=signal"]  # the other method ends the whole run
        environment = os.environ | suite.environment(cluster)
        subprocess.run(command, cwd=directory, env=environment, stdout=log, stderr=log, timeout=SUITE_TIMEOUT_S, check=False)
        (KEPT / f"{suite.name}-node.log").write_text(cluster.log(1))
        return (Path(directory) / "report.xml").read_text()


def run_go(suite: GoSuite) -> str:
    """Run a third-party Go suite against a new cluster, and return a JUnit XML report.

    Raises FileNotFoundError if Go is not installed.
    """
    go = ["go", "-C", str(suite.folder), "test", "-vet=off", "-count=1", f"-timeout={SUITE_TIMEOUT_S}s", "-json", suite.package]
    log = KEPT / f"{suite.name}.log"
    with LocalCluster(nodes=3) as cluster, log.open("w") as output:
        environment = os.environ | dict(suite.environment) | {"KGO_SEEDS": cluster.bootstrap_servers}
        subprocess.run([*go, "-run", suite.tests], env=environment, stdout=output, stderr=output, check=False)
        (KEPT / f"{suite.name}-node.log").write_text("".join(cluster.log(node.node_id) for node in cluster.nodes))
    return outcomes.report_of_go(log.read_text())


if __name__ == "__main__":
    main(prog_name="python -m tests.foreign")
