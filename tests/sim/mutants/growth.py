"""Bugs in a growth in order: who waits, for what, where a new partition begins, and what a new coordinator knows."""

from .mutant import Mutant, edit

GROUPS = "quorumlog.coordinators.groups"
RULE = "quorumlog.metadata.growth:waiting_children"

GROWTH: tuple[Mutant, ...] = (
    Mutant(
        name="gives-a-child-one-record-early",
        breaks="A group gets a new partition when it has committed the end of its parent.",
        needs="A group whose commit lacks only the parent's last record.",
        edits=(edit(RULE, "b824fe4607e3", ("offset >= step.ends[parent]", "offset + 1 >= step.ends[parent]")),),
        seeds=200,
        judge="growth",
    ),
    Mutant(
        name="forgets-the-grandparent",
        breaks="The child of an empty partition waits for the parent of that one.",
        needs="Two growths soon after each other, and a group that is behind.",
        edits=(edit(RULE, "b824fe4607e3", (" or parent in waiting", "")),),
        seeds=100,
        judge="growth",
    ),
    Mutant(
        name="starts-children-anywhere",
        breaks="A group that read a parent begins its children at offset 0.",
        needs="A group that has committed before the growth.",
        edits=(edit(f"{GROUPS}.offsets:Offsets.start_children", "d14594d40ccd", ("for step in steps:", "for step in ():")),),
        seeds=10,
        judge="growth",
    ),
    Mutant(
        name="forgets-what-was-withheld",
        breaks="A new coordinator gives a classic group the partitions that the old one has withheld.",
        needs="A fail-over while a classic group waits, and no rebalance afterwards.",
        edits=(
            edit(
                f"{GROUPS}.classic.withholding:Withholding.on_loaded",
                "46de2239a58e",
                ("self._watch(group, lacking, now)", "self._watch(group, {}, now)"),
            ),
        ),
        seeds=200,
        judge="growth",
    ),
)
