# Raises each alert of alerts.yml once, and none of them for a healthy node: promtool test rules deploy/monitoring/alerts_test.yml
# Time begins at 0 (1970), and each value is one minute after the previous one.
rule_files: [alerts.yml]
tests:
  - name: a healthy node
    interval: 1m
    input_series:
      - {series: 'up{job="quorumlog", instance="node-1:9292"}', values: "1x60"}
      - {series: 'quorumlog_controller_active{job="quorumlog", instance="node-1:9292"}', values: "1x60"}
      - {series: 'quorumlog_controller_term{job="quorumlog", instance="node-1:9292"}', values: "7x60"}
      - {series: 'quorumlog_broker_fenced{instance="node-1:9292"}', values: "0x60"}
      - {series: 'quorumlog_partitions_offline{instance="node-1:9292"}', values: "0x60"}
      - {series: 'quorumlog_partitions_under_min_isr{instance="node-1:9292"}', values: "0x60"}
      - {series: 'quorumlog_partitions_under_replicated{instance="node-1:9292"}', values: "0x30 2x3 0x30"}
      - {series: 'quorumlog_isr_shrinks_total{instance="node-1:9292"}', values: "0x30 40x30"}
      - {series: 'quorumlog_isr_expands_total{instance="node-1:9292"}', values: "0x33 40x30"}
      - {series: 'quorumlog_partitions_damaged{instance="node-1:9292"}', values: "0x60"}
      - {series: 'quorumlog_findings{instance="node-1:9292", check="differing-replicas", severity="critical"}', values: "0x60"}
      - {series: 'quorumlog_findings{instance="node-1:9292", check="records-set-aside", severity="critical"}', values: "0x60"}
      - {series: 'quorumlog_findings{instance="node-1:9292", check="full-disk", severity="critical"}', values: "0x60"}
      - {series: 'quorumlog_disk_free_bytes{instance="node-1:9292"}', values: "8000000-100x60"}
      - {series: 'quorumlog_disk_size_bytes{instance="node-1:9292"}', values: "10000000x60"}
      - {series: 'quorumlog_starved{instance="node-1:9292"}', values: "0x60"}
      - {series: 'quorumlog_certificate_expiry_seconds{instance="node-1:9292", use="clients"}', values: "9000000x60"}
      - {series: 'quorumlog_group_lag_seconds{instance="node-1:9292", group="workers", topic="jobs"}', values: "20x60"}
      - {series: 'quorumlog_group_lag_unknown_partitions{instance="node-1:9292", group="workers", topic="jobs"}', values: "0x37 1x3 0x20"}
      - {series: 'quorumlog_share_deleted_age_seconds{instance="node-1:9292", group="workers", topic="jobs"}', values: "86400+60x60"}
    promql_expr_test:
      - {expr: &all 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: []}
      - {expr: *all, eval_time: 60m, exp_samples: []}
  - name: NodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="quorumlog", instance="node-1:9292"}', values: "0x10"}
    promql_expr_test:
      # Most cases have only the series of their own alert, so the cluster seems to be missing.
      - expr: &firing 'count by (alertname) (ALERTS{alertstate="firing", alertname!="ClusterMissing"})'
        eval_time: 10m
        exp_samples: [{labels: '{alertname="NodeDown"}', value: 1}]
  - name: NodeMissing
    interval: 1m
    input_series:
      - {series: 'up{job="quorumlog", instance="node-1:9292"}', values: "1x20"}
      - {series: 'up{job="quorumlog", instance="node-2:9292"}', values: "1x3 stale _ 1x4 stale"}
      - {series: 'quorumlog_brokers{job="quorumlog", instance="node-1:9292", state="active"}', values: "2x10 1x9"}
      - {series: 'quorumlog_brokers{job="quorumlog", instance="node-1:9292", state="fenced"}', values: "0x10 1x9"}
    alert_rule_test:
      - {alertname: NodeMissing, eval_time: 5m, exp_alerts: []}  # a restart
      - alertname: NodeMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: quorumlog, severity: critical}
            exp_annotations: {summary: Prometheus cannot find 1 of the nodes of quorumlog, runbook_url: "docs/runbook.md#nodemissing"}
  - name: ClusterMissing
    interval: 1m
    input_series:
      - {series: 'quorumlog_controller_active{job="quorumlog", instance="node-1:9292"}', values: "1x5 stale"}
    alert_rule_test:
      - alertname: ClusterMissing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: no node of the cluster reports metrics, runbook_url: "docs/runbook.md#clustermissing"}
  - name: NoActiveController
    interval: 1m
    input_series:
      - {series: 'quorumlog_controller_active{job="quorumlog", instance="node-1:9292"}', values: "0x10"}
      - {series: 'quorumlog_controller_active{job="quorumlog", instance="node-2:9292"}', values: "0x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="NoActiveController"}', value: 1}]}
  - name: ControllerChangesOften
    interval: 1m
    input_series:
      - {series: 'quorumlog_controller_term{job="quorumlog", instance="node-1:9292"}', values: "5+1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ControllerChangesOften"}', value: 1}]}
  - name: NodeFenced
    interval: 1m
    input_series:
      - {series: 'quorumlog_broker_fenced{instance="node-1:9292"}', values: "1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="NodeFenced"}', value: 1}]}
  - name: LinkBroken
    interval: 1m
    input_series:
      - {series: 'quorumlog_link_broken{instance="node-1:9292",source="2",target="3",address="node-3:9192"}', values: "1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="LinkBroken"}', value: 1}]}
  - name: NodeSlow
    interval: 1m
    input_series:
      - {series: 'quorumlog_broker_probation{instance="node-1:9292"}', values: "1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="NodeSlow"}', value: 1}]}
  - name: PartitionsOffline
    interval: 1m
    input_series:
      - {series: 'quorumlog_partitions_offline{instance="node-1:9292"}', values: "3x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="PartitionsOffline"}', value: 1}]}
  - name: PartitionsUnderMinIsr
    interval: 1m
    input_series:
      - {series: 'quorumlog_partitions_under_min_isr{instance="node-1:9292"}', values: "3x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="PartitionsUnderMinIsr"}', value: 1}]}
  - name: PartitionsUnderReplicated
    interval: 1m
    input_series:
      - {series: 'quorumlog_partitions_under_replicated{instance="node-1:9292"}', values: "3x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="PartitionsUnderReplicated"}', value: 1}]}
  - name: InSyncSetsFlap
    interval: 1m
    input_series:
      - {series: 'quorumlog_isr_shrinks_total{instance="node-1:9292"}', values: "0+2x40"}
      - {series: 'quorumlog_isr_expands_total{instance="node-1:9292"}', values: "0+2x40"}
    promql_expr_test:
      - {expr: *firing, eval_time: 40m, exp_samples: [{labels: '{alertname="InSyncSetsFlap"}', value: 1}]}
  - name: DamagedRecords
    interval: 1m
    input_series:
      - {series: 'quorumlog_scrub_damaged_total{instance="node-1:9292"}', values: "0x5 1x5"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="DamagedRecords"}', value: 1}]}
  - name: ReplicasDiffer
    interval: 1m
    input_series:
      - {series: 'quorumlog_findings{instance="node-1:9292", check="differing-replicas", severity="critical"}', values: "0x5 1x5"}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ReplicasDiffer"}', value: 1}]}
  - name: CommittedRecordsSetAside
    interval: 1m
    input_series:
      - {series: 'quorumlog_findings{instance="node-1:9292", check="records-set-aside", severity="critical"}', values: "0x5 1x5"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="CommittedRecordsSetAside"}', value: 1}]}
  - name: DiskLow
    interval: 1m
    input_series:
      - {series: 'quorumlog_findings{instance="node-1:9292", check="full-disk", severity="critical"}', values: "1x1"}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="DiskLow"}', value: 1}]}
  - name: DiskFillsInAWeek
    interval: 1m
    input_series:
      - {series: 'quorumlog_disk_free_bytes{job="quorumlog", instance="node-1:9292"}', values: "8000000-1000x180"}
      - {series: 'quorumlog_topic_size_bytes{job="quorumlog", instance="node-1:9292", topic="clicks"}', values: "0+900x180"}
      - {series: 'quorumlog_topic_size_bytes{job="quorumlog", instance="node-1:9292", topic="orders"}', values: "0+100x180"}
      - {series: 'quorumlog_topic_size_bytes{job="quorumlog", instance="node-1:9292", topic="steady"}', values: "999999x180"}
      - {series: 'quorumlog_topic_size_bytes{job="quorumlog", instance="node-2:9292", topic="elsewhere"}', values: "0+9x180"}
    alert_rule_test:
      - alertname: DiskFillsInAWeek
        eval_time: 180m
        exp_alerts:
          - exp_labels: {severity: warning, job: quorumlog, instance: "node-1:9292"}
            exp_annotations:
              summary: "the disk of node-1:9292 will be full within a week, if it fills as fast as in the last day"
              description: "Topics that grow: clicks orders"
              runbook_url: docs/runbook.md#diskfillsinaweek
  - name: DiskFillsUp
    interval: 1m
    input_series:
      - {series: 'quorumlog_disk_free_bytes{instance="node-1:9292"}', values: "4000000-5000x60"}
      - {series: 'quorumlog_disk_size_bytes{instance="node-1:9292"}', values: "10000000x60"}
    promql_expr_test:
      - {expr: *firing, eval_time: 60m, exp_samples: [{labels: '{alertname="DiskFillsUp"}', value: 1}]}
  - name: SyncsSlow
    interval: 1m
    input_series:
      - {series: 'quorumlog_flush_duration_seconds_bucket{instance="node-1:9292", le="0.5"}', values: "0+1x20"}
      - {series: 'quorumlog_flush_duration_seconds_bucket{instance="node-1:9292", le="1.0"}', values: "0+9x20"}
      - {series: 'quorumlog_flush_duration_seconds_bucket{instance="node-1:9292", le="+Inf"}', values: "0+9x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="SyncsSlow"}', value: 1}]}
  - name: ProduceSlow
    interval: 1m
    input_series:
      - {series: 'quorumlog_request_duration_seconds_bucket{instance="node-1:9292", api="produce", le="1.0"}', values: "0+1x20"}
      - {series: 'quorumlog_request_duration_seconds_bucket{instance="node-1:9292", api="produce", le="2.0"}', values: "0+9x20"}
      - {series: 'quorumlog_request_duration_seconds_bucket{instance="node-1:9292", api="produce", le="+Inf"}', values: "0+9x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="ProduceSlow"}', value: 1}]}
  - name: NodeStarved
    interval: 1m
    input_series:
      - {series: 'quorumlog_starved{instance="node-1:9292"}', values: "0x5 1x5"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="NodeStarved"}', value: 1}]}
  - name: CompactionFails
    interval: 1m
    input_series:
      - {series: 'quorumlog_compaction_failures_total{instance="node-1:9292"}', values: "0+1x30"}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="CompactionFails"}', value: 1}]}
  - name: ObjectStoreFails
    interval: 1m
    input_series:
      - {series: 'quorumlog_remote_failing{instance="node-1:9292"}', values: "1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ObjectStoreFails"}', value: 1}]}
  - name: RecordsMissingInBucket
    interval: 1m
    input_series:
      - {series: 'quorumlog_findings{instance="node-1:9292", check="bucket-loss", severity="critical"}', values: "1x2"}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="RecordsMissingInBucket"}', value: 1}]}
  - name: MirrorStopped
    interval: 1m
    input_series:
      - {series: 'quorumlog_mirror_stopped_partitions{instance="node-1:9292", mirror="standby"}', values: "1x2"}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="MirrorStopped"}', value: 1}]}
  - name: MirrorSourceReplaced
    interval: 1m
    input_series:
      - {series: 'quorumlog_mirror_source_replaced{instance="node-1:9292", mirror="standby"}', values: "1x2"}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="MirrorSourceReplaced"}', value: 1}]}
  - name: MirrorBehind
    interval: 1m
    input_series:
      - {series: 'quorumlog_mirror_lag_seconds{instance="node-1:9292", mirror="standby"}', values: "0+60x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="MirrorBehind"}', value: 1}]}
  - name: SubscriptionFails
    interval: 1m
    input_series:
      - {series: 'quorumlog_subscription_state{instance="node-1:9292", group="billing", state="failing"}', values: "1x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="SubscriptionFails"}', value: 1}]}
  - name: SubscriptionUnserved
    interval: 1m
    input_series:
      - {series: 'quorumlog_subscription_state{instance="node-1:9292", group="billing", state="running"}', values: "1x25"}
      - {series: 'quorumlog_share_lag{instance="node-2:9292", group="billing"}', values: "7x25"}
      - {series: 'quorumlog_share_outcomes_total{instance="node-2:9292", group="billing"}', values: "0+1x10 10x15"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="SubscriptionUnserved"}', value: 1}]}
  - name: GroupLags
    interval: 1m
    input_series:
      - {series: 'quorumlog_group_lag_seconds{instance="node-1:9292", group="workers", topic="jobs"}', values: "0+60x25"}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="GroupLags"}', value: 1}]}
  - name: GroupLagUnknown
    interval: 1m
    input_series:
      - {series: 'quorumlog_group_lag_unknown_partitions{instance="node-1:9292", group="workers", topic="jobs"}', values: "1x25"}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="GroupLagUnknown"}', value: 1}]}
  - name: JobsNearRetention
    interval: 1m
    input_series:
      - {series: 'quorumlog_share_retention_used{instance="node-1:9292", group="workers", topic="jobs"}', values: "0.8x25"}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="JobsNearRetention"}', value: 1}]}
  - name: JobsDeleted
    interval: 1m
    input_series:
      - {series: 'quorumlog_share_deleted_age_seconds{instance="node-1:9292", group="workers", topic="jobs"}', values: "0+60x25"}
    promql_expr_test:
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="JobsDeleted"}', value: 1}]}
  - name: DeadLettersWait
    interval: 1m
    input_series:
      - {series: 'quorumlog_share_records{instance="node-1:9292", group="workers", state="archiving"}', values: "3x15"}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="DeadLettersWait"}', value: 1}]}
  - name: AuditLogLost
    interval: 1m
    input_series:
      - {series: 'quorumlog_audit_lost_bytes_total{instance="node-1:9292"}', values: "0+100x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="AuditLogLost"}', value: 1}]}
  - name: AuthenticationsFail
    interval: 1m
    input_series:
      - {series: 'quorumlog_authentications_total{job="quorumlog", instance="node-1:9292", mechanism="PLAIN", result="failed"}', values: "0+120x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: [{labels: '{alertname="AuthenticationsFail"}', value: 1}]}
  - name: CertificateExpires
    interval: 1m
    input_series:
      - {series: 'quorumlog_certificate_expiry_seconds{instance="node-1:9292", use="clients"}', values: "86400x1"}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="CertificateExpires"}', value: 1}]}
  - name: FewFileDescriptors
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="quorumlog", instance="node-1:9292"}', values: "900x10"}
      - {series: 'process_max_fds{job="quorumlog", instance="node-1:9292"}', values: "1000x10"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="FewFileDescriptors"}', value: 1}]}
  - name: NodeFinding
    interval: 1m
    input_series:
      - {series: 'quorumlog_findings{instance="node-1:9292", check="wrong-clock", severity="critical"}', values: "1x20"}
      - {series: 'quorumlog_findings{instance="node-1:9292", check="deleted-jobs", severity="warning"}', values: "1x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - expr: 'count by (alertname, check, severity) (ALERTS{alertstate="firing", alertname!="ClusterMissing"})'
        eval_time: 16m
        exp_samples: [{labels: '{alertname="NodeFinding", check="wrong-clock", severity="critical"}', value: 1}]
