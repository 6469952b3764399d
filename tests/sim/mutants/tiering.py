"""Planted bugs in tiered storage. Those with a KAFKA issue number are modelled on real bugs of Kafka."""

from .mutant import Edit, Mutant, edit


def _in_cluster(name: str, breaks: str, needs: str, *edits: Edit, seeds: int = 20) -> Mutant:
    return Mutant(name, breaks, needs, edits, seeds, judge="tiering")


def _in_unit_test(name: str, breaks: str, needs: str, *edits: Edit) -> Mutant:
    return Mutant(name, breaks, needs, edits, judge="unit")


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
            ("start, end, view", "start, end := partition.high_watermark, ScanMode.READABLE"),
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
    _in_unit_test(
        "counts-failed-copies",
        "Retention counts only recorded objects (KAFKA-17062).",
        "A limit of size, and uploads that fail.",
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._put_object",
            (
                "    await self._manifest_store.put(",
                "    self.vain = getattr(self, 'vain', 0) + packed.segment.size\n    await self._manifest_store.put(",
            ),
        ),
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._upload",
            ("    del objects\n", ""),
            (
                "new, expired)",
                "new, expired)\n    self.vain = getattr(self, 'vain', 0) - sum(one.segment.size for one in objects)",
            ),
        ),
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._retained_from",
            (
                "(manifest, limit=",
                "(manifest and replace(manifest, paged_size=manifest.paged_size + getattr(self, 'vain', 0)), limit=",
            ),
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
    _in_unit_test(
        "future-timestamps-keep-segments",
        "A timestamp in the future does not keep an uploaded segment on the disk (KAFKA-20609).",
        "A producer whose clock is ahead of the cluster's.",
        edit(
            "quorumlog.partitions.remote.retention:_local_until_ms",
            ("min(segment.newest_ms, segment.written_ms)", "segment.newest_ms"),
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
    _in_unit_test(
        "cuts-only-once",
        "A transaction that loses records to the cut is removed from its other partitions.",
        "A restore, and a transaction after an incomplete one.",
        edit(
            "quorumlog.node.recovery.cut:find_cut", ("incomplete.append(complete[partition].pop())", "complete[partition].pop()")
        ),
    ),
    _in_unit_test(
        "deletes-timers-before-their-copies-are-uploaded",
        "The bucket keeps a waiting record until it has the moved copy.",
        "A deletion while uploads fail.",
        edit("quorumlog.partitions.remote.tier:Tier.kept_from", ("min(self.upload_offset, high_watermark)", "high_watermark")),
    ),
    _in_unit_test(
        "downloads-one-partition-at-a-time",
        "A fetch waits for the objects of all its partitions together (KAFKA-14915).",
        "A slow store, and a measurement of the time.",
        edit(
            "quorumlog.node.features.tiering.cache:SegmentCache._begin",
            (" and self._downloading_bytes + segment.object_size > DOWNLOAD_BYTES_MAX", ""),
        ),
    ),
    _in_unit_test(
        "searches-later-objects-for-aborts",
        "A reader of committed records needs only the object that has them (KAFKA-16780).",
        "A slow store, and a measurement of the time.",
        edit(
            "quorumlog.partitions.remote.reading:read_remote",
            (
                "    while True:\n",
                "    for later in tier.manifest.segments:\n"
                "        if isinstance(place := source.find(later), CacheMiss):\n"
                "            return Batches([], 0, offset, place), ()\n"
                "    while True:\n",
            ),
        ),
    ),
    _in_unit_test(
        "a-former-leader-records",
        "The controller accepts a manifest only from the present leader epoch.",
        "A late request that also continues the recorded manifest.",
        edit("quorumlog.metadata.remote_logs:_held", ("leader_epoch != state.leader_epoch", "False")),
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
    _in_unit_test(
        "sweeps-below-an-unrecorded-manifest",
        "The newest manifest in the bucket keeps its objects.",
        "A merge that is recorded after the next manifest was written.",
        edit("quorumlog.node.features.tiering.inventory:Inventory._settle", ("not manifest_store.is_newest", "False")),
    ),
    _in_unit_test(
        "merges-across-a-lost-marker",
        "An aborted transaction hides no records after an unclean election.",
        "The loss of a marker whose records were uploaded.",
        edit("quorumlog.partitions.remote.merging:find_borders", ("not after.continues(before)", "False")),
    ),
    _in_unit_test(
        "merges-records-with-and-without-timestamps",
        "The age of records without timestamps counts from their upload.",
        "Such records, followed by ones with old timestamps.",
        edit("quorumlog.partitions.remote.merging:find_borders", ("before.has_timestamps != after.has_timestamps", "False")),
    ),
    _in_unit_test(
        "an-unclean-leader-reuses-remote-offsets",
        "A leader whose log differs from the remote one begins at its end.",
        "An unclean election of a replica with a longer log.",
        edit(
            "quorumlog.partitions.remote.tier:Tier.is_contiguous",
            ("log.epochs.epoch_at(recorded.end_offset - 1) == recorded.last_epoch", "True"),
        ),
    ),
)
