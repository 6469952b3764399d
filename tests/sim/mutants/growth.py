"""Planted bugs in how groups get the new partitions of a topic that grows while keeping key order."""

from .mutant import Mutant, edit

GROUPS = "quorumlog.coordinators.groups"
RULE = "quorumlog.metadata.growth:waiting_children"

GROWTH: tuple[Mutant, ...] = (
    Mutant(
        name="gives-a-child-a-batch-early",
        breaks="A group gets a new partition when it has committed the end of its parent.",
        needs="A group whose commit lacks only the parent's last records.",
        edits=(edit(RULE, ("offset < step.ends[parent]", "offset < step.ends[parent] - 10")),),
        seeds=20,
        judge="growth",
    ),
    Mutant(
        name="forgets-the-grandparent",
        breaks="The child of an empty partition waits for the parent of that one.",
        needs="Two growths soon after each other, and a group that is behind.",
        edits=(edit(RULE, (" or parent in waiting", "")),),
        seeds=100,
        judge="growth",
    ),
    Mutant(
        name="starts-children-anywhere",
        breaks="A group that read a parent begins its children at offset 0.",
        needs="A group that has committed before the growth.",
        edits=(edit(f"{GROUPS}.children:ChildPartitions.init_new_partitions", ("for topic in changed:", "for topic in ():")),),
        seeds=10,
        judge="growth",
    ),
    Mutant(
        name="forgets-what-was-withheld",
        breaks="A new coordinator gives a classic group the partitions that the old one has withheld.",
        needs="A failover while a classic group waits, and no rebalance afterwards.",
        edits=(
            edit(
                f"{GROUPS}.classic.withholding:WithheldPartitions.watch_unassigned",
                ("self._watch(group, unassigned, now)", "self._watch(group, {}, now)"),
            ),
        ),
        seeds=200,
        judge="growth",
    ),
)
