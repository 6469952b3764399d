"""Bugs in tiered storage. Those with a number are modelled on a bug that Kafka has had."""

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
            "fd1ec37a8e0a",
            ("min(self.tier.upload_offset, self.kept_from)", "self.kept_from"),
        ),
    ),
    _in_cluster(
        "uploads-open-transactions",
        "Only records below the last stable offset are uploaded.",
        "An upload while a transaction is open.",
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._read_object",
            "27795451e6fd",
            ("partition.last_stable_offset, view", "partition.high_watermark, View.READABLE"),
            ("dict.fromkeys(read.aborted)", "dict.fromkeys(partition.reader.aborted_between(base_offset, read.next_offset))"),
        ),
    ),
    _in_cluster(
        "keeps-only-aborts-that-end-inside",
        "An object lists each aborted transaction that overlaps it.",
        "An aborted transaction whose marker is in a later object than its records.",
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._read_object",
            "27795451e6fd",
            ("sorted(aborted,", "sorted((one for one in aborted if one.last_offset < scan.offset),"),
        ),
        seeds=40,
    ),
    _in_cluster(
        "counts-both-copies",
        "Retention counts each offset once (KAFKA-20732).",
        "A limit of size, and records that are both on the disk and in the store.",
        edit(
            "quorumlog.partitions.remote.retention:total_start",
            "c7b64878ac2f",
            ("sum(size for _, size, _ in pieces)", "manifest.size + sum(local.size for local in segments)"),
        ),
    ),
    _in_cluster(
        "counts-failed-copies",
        "Retention counts only recorded objects (KAFKA-17062).",
        "A limit of size, and uploads that fail.",
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._put_object",
            "eb3511712363",
            ("    await self._put(", "    self.vain = getattr(self, 'vain', 0) + packed.segment.size\n    await self._put("),
        ),
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._commit",
            "1d6cbad94be5",
            (
                "    self._adopt(new)\n",
                "    self._adopt(new)\n"
                "    self.vain = getattr(self, 'vain', 0) - sum(one.size for one in new.segments if one not in old.segments)\n",
            ),
        ),
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._retained_from",
            "949d6b524c88",
            (
                "config, limit=",
                "replace(config, retention_bytes=min(config.retention_bytes, "
                "max(0, config.retention_bytes - getattr(self, 'vain', 0)))), limit=",
            ),
        ),
        seeds=40,
    ),
    _in_cluster(
        "sweeps-earlier-epochs",
        "An object of an earlier leader is no orphan while the manifest lists it (the review of KAFKA-14888).",
        "A change of the leader.",
        edit(
            "quorumlog.partitions.remote.orphans:unlisted",
            "728a362b1044",
            ("set(recorded.names())", "{name for name in recorded.names() if f'{recorded.stamp[0]:010d}-' in name[-23:]}"),
        ),
    ),
    _in_cluster(
        "expires-only-at-its-own-segments",
        "Retention does not depend on the offsets at which a replica has rolled its segments (KAFKA-16511).",
        "Objects that end at other offsets than the leader's segments.",
        edit(
            "quorumlog.partitions.remote.retention:total_start",
            "c7b64878ac2f",
            ("if is_active or", "if all(local.next_offset != end_offset for local in segments) or is_active or"),
        ),
    ),
    _in_cluster(
        "future-timestamps-keep-segments",
        "A timestamp in the future does not keep an uploaded segment on the disk (KAFKA-20609).",
        "A leader whose clock is behind that of the producers.",
        edit(
            "quorumlog.partitions.remote.retention:_local_until_ms",
            "792aa1602930",
            ("min(segment.newest_ms, segment.written_ms)", "segment.newest_ms"),
        ),
    ),
    _in_cluster(
        "followers-keep-their-active-segment",
        "A follower frees its disk although it has rolled at other offsets than its leader.",
        "Local retention by age.",
        edit(
            "quorumlog.partitions.partition:Partition._apply_local_retention",
            "fd1ec37a8e0a",
            ("log.active.base_offset < offset", "False"),
        ),
    ),
    _in_cluster(
        "deleted-records-return-with-an-upload",
        "An upload does not lower the start of the log.",
        "DeleteRecords during an upload.",
        edit(
            "quorumlog.metadata.remote_logs:_extended",
            "b3307c111f21",
            ("_starting_at(request.remote, held.start_offset)", "request.remote"),
        ),
        seeds=80,
    ),
    _in_cluster(
        "leaves-orphans",
        "What a failed upload has written is deleted.",
        "A store that fails.",
        edit(
            "quorumlog.partitions.remote.orphans:unlisted",
            "728a362b1044",
            ("key.stamp < recorded.stamp", "key.stamp[0] < recorded.stamp[0]"),
        ),
    ),
    _in_cluster(
        "horizons-pass-the-uploads",
        "A horizon covers only transactions whose markers are uploaded.",
        "A transaction that ends between two uploads.",
        edit(
            "quorumlog.node.features.tiering.goal:Goal.is_reached", "791d53cc5158", (" and self._upload.saved_to >= self.end", "")
        ),
        seeds=40,
    ),
    _in_unit_test(
        "cuts-only-once",
        "A transaction that loses records to the cut is removed from its other partitions.",
        "A restore, and a transaction after an incomplete one.",
        edit(
            "quorumlog.node.recovery.cut:find_cut", "5687cb7ec552", ("waiting.append(whole[place].pop())", "whole[place].pop()")
        ),
    ),
    _in_unit_test(
        "deletes-timers-before-their-copies-are-uploaded",
        "The bucket keeps a waiting record until it has the moved copy.",
        "A deletion while uploads fail.",
        edit(
            "quorumlog.partitions.remote.tier:Tier.kept_from",
            "1b2347b96104",
            ("min(self.upload_offset, high_watermark)", "high_watermark"),
        ),
    ),
    _in_unit_test(
        "downloads-one-partition-at-a-time",
        "A fetch waits for the objects of all its partitions together (KAFKA-14915).",
        "A slow store, and a measurement of the time.",
        edit(
            "quorumlog.node.features.tiering.cache:Cache._begin",
            "f40a825af415",
            (" and self._downloading_bytes + segment.object_size > DOWNLOAD_BYTES_MAX", ""),
        ),
    ),
    _in_unit_test(
        "searches-later-objects-for-aborts",
        "A reader of committed records needs only the object that has them (KAFKA-16780).",
        "A slow store, and a measurement of the time.",
        edit(
            "quorumlog.partitions.remote.reading:read_remote",
            "d1ba138958c1",
            (
                "    while True:\n",
                "    for later in range(position, len(manifest.segments)):\n"
                "        if isinstance(place := source.find(manifest, later, continues=False), CacheMiss):\n"
                "            return Batches([], 0, offset, place), ()\n"
                "    while True:\n",
            ),
        ),
    ),
    _in_unit_test(
        "a-former-leader-records",
        "The controller accepts a manifest only from the present leader epoch.",
        "A late request that also continues the recorded manifest.",
        edit("quorumlog.metadata.remote_logs:_held", "835072ce614d", ("leader_epoch != state.leader_epoch", "False")),
    ),
    _in_unit_test(
        "believes-the-store",
        "An object is read back before it counts.",
        "A store that acknowledges what it has not kept.",
        edit(
            "quorumlog.node.features.tiering.led_log:LedLog._put", "12807cab5885", ("if await store", "if False and await store")
        ),
    ),
    _in_unit_test(
        "an-unclean-leader-reuses-remote-offsets",
        "A leader whose log differs from the remote one begins at its end.",
        "An unclean election of a replica with a longer log.",
        edit(
            "quorumlog.partitions.remote.tier:Tier.is_continued",
            "635ca26c2191",
            ("log.epochs.epoch_at(recorded.end_offset - 1) == recorded.last_epoch", "True"),
        ),
    ),
)
