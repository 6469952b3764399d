"""Planted bugs in the comparison of replicas."""

from .mutant import Mutant, edit

SCRUBBING: tuple[Mutant, ...] = (
    Mutant(
        name="digests-beyond-the-part",
        breaks="A digest covers only the part that all replicas have committed.",
        needs="A comparison while one replica has more records than another.",
        edits=(
            edit(
                "quorumlog.partitions.repair.digests:Digester.covers",
                ("<= header.last_offset < self._part.end", "<= header.last_offset"),
            ),
            edit(
                "quorumlog.partitions.repair.digests:SegmentDigest._runs", ("batch.header.next_offset >= self._part.end", "False")
            ),
            edit("quorumlog.partitions.repair.differences:Comparison._is_confirmed", ("groups == self._suspected", "True")),
        ),
        seeds=20,
        judge="scrub",
    ),
)
