# For `promtool test rules`: each alert is quiet for 30 healthy minutes, and fires after them.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up', values: 1x30 0x90}
      - {series: 'klamm_build_info', values: 1x30}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammNodeDown", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount', values: 1x30 0x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammNoActiveController", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount', values: 0x30 2x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammOfflinePartitions", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions', values: 0x30 2x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammUnderReplicatedPartitions", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_network_requestmetrics_errors_total{request="Produce", error="NOT_ENOUGH_REPLICAS"}', values: 5x30 5+9x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammWritesRefused", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_log_logmanager_logdirectoryoffline', values: 0x30 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammLogDirectoryOffline", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_log_directory_free_ratio', values: 0.5x30 0.05x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammDiskAlmostFull", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_node_giving_way', values: 0x30 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammNodeGivesWay", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_log_directory_state{state="well"}', values: 1x30 0x90}
      - {series: 'klamm_log_directory_state{state="slow"}', values: 0x30 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammDiskSick", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_resting_replicas', values: 0x30 3x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammReplicasResting", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'process_open_fds', values: 10x30 95x90}
      - {series: 'process_max_fds', values: 100x120}
      - {series: 'klamm_build_info', values: 1x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammOpenFilesNearLimit", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_connections_used', values: 10x30 95x90}
      - {series: 'klamm_connections_max', values: 100x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammConnectionsNearLimit", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_peer_login_failures', values: 0x30 2x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammNodeLoginFails", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_log_lines_dropped_total{log="audit"}', values: 0x30 0+9x90}
      - {series: 'klamm_log_lines_dropped_total{log="other"}', values: 0+9x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammAuditRecordsDropped", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  # The test's clock begins at 0, and this certificate expires after 14 days and one hour.
  - interval: 1m
    input_series:
      - {series: 'klamm_certificate_expiry_seconds{listener="SSL"}', values: 1213200x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammCertificateExpires", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{request="Produce", le="1"}', values: 0+1x30 30x90}
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{request="Produce", le="2000"}', values: 0+1x120}
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{request="Produce", le="+Inf"}', values: 0+1x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammSlowProduce", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_cluster_partition_laststableoffsetlag', values: 5x30 5+10x90}
      - {series: 'kafka_log_log_logendoffset', values: 0+10x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammHangingTransaction", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_current_offset', values: 0+500x30 15000x90}
      - {series: 'kafka_log_log_logendoffset', values: 200+500x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammGroupFallsBehind", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_connect_connector_task_status{status="failed"}', values: _x31 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammConnectTaskFailed", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  # These groups have no per-partition series. Transaction markers leave a lag of 1 in each partition of an idle topic.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_current_offset_sum{consumergroup="slow"}', values: 0+500x30 15000+100x90}
      - {series: 'kafka_consumergroup_lag_sum{consumergroup="slow"}', values: 200x30 200+400x90}
      - {series: 'klamm_group_max_lag_records{consumergroup="slow"}', values: 200x30 200+200x90}
      - {series: 'klamm_group_max_lag_offset{consumergroup="slow"}', values: 0+50x120}
      - {series: 'kafka_consumergroup_current_offset_sum{consumergroup="stalled"}', values: 0+50000x120}
      - {series: 'kafka_consumergroup_lag_sum{consumergroup="stalled"}', values: 0x30 0+50x90}
      - {series: 'klamm_group_max_lag_records{consumergroup="stalled"}', values: 0x30 0+50x90}
      - {series: 'klamm_group_max_lag_offset{consumergroup="stalled"}', values: 0+50x30 1500x90}
      - {series: 'kafka_consumergroup_current_offset_sum{consumergroup="busy"}', values: 0+5000x120}
      - {series: 'kafka_consumergroup_lag_sum{consumergroup="busy"}', values: 900x120}
      - {series: 'klamm_group_max_lag_records{consumergroup="busy"}', values: 300x120}
      - {series: 'klamm_group_max_lag_offset{consumergroup="busy"}', values: 0+500x120}
      - {series: 'kafka_consumergroup_current_offset_sum{consumergroup="markers"}', values: 7000x120}
      - {series: 'kafka_consumergroup_lag_sum{consumergroup="markers"}', values: 200x120}
      - {series: 'klamm_group_max_lag_records{consumergroup="markers"}', values: 1x120}
      - {series: 'klamm_group_max_lag_offset{consumergroup="markers"}', values: 35x120}
      - {series: 'klamm_share_topic_lag_seconds{group="left"}', values: 0x30 0+60x90}
      - {series: 'klamm_share_topic_lag_seconds{group="waiting"}', values: 0+60x120}
      - {series: 'klamm_share_topic_lag_records{group="waiting"}', values: 1x120}
      - {series: 'klamm_share_backing_off_records{group="waiting"}', values: 1x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - eval_time: 90m
        expr: count by (alertname, consumergroup, group) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="KlammGroupFallsBehind", consumergroup="slow"}', value: 1}
          - {labels: '{alertname="KlammGroupFallsBehind", consumergroup="stalled"}', value: 1}
          - {labels: '{alertname="KlammQueueStands", group="left"}', value: 1}

  # One record is enough, and a table that follows its topic within a minute is not behind.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_current_offset{consumergroup="connect-table-t"}', values: 0+1x30 30x90}
      - {series: 'kafka_log_log_logendoffset', values: 1+1x30 31x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammTableFallsBehind", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_connect_source_task_gaps', values: 0x30 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammCaptureGap", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_connect_task_waiting_tables', values: 0x25 1x95}
    promql_expr_test:
      - {eval_time: 30m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammTableWaits", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_connect_source_task_lag_seconds', values: 5x30 5+60x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammCaptureFallsBehind", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_backup_state{state="ok"}', values: 1x30 0x90}
      - {series: 'klamm_backup_state{state="overdue"}', values: 0x30 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammBackupFails", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'klamm_schedule_state{inbox="a", state="ok"}', values: 1x30 0x90}
      - {series: 'klamm_schedule_state{inbox="a", state="late"}', values: 0x30 1x90}
      - {series: 'klamm_schedule_dead_letters_total{inbox="a"}', values: 3x80 4x40}
      - {series: 'klamm_schedule_schedulers{inbox="a"}', values: 2x120}
      - {series: 'klamm_schedule_schedulers{inbox="b"}', values: 2x30 stale}
      - {series: 'klamm_share_unwritten_dead_letters{group="g"}', values: _x31 1x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - eval_time: 90m
        expr: count by (alertname, inbox) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="KlammDeliveriesAreLate", inbox="a"}', value: 1}
          - {labels: '{alertname="KlammScheduledRecordsAreRefused", inbox="a"}', value: 1}
          - {labels: '{alertname="KlammSchedulerIsGone", inbox="b"}', value: 1}
          - {labels: '{alertname="KlammDeadLettersAreNotWritten"}', value: 1}

  - interval: 1m
    input_series:
      - {series: 'klamm_share_dead_letters_total{group="busy", outcome="written"}', values: 0x80 1x40}
      - {series: 'klamm_share_acknowledgements_total{group="busy", type="accept"}', values: 0+5x120}
      - {series: 'klamm_share_expired_locks_total{group="busy"}', values: 0x20 9x100}
      - {series: 'klamm_share_expired_locks_total{group="slow"}', values: 0x40 0+9x80}
      - {series: 'klamm_share_deleted_records_total{group="busy"}', values: 0x120}
      - {series: 'klamm_share_deleted_records_total{group="late"}', values: _x60 50x60}
      - {series: 'klamm_share_lag_seconds{group="busy"}', values: 0+60x120}
      - {series: 'klamm_share_lag_seconds{group="waiting"}', values: 0+60x120}
      - {series: 'klamm_share_lag_records{group="waiting"}', values: 1x120}
      - {series: 'klamm_share_backing_off_records{group="waiting"}', values: 1x120}
      - {series: 'klamm_share_lag_seconds{group="left"}', values: 0x30 0+60x90}
      - {series: 'klamm_share_lag_records{group="left"}', values: 0x30 5x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - eval_time: 90m
        expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="KlammJobsAreGivenUp", group="busy"}', value: 1}
          - {labels: '{alertname="KlammJobsAreDeleted", group="late"}', value: 1}
          - {labels: '{alertname="KlammLocksExpire", group="slow"}', value: 1}
          - {labels: '{alertname="KlammQueueStands", group="left"}', value: 1}

  - interval: 1m
    input_series:
      - {series: 'klamm_relay_failures_total{request="put"}', values: 0+1x30 60+30x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammRelayFails", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: kafka_server_brokertopicmetrics_remotecopyerrors_total, values: 0x9 10x29 11+1x60}
    promql_expr_test:
      - {eval_time: 35m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="KlammTierFails", alertstate="firing"})', exp_samples: [{labels: '{}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: klamm_suspect_replicas, values: 0x9 1x4 0x15 1x90}
      - {series: klamm_lost_ranges, values: 0x30 1x90}
      - {series: klamm_unloadable_partitions, values: 0x30 1x90}
      - {series: klamm_repair_findings_total, values: 2x60 3x60}
      - {series: klamm_repair_reindexed_segments_total, values: 0x120}
      - {series: 'klamm_scrub_age_seconds{instance="weekly"}', values: 1207500+60x120}
      - {series: 'klamm_scrub_interval_seconds{instance="weekly"}', values: 604800x120}
      - {series: 'klamm_scrub_age_seconds{instance="never"}', values: 9000000+60x120}
      - {series: 'klamm_scrub_interval_seconds{instance="never"}', values: 0x120}
    promql_expr_test:
      - {eval_time: 14m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - eval_time: 90m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="KlammReplicasSuspect"}', value: 1}
          - {labels: '{alertname="KlammOffsetsLost"}', value: 1}
          - {labels: '{alertname="KlammCoordinatorUnloadable"}', value: 1}
          - {labels: '{alertname="KlammDamageFound"}', value: 1}
          - {labels: '{alertname="KlammScrubOverdue", instance="weekly"}', value: 1}

  - interval: 1m
    input_series:
      - {series: 'kafka_server_raftmetrics_number_of_voters', values: 1x9 2x9 3x10 2x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="KlammTooFewVoters"}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'kafka_server_raftmetrics_number_of_voters', values: 1x90}
      - {series: 'kafka_controller_kafkacontroller_activebrokercount', values: 2x30 3x60}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount', values: 0x90}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="KlammTooFewVoters"}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'up', values: 1x30 0x90}
      - {series: 'klamm_registry_build_info', values: 1x30}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="KlammRegistryDown"}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'up', values: 1x30 0x90}
      - {series: 'kafka_connect_worker_task_count', values: 0x30}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="KlammConnectWorkerDown"}', value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'up{instance="node"}', values: 1x30 0x90}
      - {series: 'klamm_build_info{instance="node"}', values: 1x30}
      - {series: 'kafka_connect_worker_task_count{instance="worker"}', values: 0x120}
      - {series: 'klamm_registry_build_info{instance="registry"}', values: 1x120}
    promql_expr_test:
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}
      - {eval_time: 90m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="KlammNodeDown"}', value: 1}]}
