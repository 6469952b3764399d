"""Tests that each field of a partition's state is assigned only in the file that defines its class."""

import ast
import functools
import inspect
from pathlib import Path

import pytest

from quorumlog.partitions.log.durability import Durability
from quorumlog.partitions.log.log import Log
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.replica import ReplicaCore
from quorumlog.partitions.status import ReplicaStatus

ROOT = Path(__file__).resolve().parents[2]
NAMES = {Partition: "partition", ReplicaStatus: "status", ReplicaCore: "replica", Log: "log", Durability: "durable"}


@functools.cache
def assigned(path: Path):
    """Return the owner's name and the location of each attribute assignment in a Python file.

    For `self._log.end_offset = 0`, the owner's name is `log`.
    """
    return [
        (ast.unparse(node.value).rpartition(".")[2].lstrip("_"), f"{path.name}:{node.lineno}")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    ]


@pytest.mark.parametrize("owner", NAMES, ids=NAMES.values())
def test_only_the_defining_file_assigns_the_fields_of_a_class(owner) -> None:
    own = Path(inspect.getfile(owner)).name
    others = [path for folder in ("partitions", "node") for path in (ROOT / folder).rglob("*.py") if path.name != own]
    assert [place for path in others for name, place in assigned(path) if name == NAMES[owner]] == []
