"""Maps each planted bug with `judge="unit"` to the unit test that detects it."""

UNIT_TESTS = {
    "earlier-takeover-fences": (
        "metadata/test_pairs.py::test_an_earlier_takeover_does_not_fence_a_cluster_that_has_followed_and_taken_over_since"
    ),
    "snapshot-of-another-history": "node/coordination/test_snapshots.py::test_an_unfit_snapshot_is_ignored[another-epoch]",
    "snapshot-misses-purged-deletions": "node/coordination/test_snapshots.py::test_an_unfit_snapshot_is_ignored[purged]",
    "elects-an-incomplete-replica-for-its-links": (
        "metadata/test_links.py::test_a_leader_that_has_already_ejected_its_followers_is_replaced_by_one_of_them"
    ),
    "isolated-node-holds-a-batch": (
        "sim/test_broken_links.py::test_a_node_that_sends_its_clients_away_refuses_the_batches_of_those_that_return"
    ),
    "leaves-the-last-checkpoints-unsynced": (
        "node/repair/test_second_faults.py::test_the_last_checkpoint_of_an_idle_node_is_synced"
    ),
    "releases-entries-before-their-checkpoints": (
        "node/replication/live/test_write_back.py::test_the_records_that_a_write_back_releases_have_a_durable_checkpoint"
    ),
    "lake-expects-ordered-rows": "lake/test_deletions.py::test_the_current_keys_do_not_depend_on_the_order_of_the_rows",
    "chaos-ignores-altered-records": (
        "chaos/command/test_result.py::test_an_altered_record_violates_the_run_although_nothing_is_lost"
    ),
    "copies-offsets-after-the-end": (
        "node/features/test_races.py::test_a_late_cut_stores_offsets_only_for_topics_that_are_still_mirrored"
    ),
    "copies-dead-letters-for-anybody": (
        "node/features/shares/test_dead_letter_owners.py::test_copies_wait_while_the_owner_may_not_read_their_topic"
    ),
    "scrubs-one-segment-a-pass": "node/repair/test_scrubber.py::test_a_requested_check_continues_behind_a_corrupt_segment",
    "digests-tombstones": "partitions/test_digests.py::test_a_log_has_the_same_digest_at_each_stage_of_compaction",
    "forgets-a-difference-of-an-absent-replica": (
        "node/repair/test_replica_comparer.py::test_a_difference_is_reported_until_the_replica_is_copied_again"
    ),
    "keeps-waiters-of-a-lost-leadership": (
        "node/replication/test_streams.py::test_a_wait_for_a_commit_is_refused_when_the_leadership_moves"
    ),
    "chart-reuses-an-override": "deploy/test_chart_recovery.py::test_an_override_applies_once",
    "chart-leaves-a-node-open": (
        "deploy/test_chart_recovery.py::test_a_password_reset_allows_anonymous_access_on_one_node_and_then_revokes_it"
    ),
    "trusts-a-missing-receipt": "node/controller/test_at_most_once.py::test_old_receipts_are_dropped[RECEIPTS_MAX]",
    "repeats-unchecked-below-level-6": "node/controller/test_at_most_once.py::test_a_retry_undoes_nothing[user-5]",
    "decides-a-repeated-request-again": "node/controller/test_attempts.py::test_a_slow_controller_decides_each_request_once[6.0]",
    "leaves-an-assignment-uneven": (
        "coordinators/test_consumer_groups.py::test_heartbeats_continue_an_assignment_that_has_reached_its_limit"
    ),
    "misses-a-record-during-a-pause": (
        "node/kafka/test_fetch_sessions.py::test_a_change_during_the_pauses_of_an_attempt_is_not_lost"
    ),
    "hint-is-overtaken": "node/refresh_hints/test_hints.py::test_no_batch_without_a_sequence_overtakes_a_refused_one",
    "hint-closes-before-the-responses": (
        "node/refresh_hints/test_hints.py::test_a_connection_ends_only_after_its_last_acknowledgment"
    ),
    "stores-no-reasons": "node/features/shares/test_workers.py::test_a_reason_survives_a_failover_before_its_dead_letter_record",
    "ends-locks-during-an-outage": (
        "node/features/shares/test_scripts.py::test_each_script_command_returns_its_expected_result[own_worker_locks]"
    ),
    "lake-forgets-a-comparison": "lake/test_deletions.py::test_an_interrupted_comparison_is_repeated",
    "secured-node-stays-open": (
        "node/controller/test_ignored_rules.py::test_users_of_an_open_node_stop_it_only_after_it_had_other_settings"
    ),
    "backup-follows-any-cluster": "admin/test_backup_history.py::test_a_backup_refuses_another_cluster_with_the_same_id",
    "backup-forgets-groups-of-deleted-topics": "admin/test_backup_history.py::test_a_deleted_topic_comes_back_with_its_groups",
    "backup-counts-a-late-marker": (
        "admin/test_backup_cut.py::test_the_bounds_on_early_markers_enclose_the_true_count_and_are_usually_equal"
    ),
    "expires-by-a-wrong-clock": "node/clocks/test_wrong_clock.py::test_a_node_that_starts_with_a_wrong_clock_deletes_nothing",
    "expires-before-it-compares": (
        "node/clocks/test_agreement.py::test_a_node_that_has_just_started_waits_for_an_answer_but_not_for_ever"
    ),
    "appends-by-a-jumped-clock": (
        "node/clocks/test_wrong_clock.py::test_a_clock_jump_at_once_suspends_retention_and_event_id_expiry"
    ),
    "waits-for-clocks-for-ever": "node/clocks/test_wrong_clock.py::test_retention_resumes_while_the_other_nodes_are_down",
    "counts-a-clock-for-each-node": (
        "node/clocks/test_hosts.py::test_the_wrong_clock_of_a_host_with_several_nodes_delivers_no_delayed_record_early[4]"
    ),
    "ages-a-backup-by-the-wall-clock": (
        "node/recovery/test_wrong_clock.py::test_a_tombstone_that_expires_between_two_uploads_deletes_its_key"
    ),
    "leaves-the-isr-alone-after-an-outage": (
        "metadata/test_outage.py::test_restarted_brokers_stay_eligible_if_the_last_one_is_silent[2]"
    ),
    "prefers-an-earlier-epoch": ("node/replication/test_log_order.py::test_the_later_epoch_leads_after_an_outage[2]"),
    "prefers-a-later-epoch-outside-the-isr": (
        "node/replication/test_log_order.py::test_a_later_epoch_outside_the_isr_does_not_replace_a_complete_log"
    ),
    "commits-while-it-compares": ("node/replication/test_log_order.py::test_the_later_epoch_leads_after_an_outage[1]"),
    "forgets-an-uncompared-epoch": (
        "node/replication/test_log_order.py::test_a_tail_is_reported_if_an_older_disk_has_continued_alone"
    ),
    "forgets-the-purges-of-its-source": (
        "node/replication/test_purges.py::test_a_new_replica_passes_on_what_its_source_has_purged"
    ),
    "truncates-what-compaction-has-used": (
        "node/replication/test_purges.py::test_a_value_that_lost_records_had_replaced_returns_after_an_unclean_election"
    ),
    "hands-over-to-deleted-records": (
        "node/replication/test_log_order.py::test_a_longer_log_that_has_missed_a_deletion_of_records_does_not_take_over"
    ),
    "ignores-a-damaged-best-log": (
        "node/replication/test_log_order.py::test_an_unclean_election_prefers_a_damaged_log_to_a_shorter_one"
    ),
    "copies-past-a-purge": ("node/replication/test_purges.py::test_a_purge_waits_a_week_for_a_follower_that_catches_up"),
    "leads-without-committed-records": (
        "node/replication/test_disk_gone_back.py::test_a_leader_that_lacks_committed_records_gives_way"
    ),
    "the-shorter-log-leads": (
        "node/replication/test_disk_gone_back.py::test_the_longer_log_leads_although_no_replica_knows_that_its_end_is_committed"
    ),
    "appends-before-the-comparison": (
        "node/replication/test_log_comparisons.py::test_a_leader_begins_no_second_history_while_it_waits_for_another_log"
    ),
    "ignores-the-epochs-of-a-follower": (
        "node/replication/test_log_comparisons.py::test_a_log_that_continues_in_a_later_epoch_leads[False]"
    ),
    "forgets-an-unclean-election": (
        "node/replication/test_log_comparisons.py::test_an_unclean_election_sets_aside_what_no_checkpoint_covers[0.5]"
    ),
    "truncates-after-a-missed-comparison": (
        "node/repair/test_missed_comparisons.py::test_a_repaired_replica_sets_its_end_aside[crash]"
    ),
    "truncates-last-copies-behind-corruption": (
        "node/repair/test_missed_comparisons.py::test_the_batches_around_a_lost_one_are_set_aside[damage-idle]"
    ),
    "truncates-last-copies-behind-late-damage": (
        "node/repair/test_late_damage.py::test_the_records_behind_the_damage_survive_an_unclean_election"
    ),
    "truncates-hidden-last-copies": (
        "node/replication/test_log_comparisons.py::test_hidden_batches_are_set_aside_if_the_leader_is_alone[0.5-one]"
    ),
    "takes-lost-segments-for-deleted": (
        "node/repair/test_lost_segments.py::test_a_lost_first_segment_is_not_mistaken_for_deleted_records[True-1]"
    ),
    "commits-during-a-handover": (
        "node/replication/test_disk_gone_back.py::test_a_leader_commits_nothing_while_it_waits_for_its_successor"
    ),
    "gives-up-a-second-history": (
        "node/replication/test_disk_gone_back.py::test_records_of_a_diverged_replica_are_saved_under_stray[new commits]"
    ),
    "gives-up-an-inherited-history": (
        "node/replication/test_disk_gone_back.py::"
        "test_records_of_a_diverged_replica_are_saved_under_stray[new commits in an earlier epoch]"
    ),
    "discards-committed-records": (
        "node/replication/test_disk_gone_back.py::test_records_of_a_diverged_replica_are_saved_under_stray[unclean elections]"
    ),
    "sets-aside-without-a-sync": (
        "node/replication/test_disk_gone_back.py::test_a_power_cut_at_any_step_leaves_the_records_in_the_log_or_under_stray"
    ),
    "takes-a-copy-of-another-epoch": (
        "node/repair/test_second_faults.py::test_a_damaged_replica_is_not_truncated_under_a_leader_with_another_history"
    ),
    "forgets-the-last-commit": (
        "node/recovery/test_transactions.py::"
        "test_a_transaction_without_any_marker_or_later_watermark_is_reported[b-leave_a_timer-True]"
    ),
    "keeps-old-acknowledgments": "partitions/test_replica.py::test_follower_counts_only_after_its_log_matched",
    "forgets-a-proposal": "partitions/test_replica.py::test_unanswered_proposal_goes_on_counting",
    "believes-an-old-flush": "partitions/test_partition.py::test_a_truncation_during_a_flush_lowers_the_flushed_offset",
    "reuses-stream-handles": "node/replication/test_streams.py::test_each_begin_request_has_a_new_handle",
    "continues-behind-a-refused-message": (
        "node/replication/test_receiver.py::test_the_messages_behind_a_refused_one_leave_no_gap"
    ),
    "joins-with-deleted-records": "partitions/test_replica.py::test_a_follower_joins_with_the_log_start_of_its_leader",
    "recovery-skips-the-crc": "partitions/log/test_log.py::test_damage_below_the_checkpoint_is_reported_and_nothing_is_cut",
    "leads-before-its-logs-are-open": "sim/test_restart.py::test_a_broker_stays_fenced_while_its_logs_wait_to_be_opened",
    "takes-damage-for-a-torn-tail": "partitions/log/test_log.py::test_damage_below_the_checkpoint_is_reported_and_nothing_is_cut",
    "takes-rot-for-a-torn-tail": (
        "partitions/log/test_torn_or_rotten.py::test_rotten_bytes_behind_the_last_checkpoint_are_never_cut_silently[True]"
    ),
    "elects-any-replica-in-doubt": (
        "metadata/test_torn_tails.py::test_if_all_replicas_are_torn_the_most_advanced_one_leads[ends0-2]"
    ),
    "leads-before-it-reports-damage": (
        "node/controller/test_broker_session.py::test_a_broker_is_not_caught_up_until_its_damage_is_reported"
    ),
    "follows-a-voter-that-is-cut-off": "sim/test_observers.py::test_an_observer_outlives_each_voter",
    "believes-a-rotten-count": (
        "partitions/log/test_rot.py::test_corruption_of_any_byte_of_a_batch_is_repaired[on the leader-in a running process]"
    ),
    "believes-a-rotten-epoch": (
        "partitions/log/test_rot.py::test_corruption_of_any_byte_of_a_batch_is_repaired[on the leader-in a running process]"
    ),
    "repairs-only-at-news": "node/replication/test_replicas.py::test_a_damaged_replica_outside_the_isr_is_repaired_at_once",
    "cuts-before-its-leader-agrees": (
        "node/replication/test_streams.py::test_a_damaged_replica_is_not_truncated_while_proposed_for_the_isr"
    ),
    "proposes-a-damaged-follower": "partitions/test_replica.py::test_a_damaged_follower_is_not_proposed_again",
    "compares-only-where-epochs-end": "partitions/log/test_rot.py::test_an_epoch_that_rots_while_the_store_is_lost_is_cut",
    "refuses-the-producer-of-a-deleted-topic": (
        "partitions/producers/test_states.py::test_a_producer_that_outlived_its_topic_goes_on"
    ),
    "begins-without-the-earlier-producers": (
        "partitions/producers/test_earlier_producers.py::"
        "test_a_new_replica_recognises_retries[0-before the fetch-between batches]"
    ),
    "ignores-the-snapshot-at-the-log-start": (
        "partitions/producers/test_earlier_producers.py::"
        "test_a_new_replica_recognises_retries[0-before the fetch-between batches]"
    ),
    "remembers-a-failed-append": (
        "partitions/log/test_log.py::test_a_batch_whose_append_failed_is_no_duplicate_after_the_restart[append]"
    ),
    "takes-records-that-do-not-end": (
        "partitions/test_odd_batches.py::test_odd_batches_are_answered_as_by_kafka[none: length too small]"
    ),
    "sets-aside-what-is-being-deleted": "node/replication/test_replicas.py::test_a_log_that_is_being_deleted_is_not_set_aside",
    "overtakes-a-wide-request": "node/kafka/test_connection.py::test_a_wide_request_is_alone_and_its_frame_is_counted",
    "takes-an-old-proposal": "metadata/test_isr.py::test_an_invalid_isr_proposal_fails_only_its_partition",
    "forgets-the-failover": "metadata/test_sweep.py::test_the_next_controller_completes_a_fail_over",
    "sweep-forgets-earlier-nodes": "metadata/test_large_clusters.py::test_a_second_failover_does_not_end_the_first",
    "plain-failover-ignores-the-minimum": (
        "metadata/test_elections.py::test_a_bulk_failover_equals_a_failover_of_each_partition[1]"
    ),
    "balances-by-an-outdated-plan": (
        "metadata/test_large_clusters.py::test_a_round_stops_when_any_partition_loses_an_in_sync_replica"
    ),
    "shared-snapshot-lacks-changes": (
        "node/controller/test_metadata_stream.py::test_observers_share_a_snapshot_that_is_made_in_parts"
    ),
    "forgets-the-evacuation": "metadata/test_evacuation.py::test_replicas_leave_a_decommissioned_node_a_few_at_a_time",
    "raft-counts-any-disk": "raft/test_learners.py::test_a_replaced_disk_cannot_help_elect_a_stale_voter",
    "raft-begins-with-a-majority": "raft/test_learners.py::test_two_replaced_disks_begin_no_new_cluster",
    "raft-admits-too-early": "raft/test_learners.py::test_a_learner_is_admitted_only_when_it_has_caught_up",
    "raft-forgets-what-was-committed": "raft/test_learners.py::test_a_voter_refuses_a_leader_that_lacks_what_was_committed",
    "raft-trusts-an-older-copy": "raft/test_learners.py::test_a_voter_that_is_set_back_counts_again_when_it_has_caught_up[0]",
    "raft-changes-two-voters-at-once": "raft/test_voters.py::test_a_second_change_waits_for_the_first",
    "raft-confirms-a-change-before-its-commit": "raft/test_voters.py::test_a_leader_that_is_removed_hands_over",
    "forgets-its-purges-at-a-restart": (
        "node/replication/test_purges.py::test_a_new_replica_passes_on_what_its_source_has_purged"
    ),
    "two-torn-tails-wait-for-ever": "node/replication/test_log_order.py::test_two_torn_tails_continue_without_the_third_replica",
    "takes-a-corrupt-offset-for-a-gap": "partitions/log/test_rot.py::test_a_raised_offset_of_the_last_batch_is_no_gap",
    "raft-heeds-a-removed-voter": "raft/test_voters.py::test_a_voter_that_was_removed_while_it_was_down_disrupts_nothing",
    "raft-changes-voters-too-early": (
        "raft/test_voters.py::test_a_new_leader_changes_nothing_before_it_has_committed_an_entry_of_its_term"
    ),
    "a-removed-voter-keeps-quiet": (
        "node/controller/test_voter_addresses.py::test_a_voter_that_moved_and_was_removed_is_found_by_one_that_still_counts_it"
    ),
    "gives-a-process-a-task-twice": "coordinators/streams/test_groups.py::test_no_history_gives_a_task_two_owners[0]",
    "takes-a-zombies-commit": (
        "coordinators/streams/test_groups.py::test_a_commit_counts_only_for_tasks_that_the_member_has_kept"
    ),
    "runs-a-task-before-its-parent": (
        "coordinators/streams/test_groups.py::test_the_task_of_a_new_partition_waits_for_its_parent"
    ),
    "downgrades-without-the-offsets": "coordinators/streams/test_groups.py::test_a_downgrade_leaves_only_the_offsets",
    "loads-up-to-the-mark": "node/coordination/test_groups.py::test_a_new_coordinator_reads_what_is_above_the_high_watermark",
    "tells-offsets-when-deposed": (
        "node/coordination/test_groups.py::test_a_coordinator_with_a_stale_session_returns_no_offsets"
    ),
    "takes-commits-of-old-generations": (
        "coordinators/test_offsets.py::test_a_group_with_members_accepts_commits_only_from_its_current_generation"
    ),
    "forgets-the-rebalance-of-a-downgrade": (
        "coordinators/test_consumer_migration.py::test_the_rebalance_of_a_downgrade_survives_a_fail_over"
    ),
    "static-members-come-back-to-nothing": (
        "sim/test_static_leader.py::test_a_returning_leader_assigns_partitions_that_came_while_it_was_away[eager]"
    ),
    "hides-the-lead-from-a-returning-leader": (
        "sim/test_static_leader.py::test_a_returning_leader_assigns_partitions_that_came_while_it_was_away[eager]"
    ),
    "takes-silence-for-giving-up": (
        "coordinators/test_consumer_scripts.py::test_a_heartbeat_script_gets_its_recorded_responses[basic]"
    ),
    "throws-out-who-was-refused": (
        "node/coordination/test_groups.py::test_sessions_do_not_expire_while_the_isr_is_too_small[by time alone]"
    ),
    "loads-members-with-an-older-protocol": (
        "coordinators/test_classic.py::test_a_member_without_metadata_is_loaded_with_the_last_protocol"
    ),
    "swaps-before-the-store-knows": (
        "partitions/compaction/test_crashes.py::test_the_log_recovers_from_a_power_cut_during_a_segment_swap"
    ),
    "forgets-the-swap-too-early": (
        "partitions/compaction/test_crashes.py::test_the_log_recovers_from_a_power_cut_during_a_segment_swap"
    ),
    "ends-at-a-batch-that-cannot-be-read": (
        "partitions/compaction/test_unreadable_batches.py::test_a_batch_that_cannot_be_read_stays_and_stops_nothing"
    ),
    "believes-its-wall-clock": (
        "coordinators/test_transactions.py::"
        "test_a_coordinator_with_another_wall_clock_gives_a_transaction_its_whole_timeout[-61000]"
    ),
    "takes-late-writes": "partitions/producers/test_transactions.py::test_a_transaction_cannot_begin_without_verification",
    "takes-an-ended-wait-for-a-commit": (
        "node/handlers/test_produce_verified.py::test_a_batch_whose_leader_goes_before_its_answer_is_not_acknowledged"
    ),
    "appends-a-turn-after-the-answer": (
        "node/handlers/test_produce_verified.py::test_no_batch_overtakes_those_that_wait_for_the_coordinator"
    ),
    "forgets-aborts-in-recovery": (
        "partitions/producers/test_transactions.py::test_an_abort_before_the_snapshot_survives_a_scan_that_begins_earlier"
    ),
    "forgets-ids-in-recovery": (
        "partitions/dedup/test_dedup.py::test_a_crash_before_any_step_leaves_the_ids_of_the_log_and_no_others[True-1000000]"
    ),
    "counts-failed-copies": "node/features/tiering/test_uploads.py::test_failed_uploads_do_not_count_towards_the_limit_of_size",
    "keeps-cut-chunks": "partitions/dedup/test_dedup.py::test_truncation_forgets_exactly_the_ids_of_removed_records",
    "purges-later-records": "node/features/shares/test_scripts.py::test_each_script_command_returns_its_expected_result[purge]",
    "loads-without-the-locks": (
        "node/features/shares/test_leaders.py::test_the_former_leader_forwards_the_acknowledgment_of_a_running_job"
    ),
    "keeps-backlogs-below-their-level": (
        "node/features/shares/test_queues.py::test_a_downgrade_leaves_only_what_older_versions_read_and_loses_nothing"
    ),
    "stores-without-the-lease": (
        "node/features/shares/test_scripts.py::test_each_script_command_returns_its_expected_result[reset]"
    ),
    "future-timestamps-keep-segments": (
        "partitions/remote/test_retention.py::test_timestamps_in_the_future_do_not_keep_a_segment_on_the_disk"
    ),
    "downloads-one-partition-at-a-time": "node/handlers/test_tiering.py::test_one_fetch_downloads_all_its_partitions_together",
    "searches-later-objects-for-aborts": (
        "node/features/tiering/test_reads.py::test_a_reader_of_committed_records_waits_for_one_object"
    ),
    "cuts-only-once": "node/recovery/test_cut.py::test_a_transaction_whose_records_precede_the_cut_stays_committed",
    "deletes-timers-before-their-copies-are-uploaded": (
        "node/recovery/test_state.py::test_a_deletion_waits_until_the_moved_timers_are_uploaded"
    ),
    "a-former-leader-records": "metadata/test_remote_logs.py::test_a_former_leader_records_nothing",
    "sweeps-below-an-unrecorded-manifest": (
        "node/features/tiering/test_merges.py::test_the_newest_manifest_keeps_its_objects_if_a_merge_is_recorded_late"
    ),
    "merges-records-with-and-without-timestamps": (
        "node/features/tiering/test_merges.py::test_records_without_timestamps_do_not_take_the_age_of_others"
    ),
    "merges-across-a-lost-marker": (
        "node/features/tiering/test_merges.py::test_an_abort_whose_marker_is_lost_does_not_reach_into_later_objects"
    ),
    "an-unclean-leader-reuses-remote-offsets": (
        "node/features/tiering/test_uploads.py::test_an_unclean_leader_continues_at_the_end_of_the_remote_log[50]"
    ),
    "skips-what-follows-an-abort": (
        "node/features/shares/test_logs.py::test_an_abort_hides_only_the_records_of_its_own_transaction"
    ),
    "keeps-the-position-of-a-lost-log": (
        "node/features/shares/test_logs.py::test_records_that_replace_finished_ones_after_an_unclean_election_are_delivered"
    ),
    "writes-letters-for-unread-records": (
        "node/features/shares/test_logs.py::test_dead_letters_keep_their_values_when_split_into_several_batches"
    ),
    "begins-inside-an-open-transaction": (
        "node/features/shares/test_logs.py::test_a_group_that_begins_at_the_end_gets_the_transaction_that_is_open"
    ),
    "answers-for-an-earlier-state": (
        "node/features/shares/test_logs.py::test_an_acknowledgment_is_not_answered_for_an_earlier_state"
    ),
    "keeps-deliveries-as-a-follower": (
        "node/features/shares/test_logs.py::test_a_node_that_leads_again_continues_where_the_other_leader_has_stopped"
    ),
    "forwards-without-the-last-record": (
        "node/leading/test_forwarded_batches.py::test_each_response_waits_until_all_replicas_in_sync_have_its_batch"
    ),
    "starts-beyond-the-high-watermark": (
        "partitions/test_mirrored_logs.py::test_the_start_follows_the_source_up_to_the_high_watermark"
    ),
    "takes-progress-for-catching-up": (
        "partitions/test_mirrored_logs.py::test_a_hole_is_safe_while_the_copy_lags_by_less_than_deletions_are_kept"
    ),
    "takes-divergence-for-compaction": (
        "partitions/test_mirrored_logs.py::test_compaction_explains_a_changed_batch_only_if_it_is_the_same_one"
    ),
    "ignores-the-sources-epochs": ("partitions/test_mirroring.py::test_a_source_whose_epoch_ends_before_the_copy_has_diverged"),
    "copies-an-entry-without-its-batch": (
        "partitions/test_mirroring.py::test_an_entry_waits_for_the_next_batch_and_counts_as_at_the_source"
    ),
    "judges-a-copied-entry-by-its-epoch": (
        "partitions/test_mirroring.py::test_a_record_is_delivered_once_if_a_failover_of_the_copy_separates_it_from_its_entry"
    ),
    "deletes-timers-that-the-source-moved": (
        "partitions/test_mirroring.py::test_a_copy_that_lags_keeps_the_waiting_records_that_the_source_has_moved"
    ),
    "skips-the-marker-of-an-open-transaction": (
        "partitions/test_mirroring.py::test_a_first_copy_goes_on_behind_what_the_source_has_deleted_with_no_transaction_left_open"
    ),
    "delivers-oversized-batches": (
        "partitions/delays/test_limits.py::test_records_that_are_due_together_come_in_batches_within_the_limits"
    ),
    "counts-only-replayed-records": "node/features/test_delays.py::test_batches_that_arrive_together_share_the_limit",
    "decides-on-the-committed-log": (
        "node/features/test_delays.py::test_a_cancellation_that_is_not_committed_yet_prevents_the_delivery"
    ),
    "awaits-a-truncated-delivery": (
        "node/features/test_delays.py::test_a_leader_whose_delivery_was_truncated_delivers_when_it_leads_again"
    ),
    "counts-one-tiered-partition": "node/features/test_tenant_storage.py::test_the_objects_of_all_tiered_partitions_count",
    "followers-count-deliveries": (
        "node/features/test_tenant_storage.py::test_a_delayed_record_counts_with_its_delivery_from_the_start"
    ),
    "new-collector-sends-a-partial-sum": (
        "node/features/test_tenant_storage.py::test_a_broken_link_of_the_collector_hides_no_bytes_and_its_successor_frees_none"
    ),
    "forgets-batches-during-a-round": (
        "node/features/test_tenant_storage.py::test_writes_wait_for_the_first_usage_count_and_are_counted_during_later_ones"
    ),
    "keeps-the-storage-id-of-a-lost-vote": (
        "node/storage/test_rebuild.py::test_a_voter_that_may_have_lost_its_vote_returns_as_a_new_disk[log]"
    ),
    "rebuilds-a-quorum-of-its-own": (
        "node/storage/test_rebuild.py::test_options_that_contradict_the_store_are_refused[options0-also has the nodes 2]"
    ),
    "trusts-logs-without-their-checkpoints": (
        "node/storage/test_rebuild.py::test_intact_keys_of_the_quorum_are_kept_and_the_ends_of_logs_are_in_doubt"
    ),
    "finishes-an-outdated-swap": "node/storage/test_rebuild.py::test_keys_that_may_be_outdated_delete_no_segment",
    "discards-a-damaged-write-ahead-log": "node/storage/test_rebuild.py::test_a_refused_start_keeps_the_damaged_write_ahead_log",
    "rebuilds-without-the-log-start": (
        "node/storage/test_rebuild.py::test_the_log_start_is_in_the_store_after_every_write_of_a_rebuild"
    ),
    "replays-without-a-sync": "partitions/journal/test_replay.py::test_restored_records_are_durable_without_the_journal",
    "trusts-a-failed-write-back": "partitions/journal/test_replay.py::test_a_file_whose_write_back_has_failed_is_copied",
    "compacts-without-a-revocation": (
        "partitions/journal/test_journal.py::test_a_replay_does_not_write_into_a_replaced_file[compaction]"
    ),
    "overlooks-a-hole": "partitions/journal/test_holes.py::test_a_hole_before_the_snapshot_is_damage",
    "leaves-a-rolled-segment-to-the-journal": (
        "partitions/journal/test_holes.py::test_a_rolled_segment_does_not_depend_on_the_journal"
    ),
    "checks-only-the-last-segment": (
        "partitions/journal/test_holes.py::test_a_hole_in_a_segment_that_version_0_4_has_rolled_is_found"
    ),
    "keeps-the-producers-beyond-a-hole": (
        "partitions/journal/test_holes.py::test_the_producers_are_those_of_the_valid_records[True]"
    ),
    "releases-followers-while-damaged": (
        "partitions/journal/test_holes.py::test_a_leader_with_a_hole_truncates_nothing_and_lets_no_follower_truncate"
    ),
    "primary-follows-its-predecessor": (
        "mirror/test_standby.py::test_the_cluster_that_took_over_last_follows_the_other_only_on_request"
    ),
    "trusts-a-new-connection": (
        "mirror/test_identity.py::test_a_source_that_returns_empty_changes_nothing_until_it_is_accepted[neither]"
    ),
    "mirror-reuses-schema-ids": ("mirror/test_standby.py::test_no_schema_id_is_given_twice_in_two_failovers"),
    "creates-a-dropped-topic-again": ("metadata/test_mirrors.py::test_a_late_request_does_not_create_a_topic_that_was_dropped"),
    "evicts-before-it-copies": "partitions/log/test_failed_sync.py::test_no_page_is_evicted_while_there_is_space_for_a_copy",
    "rewrites-without-an-eviction": (
        "partitions/log/test_failed_sync.py::test_only_the_lost_pages_are_written_and_no_space_is_needed"
    ),
    "keeps-an-unfinished-copy": (
        "partitions/log/test_failed_sync.py::test_a_disk_without_uncached_reads_gets_a_copy_and_a_failed_copy_is_deleted"
    ),
    "trusts-a-checkpoint-without-its-journal": (
        "partitions/journal/test_replay.py::test_a_failed_write_back_is_saved_also_without_its_journal"
    ),
    "revokes-only-once": "partitions/journal/test_replay.py::test_one_damaged_block_does_not_undo_a_revocation[1]",
    "replays-a-part-of-an-entry": (
        "partitions/journal/test_blocks.py::test_a_torn_entry_is_ignored_and_not_reported_as_damage[3-0]"
    ),
    "overlooks-a-damaged-newest-block": (
        "partitions/journal/test_blocks.py::test_every_damaged_byte_is_reported_or_harmless[the newest block]"
    ),
    "overlooks-a-missing-journal": "partitions/journal/test_replay.py::test_a_missing_journal_puts_all_logs_in_doubt",
    "overwrites-a-full-ring": "partitions/journal/test_journal.py::test_a_full_ring_is_not_overwritten",
    "counts-a-round-for-an-ended-handle": (
        "node/replication/test_streams.py::test_the_number_of_a_round_commits_it_unless_the_handle_has_ended[True]"
    ),
    "leaves-a-gap-in-a-round": (
        "node/replication/live/test_rounds.py::test_a_batch_after_a_gap_is_left_to_the_backlog_which_waits_for_the_earlier_ones"
    ),
    "serves-an-uncommitted-tail": (
        "node/handlers/test_standing_fetch.py::test_a_batch_that_is_in_memory_but_not_committed_is_not_read"
    ),
    "keeps-the-permission-of-a-standing-fetch": (
        "node/handlers/test_standing_fetch.py::test_a_consumer_that_loses_its_permission_while_it_waits_gets_no_further_record[False]"
    ),
    "removes-the-journal-too-early": (
        "node/replication/live/test_write_back.py::test_a_round_during_a_write_back_is_synced_before_the_removal"
    ),
}
