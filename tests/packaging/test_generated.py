"""Tests that the generated files match their sources.

`make proto` regenerates the files, and `make verify` runs these tests.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumlog.wire.schema import TABLE
from tools.kio_tables import CODES, codes_text, table_text
from tools.message_stubs import STUBS, stub_text

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "proto"
OLDEST_PROTOC = Path(sys.prefix) / "protoc"  # the Makefile installs it


def generated_in(folder: Path) -> dict[str, str]:
    return {path.name: path.read_text() for pattern in ("*_pb2.py", "*_pb2.pyi") for path in sorted(folder.glob(pattern))}


def test_generated_modules_match_the_proto_files(tmp_path: Path) -> None:
    """The checked-in Protobuf modules are exactly what protoc generates from the .proto files."""
    pytest.importorskip("grpc_tools", reason="the generator comes with the dev extra")
    sources = sorted(str(path.relative_to(ROOT)) for path in PROTO.glob("*.proto"))
    assert sources, "no .proto file found"
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-Iquorumlog/proto=proto", *sources]
    assert OLDEST_PROTOC.is_dir(), "run: make proto"
    oldest = os.environ | {"PYTHONPATH": str(OLDEST_PROTOC)}
    subprocess.run([*protoc, f"--python_out={tmp_path}"], cwd=ROOT, env=oldest, check=True, timeout=60)
    subprocess.run([*protoc, f"--pyi_out={tmp_path}"], cwd=ROOT, check=True, timeout=60)
    assert generated_in(PROTO) == generated_in(tmp_path / "quorumlog" / "proto"), "run: make proto"


@pytest.mark.slow
def test_the_table_of_messages_matches_kio() -> None:
    assert TABLE.read_text().splitlines() == table_text().splitlines(), "run: make proto"
    assert CODES.read_text() == codes_text(), "run: make proto"


def test_the_stubs_match_the_table_of_messages() -> None:
    for direction, stub in STUBS.items():
        assert stub.read_text() == stub_text(direction), "run: make proto"
