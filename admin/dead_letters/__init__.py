"""Replays, discards and deletes the records of a dead-letter topic, for `quorumlog dlq` and the console.

    records/letters (reads them) -> guard (is it a dead-letter topic?) -> routing (where each goes) -> replay (sends it)

Change here: where a dead-letter record goes, and when it may be deleted.
"""
