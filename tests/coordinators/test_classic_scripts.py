"""Golden-script tests of classic groups. `UPDATE_SCRIPTS=1 pytest ...` rewrites the traces; review the diff.

Apache Kafka 4.3.1 gave the same responses up to the first reload, with one exception: it never responds to a pending request that
the member repeats.
"""

import os
from pathlib import Path

import pytest

from .classic_script import expected_and_traced

SCRIPTS = sorted((Path(__file__).parent / "classic_scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=[path.stem for path in SCRIPTS])
def test_a_script_produces_its_recorded_trace(path: Path) -> None:
    """Running a golden script produces exactly the recorded responses and log records, in order."""
    expected, traced = expected_and_traced(path)
    if os.environ.get("UPDATE_SCRIPTS"):
        path.write_text(traced)
    else:
        assert traced == expected
