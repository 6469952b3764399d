"""Golden-script tests of replication.

After a change of behaviour, run them with UPDATE_SCRIPTS=1 to rewrite the traces, and review the diff.
"""

import os
from pathlib import Path

import pytest

from tests.partitions.script import traced

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=[path.stem for path in SCRIPTS])
def test_replication_matches_the_golden_script(path: Path) -> None:
    written = path.read_text()
    if os.environ.get("UPDATE_SCRIPTS"):
        path.write_text(written := traced(written))
    assert traced(written) == written
