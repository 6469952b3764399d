"""Names the test that fails without each recheck (see `rechecks.py`), or the reason why it needs none."""

RECHECK_TESTS = {
    "ActiveController._describe_balance: self._controller is not controller": (
        "node/controller/test_active_controller.py::test_a_description_fails_if_the_controller_is_dropped_meanwhile"
    ),
    "Appends.inspect_and_append: partition is not inspected_for": (
        "node/handlers/test_produce_races.py::test_a_batch_is_refused_after_a_change_during_its_inspection[by-name]"
    ),
    "Appends.inspect_and_append: self._check_topic": (
        "node/handlers/test_produce_races.py::test_a_batch_is_refused_after_a_change_during_its_inspection[permission]"
    ),
    "Backups._extended: self._may_miss_deletions": (
        "node/recovery/test_backup_races.py::test_a_tombstone_that_expires_during_a_backup_deletes_its_key[between-pieces]"
    ),
    "Backups._save_partition: self._is_outdated": (
        "node/recovery/test_backup_races.py::test_a_tombstone_that_expires_during_a_backup_deletes_its_key[between-backups]"
    ),
    "Cancellations._committed: self._check_leads": "node/features/test_races.py::test_a_former_leader_confirms_no_cancellation",
    "ClaimedBucket._claim: self._cluster.image.bucket == claim": (
        "node/features/tiering/test_races.py::test_objects_from_after_the_claim_are_not_taken_for_those_of_another_cluster"
    ),
    "ClaimedBucket._claim: self._is_controller": (
        "node/features/tiering/test_races.py::test_a_node_that_is_no_longer_the_controller_claims_no_bucket"
    ),
    "ControllerClient._send_again: self.check_not_stale": (
        "node/controller/test_at_most_once.py::test_a_retry_undoes_nothing[quota-4]"
    ),
    "ControllerServer._on_session: self._controller.is_active": (
        "node/controller/test_server.py::test_a_controller_that_was_deposed_during_a_session_fences_nobody"
    ),
    "ControllerServer._on_session: self._sessions.get(node_id) is stream": (
        "node/controller/test_server.py::test_a_replaced_session_stream_does_not_end_its_successor"
    ),
    "DamageReports._report: status.damage != damage": (
        "node/repair/test_damage_reports.py::test_damage_that_is_found_during_a_report_gets_its_own"
    ),
    "DamageReports._report: status.is_retired": (
        "node/repair/test_damage_reports.py::test_the_answer_for_a_deleted_partition_is_ignored"
    ),
    "DigestServer._compute: self._check_current": "node/repair/test_comparison_races.py::test_a_deleted_segment_is_not_opened",
    "DigestServer._digest: self._jobs.get(partition) is job": (
        "node/repair/test_comparison_races.py::test_the_end_of_a_replaced_request_does_not_drop_the_new_one"
    ),
    "DigestServer._read: self._check_current": (
        "node/repair/test_comparison_races.py::test_invalid_bytes_of_a_replaced_segment_are_no_damage"
    ),
    "DigestServer._read: self._check_current #2": (
        "node/repair/test_comparison_races.py::test_a_log_that_changes_during_a_read_has_no_digest"
    ),
    "DivergedLogs._copy: self._check_current": (
        "node/repair/test_repair_races.py::test_a_truncated_segment_is_not_copied_further"
    ),
    "DivergedLogs._run: self._check_current": (
        "node/repair/test_repair_races.py::test_a_follower_that_is_elected_during_the_copy_keeps_its_records[save]"
    ),
    "DivergedLogs._save: self._check_current": (
        "node/repair/test_repair_races.py::test_a_follower_that_is_elected_during_the_copy_keeps_its_records[copy]"
    ),
    "GroupCoordinator._read_later: self._is_fresh": (
        "node/coordination/test_groups.py::test_a_coordinator_with_a_stale_session_returns_no_offsets"
    ),
    "HiddenBatches._valid_batches: truncation.check_current": (
        "node/repair/test_repair_races.py::test_the_scan_for_hidden_batches_ends_if_the_damage_has_moved"
    ),
    "Inventory._settle: manifest_store.is_newest": (
        "node/features/tiering/test_merges.py::test_the_newest_manifest_keeps_its_objects_if_a_merge_is_recorded_late"
    ),
    "LagCounter._answer: partition.role is not ReplicaRole.LEADER": (
        "node/features/test_races.py::test_a_former_leader_reports_no_lag"
    ),
    "LedCopy.end: self._is_led": "node/features/test_races.py::test_a_copy_of_an_earlier_leader_epoch_does_not_end_the_mirror",
    "LedLog.run_upload_round: shared.bucket.is_ours": (
        "node/features/tiering/test_races.py::test_nothing_is_uploaded_to_a_bucket_that_was_lost_during_the_round"
    ),
    "LedShard._replay_snapshot: self._life != life": (
        "node/coordination/test_snapshots.py::test_a_shard_that_is_dropped_meanwhile_gets_no_part_of_the_snapshot"
    ),
    "LedShard._replay_to: self._life != life": (
        "node/coordination/test_races.py::test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further[read]"
    ),
    "LedShard._replay_to: self._life == life": (
        "node/coordination/test_races.py::test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further[slow]"
    ),
    "LedShard.load: self._life != life": (
        "node/coordination/test_races.py::test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further[read]"
    ),
    "LedShard.load: self._life == life": (
        "node/coordination/test_races.py::test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further[corrupt]"
    ),
    "LedShard.load: self._life == life #2": (
        "node/coordination/test_races.py::test_a_shard_that_is_closed_during_its_load_stays_closed_and_reads_no_further[corrupt]"
    ),
    "LedShard.load: self._life == life #3": (
        "node/coordination/test_groups.py::test_a_load_that_fails_after_the_leadership_has_moved_breaks_no_shard"
    ),
    "MirrorVerifier._examine_suspect: led_copy.suspect_below == suspect_below": (
        "node/features/test_races.py::test_a_comparison_clears_no_suspicion_that_arose_during_it"
    ),
    "RangeRepairs._prepare_truncation: truncation.check_current": (
        "node/repair/test_repair_races.py::test_a_replica_is_not_cleared_for_damage_that_has_moved"
    ),
    "RangeRepairs._refetch_all: partition.log.version != version": (
        "node/repair/test_repair_races.py::test_a_changed_log_is_not_declared_damaged_for_its_former_ranges[silent-truncate]"
    ),
    "RangeRepairs._refetch_all: partition.status.is_retired": (
        "node/repair/test_repair_races.py::test_a_changed_log_is_not_declared_damaged_for_its_former_ranges[intact-delete_topic]"
    ),
    "RangeRepairs._repair_ranges: partition.damage is not None": (
        "node/repair/test_repair_races.py::test_damage_that_is_found_during_a_survey_is_repaired_first"
    ),
    "RangeRepairs._repair_ranges: partition.damage is not None #2": (
        "node/repair/test_repair_races.py::test_the_next_segment_is_not_patched_after_a_change[find_damage]"
    ),
    "RangeRepairs._repair_ranges: partition.status.is_retired": (
        "node/repair/test_repair_races.py::test_the_next_segment_is_not_patched_after_a_change[delete_topic]"
    ),
    "RangeRepairs._repair_ranges: repair.suspects.get(base_offset) is failed_read": (
        "node/repair/test_repair_races.py::test_a_read_that_fails_during_a_survey_gets_another_survey"
    ),
    "RangeRepairs._repair_ranges: segment not in log.segments": (
        "node/repair/test_repair_races.py::test_the_next_segment_is_not_patched_after_a_change[truncate]"
    ),
    "RangeRepairs._run: partition.status.is_retired": (
        "node/repair/test_repair_races.py::test_a_stalled_repair_ends_with_its_topic"
    ),
    "RangeRepairs._survey: surveyed.check_current": (
        "node/repair/test_repair_races.py::test_a_survey_of_a_changed_log_is_discarded[truncate]"
    ),
    "RangeServer._read_bucket: partition.role is not ReplicaRole.LEADER": (
        "node/repair/test_repair_races.py::test_a_leader_that_is_deposed_during_a_download_serves_nothing_from_the_bucket"
    ),
    "RangeServer._read_disk: log.swaps != swaps": (
        "node/repair/test_repair_races.py::test_a_range_is_read_again_after_a_compaction"
    ),
    "RangeServer._read_disk: log.truncations != truncations": (
        "node/repair/test_repair_races.py::test_no_range_is_served_from_a_log_that_changed_during_the_read[truncate]"
    ),
    "RangeServer._read_disk: partition.status.is_retired": (
        "node/repair/test_repair_races.py::test_no_range_is_served_from_a_log_that_changed_during_the_read[delete_topic]"
    ),
    "ReplicaComparer._advance: self._running.get(running.partition) is running": (
        "node/repair/test_comparison_races.py::test_a_request_during_a_comparison_gets_its_own"
    ),
    "ReplicaComparer._finish: running.is_current": (
        "node/repair/test_comparison_races.py::test_a_former_leader_reports_no_difference"
    ),
    "Runner._run: partition.is_writable": (
        "node/features/test_races.py::test_no_record_is_delivered_after_a_mirror_has_taken_the_partition"
    ),
    "Runner._run: partition.role is ReplicaRole.LEADER": "node/features/test_races.py::test_a_follower_decides_no_delivery",
    "Runner.release: self.partition.role is ReplicaRole.LEADER": (
        "node/features/test_races.py::test_a_former_leader_stops_waiting_for_records_to_move"
    ),
    "SchemaRegistry._decide: led.current_state() is not before": (
        "node/coordination/test_races.py::test_a_request_is_repeated_if_the_registry_was_reloaded_meanwhile[write]"
    ),
    "SchemaRegistry._decide: led.partition.is_writable": (
        "node/coordination/test_races.py::test_no_schema_is_registered_after_a_mirror_has_taken_the_topic"
    ),
    "SchemaRegistry._decide: self._is_fresh": (
        "node/coordination/test_races.py::test_a_registry_that_may_be_deposed_gives_no_answer_that_needs_no_commit[write]"
    ),
    "SchemaRegistry._read: led.require_loaded() is not loaded": (
        "node/coordination/test_races.py::test_a_request_is_repeated_if_the_registry_was_reloaded_meanwhile[read]"
    ),
    "SchemaRegistry._read: self._is_fresh": (
        "node/coordination/test_races.py::test_a_registry_that_may_be_deposed_gives_no_answer_that_needs_no_commit[read]"
    ),
    "Scrubber._check: partition.scrubbing.is_current": (
        "node/repair/test_scrubber.py::test_an_invalid_batch_of_a_truncated_log_is_no_damage"
    ),
    "SegmentPatcher._close_segment: partition.damage is not None": (
        "node/repair/test_repair_races.py::test_the_wait_for_the_sync_of_a_segment_ends_at_a_change[find_damage]"
    ),
    "SegmentPatcher._close_segment: surveyed.check_current": (
        "node/repair/test_repair_races.py::test_the_wait_for_the_sync_of_a_segment_ends_at_a_change[replace_a_segment]"
    ),
    "SegmentPatcher._collect_patches: surveyed.check_current": (
        "node/repair/test_repair_races.py::test_no_patch_is_built_for_a_changed_log[search]"
    ),
    "SegmentPatcher._outcomes: surveyed.check_current": (
        "node/repair/test_repair_races.py::test_no_patch_is_built_for_a_changed_log[markers]"
    ),
    "SegmentPatcher._write_copy: surveyed.check_current": (
        "node/repair/test_repair_races.py::test_no_segment_is_replaced_after_a_change_during_any_read_or_write"
    ),
    "SegmentPatcher._write_copy: surveyed.check_current #2": (
        "node/repair/test_repair_races.py::test_no_segment_is_replaced_after_a_change_during_any_read_or_write"
    ),
    "SegmentPatcher.patch: surveyed.check_current #2": (
        "node/repair/test_repair_races.py::test_nothing_is_fetched_for_a_segment_that_was_restored_since_its_survey"
    ),
    "ShardSnapshots._renew: self._growths.get(partition) is not growth": (
        "node/coordination/test_snapshots.py::test_a_snapshot_that_is_written_after_its_replica_has_gone_is_deleted"
    ),
    "SharePartition._load: self.dropped is None": (
        "node/features/test_races.py::test_a_share_partition_that_is_dropped_during_its_load_never_serves"
    ),
    "SharePartition.wait_loaded: self.deliveries is None": (
        "node/features/test_races.py::test_a_share_partition_that_is_dropped_during_its_load_never_serves"
    ),
    "TenantStorage._measure: partition.role is ReplicaRole.LEADER": (
        "node/features/test_tenant_storage.py::test_a_delayed_record_counts_with_its_delivery_from_the_start"
    ),
    "TenantStorage._measure: partition.status.is_retired": (
        "node/features/test_races.py::test_a_topic_that_is_deleted_during_a_count_uses_no_room_of_its_tenant"
    ),
    "TransactionCoordinator._submit: self._is_fresh": (
        "node/coordination/test_transactions.py::test_a_coordinator_that_may_be_deposed_fences_no_producer"
    ),
    "TransactionCuts._read_during_pause: image.live_nodes() == nodes": (
        "node/coordination/test_races.py::test_a_cut_is_refused_if_a_node_joins_during_it"
    ),
    "_Runner._give_up: self._owner.holds": (
        "node/compaction/test_compactor.py::test_a_partition_that_leaves_during_a_pass_is_neither_changed_nor_reported"
    ),
    "_Runner._work: owner.holds": (
        "node/compaction/test_compactor.py::test_a_partition_that_leaves_during_a_pass_is_neither_changed_nor_reported"
    ),
    "submit_in_parts: services.controller.check_not_stale": (
        "node/controller/test_at_most_once.py::test_a_part_behind_a_delayed_one_spares_a_new_topic"
    ),
}

