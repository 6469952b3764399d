"""Planted bugs in results that programs outside the nodes compute."""

from .mutant import Mutant, edit

RESULTS = (
    Mutant(
        name="lake-expects-ordered-rows",
        breaks="The row with the highest offset decides whether a table has a key.",
        needs="A scan that returns a later row first.",
        edits=(
            edit(
                "quorumlog.connect.lake.deletions:KeyComparison._current_keys",
                (" and offset > lasts[number].get(key, (-1, False))[0]", ""),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="chaos-ignores-altered-records",
        breaks="A run with an altered record has failed.",
        needs="An altered record, and no other anomaly.",
        edits=(edit("quorumlog.chaos.result:Result.outcome", (" or self.records.altered", "")),),
        judge="unit",
    ),
)
