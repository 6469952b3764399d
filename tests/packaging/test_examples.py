"""Tests that run the programs in examples/."""

import subprocess
import sys
from pathlib import Path

import pytest

from examples.shop import postgres

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(300)
@pytest.mark.needs("postgres")
def test_the_shop_example_ends_with_consistent_services() -> None:
    """The shop example processes 30 orders and reports that all its services agree with them."""
    words = [sys.executable, "-m", "examples.shop", "--orders", "30"]
    result = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False, timeout=250)
    assert (result.returncode, "Every service agrees" in result.stdout) == (0, True), result.stdout + result.stderr


def test_the_shop_says_how_to_install_postgresql(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(postgres, "PLACES", ())
    with pytest.raises(SystemExit, match="apt-get install postgresql"), postgres.server():
        pass
