"""Tests of the dry run and the confirmation prompt of `quorumlog voters --admit`, which can lose metadata."""

from contextlib import nullcontext
from uuid import uuid4

import pytest
from click.testing import CliRunner

from quorumlog.node.offline import voters
from quorumlog.raft.recovery import stored_voter
from tests.raft.lagging_voter import written_without


@pytest.mark.parametrize(
    ("options", "answer", "status", "is_admitted"),
    [
        (["--dry-run", "--yes"], "", 0, False),
        ([], "n\n", 1, False),
        ([], "y\n", 0, True),
        (["--yes"], "", 0, True),
        ([], None, 0, True),  # a script without a terminal
    ],
)
def test_disks_are_admitted_only_with_consent(monkeypatch, options, answer, status, is_admitted):
    store, disk = written_without(3).stores[2], str(uuid4())
    store.reopen()
    before = stored_voter(store)
    monkeypatch.setattr(voters, "open_storage", lambda _: nullcontext((None, store)))
    monkeypatch.setattr("os.isatty", lambda _: answer is not None)
    result = CliRunner().invoke(voters.voters_command, ["--data-dir", "d", "--admit", f"1={disk}", *options], input=answer)
    assert result.exit_code == status, result.output
    assert stored_voter(store).admitted.storage_of(1) == disk if is_admitted else stored_voter(store) == before
