# Alert rules for Prometheus. docs/runbook.md has an entry for each one. alerts_test.yml raises each one:
#   promtool test rules deploy/monitoring/alerts_test.yml
# In runbook_url, replace the path with the address at which your team reads that page.
#
# severity: critical   clients are affected, or records are at risk
#           warning    the cluster still works, but has lost a reserve
groups:
  - name: quorumlog
    rules:
      - alert: NodeDown
        expr: up{job="quorumlog"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook_url: docs/runbook.md#nodedown
      - alert: NodeMissing
        expr: max by (job) (sum by (job, instance) (quorumlog_brokers)) - count by (job) (up{job="quorumlog"}) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot find {{ $value | printf `%.0f` }} of the nodes of {{ $labels.job }}"
          runbook_url: docs/runbook.md#nodemissing
      - alert: ClusterMissing
        expr: absent(quorumlog_controller_active)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ or $labels.job `the cluster` }} reports metrics"
          runbook_url: docs/runbook.md#clustermissing
      - alert: NoActiveController
        expr: sum by (job) (quorumlog_controller_active) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the cluster has no active controller: no leader can be elected and no topic can be changed"
          runbook_url: docs/runbook.md#noactivecontroller
      - alert: ControllerChangesOften
        expr: max by (job) (delta(quorumlog_controller_term[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "the quorum has elected a controller {{ $value | printf `%.0f` }} times in 10 minutes"
          runbook_url: docs/runbook.md#controllerchangesoften
      - alert: NodeFenced
        expr: quorumlog_broker_fenced == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the controller has fenced {{ $labels.instance }}"
          runbook_url: docs/runbook.md#nodefenced
      - alert: LinkBroken
        expr: quorumlog_link_broken > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.source }} cannot reach node {{ $labels.target }} at {{ $labels.address }}"
          runbook_url: docs/runbook.md#linkbroken
      - alert: NodeSlow
        expr: avg_over_time(quorumlog_broker_probation[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other nodes"
          runbook_url: docs/runbook.md#nodeslow
      - alert: PartitionsOffline
        expr: quorumlog_partitions_offline > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions have no leader"
          runbook_url: docs/runbook.md#partitionsoffline
      - alert: PartitionsUnderMinIsr
        expr: quorumlog_partitions_under_min_isr > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions led by {{ $labels.instance }} refuse records"
          runbook_url: docs/runbook.md#partitionsunderminisr
      - alert: PartitionsUnderReplicated
        expr: quorumlog_partitions_under_replicated > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions led by {{ $labels.instance }} have replicas out of sync"
          runbook_url: docs/runbook.md#partitionsunderreplicated
      - alert: InSyncSetsFlap
        expr: rate(quorumlog_isr_shrinks_total[10m]) * 600 > 10 and rate(quorumlog_isr_expands_total[10m]) * 600 > 10
        for: 15m  # longer than the range: one restart of a node is no reason
        labels: {severity: warning}
        annotations:
          summary: "replicas of partitions led by {{ $labels.instance }} leave and join the ISRs repeatedly"
          runbook_url: docs/runbook.md#insyncsetsflap
      - alert: DamagedRecords
        expr: quorumlog_partitions_damaged > 0 or increase(quorumlog_scrub_damaged_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} has damaged records"
          runbook_url: docs/runbook.md#damagedrecords
      - alert: ReplicasDiffer
        expr: quorumlog_findings{check="differing-replicas"} > 0
        labels: {severity: critical}
        annotations:
          summary: "the replicas of a partition led by {{ $labels.instance }} would serve different records"
          runbook_url: docs/runbook.md#replicasdiffer
      - alert: CommittedRecordsSetAside
        expr: quorumlog_findings{check="records-set-aside"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has moved committed records to stray/, because their leader lacked them"
          runbook_url: docs/runbook.md#committedrecordssetaside
      - alert: DiskLow
        expr: quorumlog_findings{check="full-disk"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records: its disk is almost full"
          runbook_url: docs/runbook.md#disklow
      - alert: DiskFillsInAWeek
        expr: predict_linear(quorumlog_disk_free_bytes[1d], 7 * 86400) < 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within a week, if it fills as fast as in the last day"
          description: >-
            Topics that grow:{{ range printf "topk(5, delta(quorumlog_topic_size_bytes{job='%s', instance='%s'}[1d]) > 0)"
            $labels.job $labels.instance | query }} {{ .Labels.topic }}{{ end }}
          runbook_url: docs/runbook.md#diskfillsinaweek
      - alert: DiskFillsUp
        expr: quorumlog_disk_free_bytes / quorumlog_disk_size_bytes < 0.5 and predict_linear(quorumlog_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within a day, if it fills as fast as in the last 6 hours"
          runbook_url: docs/runbook.md#diskfillsup
      - alert: SyncsSlow
        expr: histogram_quantile(0.99, rate(quorumlog_flush_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook_url: docs/runbook.md#syncsslow
      - alert: ProduceSlow
        expr: histogram_quantile(0.99, rate(quorumlog_request_duration_seconds_bucket{api="produce"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 produce latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook_url: docs/runbook.md#produceslow
      - alert: NodeStarved
        expr: avg_over_time(quorumlog_starved[10m]) > 0.2
        labels: {severity: warning}
        annotations:
          summary: "the event loop of {{ $labels.instance }} often stalls, so the node risks being fenced"
          runbook_url: docs/runbook.md#nodestarved
      - alert: CompactionFails
        expr: increase(quorumlog_compaction_failures_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "compactions on {{ $labels.instance }} fail, and compacted topics grow"
          runbook_url: docs/runbook.md#compactionfails
      - alert: ObjectStoreFails
        expr: quorumlog_remote_failing == 1 or quorumlog_remote_wait_seconds > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "tiered storage on {{ $labels.instance }} fails or is behind, and its disk keeps the records"
          runbook_url: docs/runbook.md#objectstorefails
      - alert: RecordsMissingInBucket
        expr: quorumlog_findings{check="bucket-loss"} > 0
        labels: {severity: critical}
        annotations:
          summary: "retained records of partitions on {{ $labels.instance }} are missing or damaged in the object store"
          runbook_url: docs/runbook.md#recordsmissinginbucket
      - alert: MirrorStopped
        expr: quorumlog_mirror_stopped_partitions > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions of mirror {{ $labels.mirror }} have stopped, for example because they have diverged from the source"
          runbook_url: docs/runbook.md#mirrorstopped
      - alert: MirrorSourceReplaced
        expr: quorumlog_mirror_source_replaced > 0
        labels: {severity: critical}
        annotations:
          summary: "the source of mirror {{ $labels.mirror }} has become another cluster, and this one may have the only copy"
          runbook_url: docs/runbook.md#mirrorsourcereplaced
      - alert: MirrorBehind
        expr: quorumlog_mirror_lag_seconds > 60 or quorumlog_mirror_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mirror {{ $labels.mirror }} on {{ $labels.instance }} is behind or fails, and a failover would lose data"
          runbook_url: docs/runbook.md#mirrorbehind
      - alert: SubscriptionFails
        expr: max by (job, group, state) (quorumlog_subscription_state{state=~"failing|disabled|denied"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "push subscription {{ $labels.group }} is {{ $labels.state }}, and delivers nothing"
          runbook_url: docs/runbook.md#subscriptionfails
      - alert: SubscriptionUnserved
        expr: >-
          max by (job, group) (quorumlog_subscription_state{state="running"})
          and sum by (job, group) (quorumlog_share_lag) > 0
          unless sum by (job, group) (quorumlog_share_records{state=~"acquired|backing_off"}) > 0
          unless sum by (job, group) (rate(quorumlog_share_outcomes_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no gateway delivers the records of push subscription {{ $labels.group }}"
          runbook_url: docs/runbook.md#subscriptionunserved
      - alert: GroupLags
        expr: max by (job, group, topic) (quorumlog_group_lag_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook_url: docs/runbook.md#grouplags
      - alert: GroupLagUnknown
        expr: max by (job) (quorumlog_group_lag_unknown_partitions) > 0 or max by (job) (quorumlog_group_lag_omitted) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the lag of some groups is not measured"
          runbook_url: docs/runbook.md#grouplagunknown
      - alert: JobsNearRetention
        expr: max by (job, group, topic) (quorumlog_share_retention_used) > 0.75
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "retention will soon delete records of {{ $labels.topic }} that share group {{ $labels.group }} has not finished"
          runbook_url: docs/runbook.md#jobsnearretention
      - alert: JobsDeleted
        expr: min by (job, group, topic) (quorumlog_share_deleted_age_seconds) < 86400
        labels: {severity: critical}
        annotations:
          summary: "records of {{ $labels.topic }} were deleted before share group {{ $labels.group }} finished them"
          runbook_url: docs/runbook.md#jobsdeleted
      - alert: DeadLettersWait
        expr: quorumlog_share_records{state="archiving"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "dead-letter records of share group {{ $labels.group }} are not written"
          runbook_url: docs/runbook.md#deadletterswait
      - alert: AuditLogLost
        expr: increase(quorumlog_audit_lost_bytes_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          runbook_url: docs/runbook.md#auditloglost
      - alert: AuthenticationsFail
        expr: sum by (job, instance) (rate(quorumlog_authentications_total{result="failed"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | printf `%.1f` }} authentications per second fail on {{ $labels.instance }}"
          runbook_url: docs/runbook.md#authenticationsfail
      - alert: CertificateExpires
        expr: quorumlog_certificate_expiry_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate for {{ $labels.use }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/runbook.md#certificateexpires
      - alert: FewFileDescriptors
        expr: process_open_fds{job="quorumlog"} / process_max_fds{job="quorumlog"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the files and connections that it may open"
          runbook_url: docs/runbook.md#fewfiledescriptors
      - alert: NodeFinding
        # Each check that has no alert of its own above. The severity is that of the finding.
        expr: >-
          quorumlog_findings{check!~"bucket-loss|corrupt-records|damaged-leader|deleted-jobs|differing-replicas|full-disk|late-uploads|object-store|records-set-aside"} > 0
        for: 15m  # after an outage, an overdue transaction gets its timeout again
        annotations:
          summary: "{{ $labels.instance }} has the finding {{ $labels.check }}; `quorumlog cluster health` describes it"
          runbook_url: docs/runbook.md#nodefinding
