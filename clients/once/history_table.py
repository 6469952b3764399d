"""Stores the history of each offset in `quorumlog_offsets`: its topic id and leader epoch.

It is a table of its own, so that an upgrade alters nothing. A history counts only if it has the `owner_epoch` and the offset of
its row. `move_to` and the processes of earlier versions change only that row, and so discard the history.
"""

from typing import Any

from quorumlog.clients.once.ownership import Claim
from quorumlog.clients.once.statements import ROW, execute, insert_new, row_of

TABLE = """\
CREATE TABLE IF NOT EXISTS quorumlog_histories (
    consumer    varchar(255) NOT NULL,
    topic       varchar(255) NOT NULL,
    partition_  integer NOT NULL,
    owner_epoch bigint NOT NULL,
    history     varchar(255) NOT NULL,
    PRIMARY KEY (consumer, topic, partition_)
){options}"""
MISSING = (
    "the table quorumlog_histories cannot be used, so the consumer may skip records after the cluster has lost others; "
    "run the SQL of once.create_statements, and grant SELECT, INSERT and UPDATE on it: %s"
)


def take_over(target: Any, consumer: str, claim: Claim) -> Claim:
    """Return the claim with the previous owner's history, and store that history under the new owner epoch.

    Call it in the transaction of the claim.
    """
    row = row_of(consumer, claim.partition)
    stored = execute(target, f"SELECT owner_epoch, history FROM quorumlog_histories {ROW}", row).fetchone()
    if stored is not None and stored[0] == claim.epoch - 1:
        claim = claim.with_history(stored[1])
    values = {**row, "owner_epoch": claim.epoch, "history": claim.history()}
    if stored is None:
        insert_new(target, "quorumlog_histories", values)
    else:
        execute(target, f"UPDATE quorumlog_histories SET owner_epoch = :owner_epoch, history = :history {ROW}", values)
    return claim


def store(target: Any, consumer: str, claim: Claim, offset: int) -> None:
    """Store the history of `offset`, unless the partition has another owner.

    Call it in the transaction that stores the offset.
    """
    values = {**row_of(consumer, claim.partition), "epoch": claim.epoch, "history": claim.history(offset)}
    execute(target, f"UPDATE quorumlog_histories SET history = :history {ROW} AND owner_epoch = :epoch", values)
