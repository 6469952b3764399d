"""Builds the image, and runs the parts that are named, or all: setups, testcontainers, chaos."""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.compose.ledger import PARTITIONS, Ledger
from tests.compose.stack import EngineError, build_image, compose_command, run, step
from tests.docs.blocks import blocks
from tests.support.events import create_topic
from tests.support.key_stores import make_key_stores

from .modules import check_modules
from .project import check_setup, running

SETUPS = Path(__file__).with_name("setups")
PARTS = ("setups", "testcontainers", "chaos")


def check_setups(compose: Sequence[str], directory: Path, pattern: str) -> None:
    make_key_stores(directory)
    for file in [_page_example(directory), *sorted(SETUPS.glob("*.yml"))]:
        if pattern in file.stem:
            with step(file.stem), running(compose, file, directory) as project:
                check_setup(project)


def _page_example(directory: Path) -> Path:
    """Save the compose file of the page with this test's image and a free port, and return its path."""
    text = blocks("docs/features/kafka-image.md", "yaml")[0].replace("image: quorumlog", "image: ${IMAGE}")
    text = text.replace("localhost:9092", "localhost:${PORT_1}").replace('"9092:9092"', '"127.0.0.1:${PORT_1}:9092"')
    expected = {"host": ["localhost:${PORT_1}"], "inside": ["kafka:19092"], "keeps_records": True}
    file = directory / "page.yml"
    file.write_text(text + yaml.safe_dump({"x-expect": expected}))
    return file


def check_faults(compose: Sequence[str], directory: Path, seconds: int) -> None:
    """Run `quorumlog chaos` on three brokers in Kafka's style, and check that records survive it, and `down` and `up`."""
    with running(compose, SETUPS / "three-brokers.yml", directory) as project:
        with step("three brokers: write 2,000 records"):
            project.up()
            servers = ",".join(project.content["x-expect"]["host"])
            create_topic(servers, "orders", partitions=PARTITIONS)
            ledger = Ledger(servers, "orders")
            ledger.produce(2_000, per_second=1_000)
        with step(f"quorumlog chaos for {seconds} s"):
            options = [
                "--compose",
                project.name,
                "--duration",
                f"{seconds}s",
                "--yes",
                "--report",
                str(directory / "report.html"),
            ]
            print(run([sys.executable, "-m", "quorumlog", "chaos", *options], seconds + 600))
        with step("down and up, and read everything"):
            project.compose("down")
            project.up()
            ledger.verify()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.compose.kafka_image", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", default=PARTS)
    parser.add_argument("-k", default="", metavar="TEXT", help="only the set-ups with this in their name")
    parser.add_argument("--seconds", type=int, default=120, help="of faults")
    parser.add_argument("--no-build", action="store_true", help="use the image of the last run")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - set(PARTS):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    try:
        compose = compose_command()
    except EngineError as error:
        raise SystemExit(f"NOT RUN: {error}") from error
    if not arguments.no_build:
        with step("build the image"):
            build_image()
    with tempfile.TemporaryDirectory() as directory:
        if "setups" in arguments.parts:
            check_setups(compose, Path(directory), arguments.k)
        if "testcontainers" in arguments.parts:
            check_modules()
        if "chaos" in arguments.parts:
            check_faults(compose, Path(directory), arguments.seconds)


if __name__ == "__main__":
    main()
