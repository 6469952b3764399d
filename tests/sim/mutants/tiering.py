"""Planted bugs in tiered storage. Those with a KAFKA issue number are modelled on real bugs of Kafka."""

from .mutant import Edit, Mutant, edit


def _in_cluster(name: str, breaks: str, needs: str, *edits: Edit, seeds: int = 20) -> Mutant:
    return Mutant(name, breaks, needs, edits, seeds, judge="tiering")


TIERING: tuple[Mutant, ...] = (
    _in_cluster(
        "deletes-before-the-upload",
        "A local segment is deleted only when the controller has recorded its copy.",
        "Local retention that is shorter than the upload.",
        edit(
            "quorumlog.partitions.partition:Partition._apply_local_retention",
            ("min(self.tier.deletable_below, self.kept_from)", "self.kept_from"),
        ),
    ),
    _in_cluster(
        "uploads-open-transactions",
        "Only records below the last stable offset are uploaded.",
        "An upload while a transaction is open.",
        edit(
            "quorumlog.node.features.tiering.packing:pack_local",
            ("start, end, ScanMode.STABLE_STORED", "start, end := partition.high_watermark, ScanMode.READABLE"),
            ("dict.fromkeys(read.aborted)", "dict.fromkeys(partition.reader.aborted_between(start, read.next_offset))"),
        ),
    ),
    _in_cluster(
        "keeps-only-aborts-that-end-inside",
        "An object lists each aborted transaction that overlaps it.",
        "An aborted transaction whose marker is in a later object than its records.",
        edit(
            "quorumlog.node.features.tiering.packing:pack_local",
            ("transaction.first_offset < end", "transaction.last_offset < scan.offset"),
        ),
        seeds=40,
    ),
    _in_cluster(
        "counts-both-copies",
        "Retention counts each offset once (KAFKA-20732).",
        "A limit of size, and records that are both on the disk and in the store.",
        edit(
            "quorumlog.partitions.remote.retention:total_start",
            ("sum(size for _, size, _ in local)", "sum(one.size for one in segments)"),
        ),
    ),
    _in_cluster(
        "sweeps-earlier-epochs",
        "An object of an earlier leader is no orphan while the manifest lists it (the review of KAFKA-14888).",
        "A change of the leader.",
        edit(
            "quorumlog.partitions.remote.orphans:unlisted",
            ("key.name not in names", "(key.name not in names or key.stamp[0] < recorded.stamp[0])"),
        ),
    ),
    _in_cluster(
        "expires-only-at-its-own-segments",
        "Retention does not depend on the offsets at which a replica has rolled its segments (KAFKA-16511).",
        "Objects that end at other offsets than the leader's segments.",
        edit(
            "quorumlog.partitions.remote.retention:total_start",
            ("if is_active or", "if all(local.next_offset != end_offset for local in segments) or is_active or"),
        ),
    ),
    _in_cluster(
        "followers-keep-their-active-segment",
        "A follower frees its disk although it has rolled at other offsets than its leader.",
        "Local retention by age.",
        edit("quorumlog.partitions.partition:Partition._apply_local_retention", ("log.active.base_offset < offset", "False")),
    ),
    _in_cluster(
        "deleted-records-return-with-an-upload",
        "An upload does not lower the start of the log.",
        "DeleteRecords during an upload.",
        edit(
            "quorumlog.metadata.remote_logs:_extended", ("_starting_at(request.remote, recorded.start_offset)", "request.remote")
        ),
        seeds=80,
    ),
    _in_cluster(
        "leaves-orphans",
        "What a failed upload has written is deleted.",
        "A store that fails.",
        edit("quorumlog.partitions.remote.orphans:unlisted", ("key.stamp < recorded.stamp", "key.stamp[0] < recorded.stamp[0]")),
    ),
    _in_cluster(
        "watermarks-pass-the-uploads",
        "An upload watermark covers only transactions whose markers are uploaded.",
        "A transaction that ends between two uploads.",
        edit("quorumlog.node.features.tiering.goal:UploadGoal.is_reached", (" and self._upload.saved_to >= self.end", "")),
        seeds=40,
    ),
    _in_cluster(
        "believes-the-store",
        "An object is verified before it counts.",
        "A store that gets other bytes than were sent.",
        edit("quorumlog.node.features.tiering.manifest_store:ManifestStore.put", ("put_verified", "put")),
        seeds=40,
    ),
    _in_cluster(
        "deletes-the-parts-before-the-merge-counts",
        "Small objects stay until the merged one is recorded.",
        "A merge.",
        edit(
            "quorumlog.node.features.tiering.manifest_store:ManifestStore.replace_segments",
            (
                "await self.commit(old, new, obsolete_names)",
                "await self._shared.bucket.delete([self.directory + name for name in obsolete_names]); "
                "await self.commit(old, new)",
            ),
        ),
    ),
    _in_cluster(
        "merges-forget-aborts",
        "A merged object lists the aborted transactions of all its parts.",
        "A merge of aborted records.",
        edit("quorumlog.partitions.remote.merging:merged", ("in reversed(parts)", "in parts[:1]")),
        seeds=40,
    ),
    _in_cluster(
        "merged-objects-get-early-stamps",
        "A new object has a greater stamp than the recorded manifest, and a key of its own.",
        "A merge.",
        edit("quorumlog.node.features.tiering.manifest_store:ManifestStore.put_again", ("self.new_stamp().sequence", "0")),
    ),
    _in_cluster(
        "merges-only-complete-groups",
        "The number of objects follows the bytes.",
        "A slow partition.",
        edit("quorumlog.partitions.remote.merging:next_merge", ("2 * last[first].size <= size", "False")),
        seeds=40,
    ),
    _in_cluster(
        "pages-keep-their-size",
        "The recorded size omits the deleted records of a page.",
        "Retention in a manifest with pages.",
        edit("quorumlog.node.features.tiering.manifest_store:ManifestStore.without_deleted", (" - size_of(expired)", "")),
    ),
    _in_cluster(
        "orphans-by-one-page",
        "An object is an orphan only if no page lists it.",
        "A manifest with pages.",
        edit(
            "quorumlog.node.features.tiering.inventory:Inventory._compare", ("offset = segments[-1].end_offset", "offset = end")
        ),
    ),
)
