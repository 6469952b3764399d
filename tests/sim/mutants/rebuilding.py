"""Planted bugs in `quorumlog rebuild`, and in the replacement of a damaged store."""

from .mutant import Mutant, edit

STORAGE = "quorumlog.node.storage"

REBUILDING: tuple[Mutant, ...] = (
    Mutant(
        name="keeps-the-storage-id-of-a-lost-vote",
        breaks="A voter that may have lost its vote or its log does not count as the same disk.",
        needs="Damage in the write-ahead log of a voter's store.",
        edits=(edit(f"{STORAGE}.replacement_plan:_new_identity", ("replace(old, storage_id=storage_id)", "old")),),
        judge="unit",
    ),
    Mutant(
        name="rebuilds-a-quorum-of-its-own",
        breaks="A node that knows other nodes does not begin a metadata log alone.",
        needs="--single-node on one of three voters.",
        edits=(edit(f"{STORAGE}.replacement_plan:plan_replacement", ("*known_voters, ", "")),),
        judge="unit",
    ),
    Mutant(
        name="trusts-logs-without-their-checkpoints",
        breaks="After the replacement of a store, the end of each log is in doubt.",
        needs="Damage of a table that spares the keys of the quorum.",
        edits=(edit(f"{STORAGE}.replacement:_mark_torn_tails", ("in results:", "in []:")),),
        judge="unit",
    ),
    Mutant(
        name="finishes-an-outdated-swap",
        breaks="A key that may be outdated deletes no segment.",
        needs="A store without its manifest that has the key of a swap.",
        edits=(edit(f"{STORAGE}.replacement:_salvaged_keys", ("get_exact(keys.swap)", "get(keys.swap)")),),
        judge="unit",
    ),
    Mutant(
        name="discards-a-damaged-write-ahead-log",
        breaks="A start that refuses the store keeps the valid records after the damage.",
        needs="A flipped bit in a synced record of the write-ahead log.",
        edits=(edit("quorumlog.host.store:RocksStore._open", ("self._check_logs(path)", "pass")),),
        judge="unit",
    ),
    Mutant(
        name="rebuilds-without-the-log-start",
        breaks="An interrupted rebuild keeps the log start offset.",
        needs="An interruption during the scan.",
        edits=(edit("quorumlog.partitions.log.rebuild:_StartKeeper.write", ("if self._is_keeping:", "if False:")),),
        judge="unit",
    ),
)