EXEMPT = {
    "BrokerSession._take: self.is_fresh": "No recheck: it counts the beginnings of service.",
    "ClaimedBucket._check: self._seen != claim": "No recheck: it skips the verification of a claim that was verified before.",
    "CutStep._shorten: copied.source.object(last).end_offset == end": "No recheck: the await changes neither value.",
    "DigestServer._caught_up: partition.damage is not None": "No recheck: it is the first look at the replica.",
    "DueComparisons._search: partition.role is ReplicaRole.LEADER": "No recheck: it is the first look at each partition.",
    "Node._hand_over: self.controller.is_active": (
        "No recheck: nothing before the await assumes that this node is the controller."
    ),
    "ReplicaComparer._advance: running.is_current": (
        "Redundant: a follower refuses an old epoch, and `_finish` keeps no outdated result."
    ),
    "ReplicaComparer._advance: running.is_current #2": "No recheck: the progress of an outdated comparison is still true.",
    "ReplicaComparer._advance: running.is_current #3": "No recheck: it only removes an outdated comparison before its end.",
    "ReplicaComparer._ask: running.is_current": "No recheck: it only ends the wait for a digest that is no longer needed.",
    "ReplicaComparer._round: running.is_current": "No recheck: it only saves digests whose result would not be kept.",
    "Round.groups: self.parts.is_controller": "No recheck: it chooses the one node that reports hidden groups.",
    "Runner._run: partition.role is not ReplicaRole.LEADER": "No recheck: it only lets a follower pause longer.",
    "SegmentPatcher.patch: surveyed.check_current": (
        "Redundant: it is repeated before the next await, and `restore_removed` between the two uses the current log."
    ),
    "StateRequests.read: leaders.get((reported.topic reported.partition)) == node_id": (
        "No recheck: it matches answers with a local dictionary."
    ),
    "overdue_transactions_reporter: partition.mirror is None": "No recheck: it is the first look at each partition.",
    "overdue_transactions_reporter: partition.role is ReplicaRole.LEADER": "No recheck: it is the first look at each partition.",
}
