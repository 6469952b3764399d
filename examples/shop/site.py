"""What the shop runs on: PostgreSQL, three nodes with their schema registry, and commands of quorumlog."""

import contextlib
import subprocess
import sys
from pathlib import Path

import psycopg
from confluent_kafka.schema_registry import SchemaRegistryClient
from sqlalchemy import Engine, create_engine

from quorumlog.testing import LocalCluster

from . import postgres

TIMEOUT_S = 120.0


class Site:
    """Everything that is started here ends with `stack`."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.directory = stack.enter_context(postgres.server())
        self.cluster = stack.enter_context(LocalCluster(nodes=3))
        self.settings = {"bootstrap.servers": self.cluster.bootstrap_servers, "log_level": 2}
        self.registry_url = ",".join(f"http://{node.http}" for node in self.cluster.nodes)
        self.registry = SchemaRegistryClient({"url": self.registry_url})
        self._programs: dict[Path, subprocess.Popen[bytes]] = {}  # by the file of their output

    def url(self, database: str) -> str:
        return f"postgresql://shop@/{database}?host={self.directory}"

    def create_database(self, name: str) -> Engine:
        with psycopg.connect(self.url("postgres"), autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {name}")
        engine = create_engine(self.url(name).replace("postgresql:", "postgresql+psycopg:"))
        self.stack.callback(engine.dispose)
        return engine

    def run(self, *words: str) -> None:
        """`quorumlog WORDS`, until it ends."""
        subprocess.run(self._command(words), stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S)

    def start(self, *words: str) -> None:
        """`quorumlog WORDS`, in the background."""
        path = self.directory / f"{words[0]}.log"
        with path.open("wb") as output:
            process = self.stack.enter_context(subprocess.Popen(self._command(words), stdout=output, stderr=output))
        self.stack.callback(process.kill)
        self._programs[path] = process

    def check_programs(self) -> None:
        for path, process in self._programs.items():
            if process.poll() is not None:
                sys.exit(f"quorumlog {path.stem} has ended:\n{path.read_text()}")

    def _command(self, words: tuple[str, ...]) -> list[str]:
        return [sys.executable, "-m", "quorumlog", *words, "--bootstrap-server", self.cluster.bootstrap_servers]
