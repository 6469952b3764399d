"""The table of all allowances: the cases in which an invariant does not apply, each with the guarantee that permits it.

An allowance must be no wider than its sentence. If a run fails and no sentence permits the result, fix the product.
"""

from collections import Counter
from collections.abc import Hashable
from enum import Enum


class Allowance(Enum):
    """An exception to the invariants. `permits` says what is not checked, and `sentence` quotes docs/guarantees.md."""

    # These exempt one node or one replica.
    FAILED_DISK = (
        "A node whose disk was made to fail stops itself.",
        "The node exits, and the others continue.",
    )
    OLDER_DISK = (
        "A voter on an older copy of its disk lacks its votes and entries. It may stop itself, and continue with a new disk.",
        "You never start a node from an older copy of its disk, such as a snapshot of a VM.",
    )
    REPLACED_DISK = (
        "A node with an empty disk is in an ISR or ELR, until it has registered that disk.",
        "The node leaves every ISR before it serves clients, and copies its data again.",
    )
    DAMAGED_REPLICA = (
        "A replica in which injected damage was found lacks committed records, until it is repaired.",
        "Each replica fetches its invalid batches from another one, or from the object store.",
    )
    TORN_TAIL = (
        "After a power cut, a replica doubts the end of its log. It must still have all committed records.",
        "Every in-sync replica syncs it before the producer gets the acknowledgment, and before a consumer sees it.",
    )
    EXPIRED_TOMBSTONE = (
        "A replica lacks a tombstone, if it also lacks all earlier values of the key. Its age is checked if all clocks agree.",
        "A tombstone is kept for `delete.retention.ms` after the first compaction that reads it.",
    )
    MISSED_DELETIONS = (
        "A replica of a compacted topic reports damage, if its log ends before a committed tombstone or marker.",
        "If compaction has meanwhile removed deletions that it lacks, it copies that partition again.",
    )
    TRUNCATED_TAIL = (
        "A replica still has the records that a reversal has removed, until it learns of that.",
        "A reversal removes the records that the new primary lacks, after it has set them aside.",
    )

    # This exempts single batches. All others of the partition are still checked.
    NO_VALID_COPY = (
        "A committed batch is lost, if injected damage has hit every copy of that batch.",
        "The same batch is damaged on all replicas | Its records are lost, and no others",
    )

    # These excuse one partition from the checks of committed records, until all its replicas are complete again.
    LOST_DISKS = (
        "All members of the ISR and the ELR have lost their disks.",
        "A committed record is lost if all replicas that have it lose their disks.",
    )
    UNCLEAN_ELECTION = (
        "The topic or an operator has allowed the election of a replica outside the ISR and the ELR.",
        "A replica that lacks committed records can become the leader.",
    )
    UNSYNCED_COMMITS = (
        "With `flush.policy=os`, all members of the ISR and the ELR have lost power. One that has lost it exempts only itself.",
        "If all in-sync replicas lose power, the last acknowledged records can be lost, as with Kafka's defaults.",
    )

    # These apply after an outage of all nodes with a second fault, and exempt single batches or responses.
    SAVED_AFTER_ELECTION = (
        "After an unclean election, a committed batch is not served. A node has it under stray/, and reports that.",
        "A node that returns with them saves them for you.",
    )
    SAVED_AFTER_OUTAGE = (
        "The same without an unclean election, if that node has come too late for a leader whose disk has lost the batch.",
        "The first replica waits for a second one, for at most `replica_lag_time_max_ms`. If the better log is not back by then, "
        "the partition continues with the outdated log, and the others save and report what it lacks.",
    )
    SAVED_BEHIND_GAP = (
        "The same, if one disk has lost the batch, and no disk has an earlier one that this disk has lost with it.",
        "If the other disks are damaged at its first missing record, they also save and report their later records.",
    )
    SAVED_BEHIND_TORN_TAIL = (
        "The same, if no disk has an earlier batch, which the next leader had synced without the journal just before its crash.",
        "Damage of a batch from the last second before an outage of all nodes can look like an unfinished write. If no replica "
        "has that batch, the partition continues without it, and the nodes save and report the later records.",
    )
    TWO_OUTDATED_DISKS = (
        "A committed batch is only under stray/, reported or not, if two disks have lost that batch after it was synced.",
        "If two disks have lost the same committed records, the third may only keep them for a week, without a report.",
    )
    OLDER_VALUES_DIFFER = (
        "Replicas of a compacted topic serve different keys after an operator has given up records, if a node reports that.",
        "Replicas of a compacted topic may then have different older values, which the cluster reports.",
    )
    LOST_MARKER = (
        "A consumer stops in a compacted gap before a transaction that is open again, because a fault has taken its marker.",
        "If they lose the marker of a transaction, it is open again on that partition",
    )
    OUTDATED_LOG = (
        "A transactional producer is refused while a leader lacks committed records, after a fault of that partition's disks.",
        "the partition continues with the outdated log",
    )

    def __init__(self, permits: str, sentence: str) -> None:
        self.permits = permits
        self.sentence = sentence

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class UsedAllowances:
    """The allowances that one run has used. Each counts once for each subject, such as a replica, a partition or a batch."""

    def __init__(self) -> None:
        self._uses: dict[tuple[Allowance, Hashable], None] = {}

    def use(self, allowance: Allowance, subject: Hashable) -> None:
        self._uses[allowance, subject] = None

    def was_used(self, allowance: Allowance, subject: Hashable) -> bool:
        return (allowance, subject) in self._uses

    def counts(self) -> dict[str, int]:
        return dict(Counter(str(allowance) for allowance, _ in self._uses))
