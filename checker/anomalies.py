"""The checker's results: anomalies, the meaning of each kind, and the verdict."""

from dataclasses import dataclass

# The kinds in the order in which a report lists them, the worst first. docs/development/anomalies.md defines them.
MEANINGS = {
    "lost-write": "a committed value lies before the last one that was read, and nobody read it",
    "unseen": "an acknowledged value that was not found by a reader that started over and read to the end",
    "queue-loss": "a share group has no work left, but an acknowledged value was not accepted and has no dead-letter record",
    "queue-return": "a record was delivered after its acceptance or rejection was confirmed",
    "accepted-and-dead": "a record has a dead-letter record, although its acceptance was confirmed",
    "queue-order": "a record was delivered before an earlier one of its key was accepted",
    "torn-transaction": "of a transaction some values were read, and others were not found where they should be",
    "inconsistent-offsets": "two values at one offset",
    "duplicate": "one value at two offsets",
    "aborted-read": "a value was read whose write had failed (G1a)",
    "intermediate-read": "a value was read before the client requested the commit of its transaction (G1b)",
    "precommitted-read": "an operation polled what it had itself sent",
    "int-poll-skip": "within one operation a reader jumped over records that are in the log",
    "int-nonmonotonic-poll": "within one operation a reader went backwards or stood still",
    "poll-skip": "between two operations a reader jumped over records that are in the log",
    "nonmonotonic-poll": "between two operations a reader went backwards or stood still",
    "int-nonmonotonic-send": "within one operation a later send lies before an earlier one",
    "nonmonotonic-send": "the send of a later operation lies before that of an earlier one of the same process",
    "int-send-skip": "other records lie between the sends of one operation",
    "G0": "operations whose sends lie before each other's, in a circle",
    "G1c": "operations that each saw or follow a send of the other, in a circle",
}


@dataclass(frozen=True, slots=True)
class Anomaly:
    """One irregularity found in a history, such as a lost write, with its kind, partition (`key`) and explanation.

    `operations` are indexes into the checked history, from 0. `values` are the record values involved.
    """

    kind: str
    key: str | None
    message: str
    operations: tuple[int, ...]
    values: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of checking a history: the anomalies that were found.

    `anomalies` are violations. `allowed` are irregularities that a correct cluster shows too. `notes` say what could not be
    checked, and why.
    """

    anomalies: tuple[Anomaly, ...]
    allowed: tuple[Anomaly, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def is_clean(self) -> bool:
        """True if the history has no anomalies other than allowed ones."""
        return not self.anomalies
