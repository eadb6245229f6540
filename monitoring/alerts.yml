# Alert rules for Prometheus. Scrape all nodes of one cluster in one job, and each kind of service in a job of its own.
groups:
  - name: klamm
    rules:
      - alert: KlammNodeDown
        expr: up == 0 and on (job) last_over_time(klamm_build_info[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} does not respond"
          description: Read its log and start it again.

      - alert: KlammNoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.job }} has no active controller"
          description: No leader can be elected until a majority of the controllers runs again.

      - alert: KlammBrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced"
          description: Run klamm doctor.

      - alert: KlammVoterReplaced
        expr: klamm_voter_replaced == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller on {{ $labels.instance }} has lost its vote with its metadata disk"
          description: Run klamm doctor, which prints the commands that restore the vote.

      # Replacing a voter and growing from one to three pass through two voters for a short time.
      # A single voter is acceptable only in a cluster of one or two brokers.
      - alert: KlammTooFewVoters
        expr: >-
          max by (job) (kafka_server_raftmetrics_number_of_voters) == 2
          or (
            max by (job) (kafka_server_raftmetrics_number_of_voters) == 1
            and max by (job) (
              kafka_controller_kafkacontroller_activebrokercount + kafka_controller_kafkacontroller_fencedbrokercount
            ) >= 3
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The metadata quorum of {{ $labels.job }} has too few voters to tolerate a failure"
          description: Add controllers with klamm quorum add-voter until there are three voters.

      - alert: KlammOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: They cannot be read or written. Start the brokers that hold their replicas.

      - alert: KlammUnderReplicatedPartitions
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have replicas outside the ISR"
          description: Look for a broker that is down, slow or throttled.

      - alert: KlammWritesRefused
        expr: |
          sum by (job, error) (rate(kafka_network_requestmetrics_errors_total{
            request="Produce", error=~"NOT_ENOUGH_REPLICAS.*|KAFKA_STORAGE_ERROR"}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Producers get {{ $labels.error }}"
          description: Partitions are below min.insync.replicas, or a disk has failed.

      - alert: KlammLogDirectoryOffline
        expr: kafka_log_logmanager_logdirectoryoffline == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is offline"
          description: The node's /health page has the cause. Repair the disk and restart the node.

      - alert: KlammDiskAlmostFull
        expr: klamm_log_directory_free_ratio < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is more than 90 % full"
          description: Lower retention, move partitions or add space.

      - alert: KlammNodeGivesWay
        expr: klamm_node_giving_way == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} is degraded or partitioned from the cluster"
          description: It gives up leadership of its partitions. Run klamm cluster events for the reason.

      - alert: KlammDiskSick
        expr: avg_over_time(klamm_log_directory_state{state!="well"}[5m]) > 0.2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is or was {{ $labels.state }}"
          description: Leadership moves to healthier replicas. Free up disk space, or check the device.

      - alert: KlammReplicasResting
        expr: klamm_resting_replicas > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} cannot append to their disk"
          description: Their partitions tolerate one failure fewer. Repair the disk, or reassign the replicas.

      - alert: KlammReplicasSuspect
        expr: klamm_suspect_replicas > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are missing records and have not been repaired yet"
          description: Run klamm cluster health, which lists the brokers that the repairs are waiting for.

      - alert: KlammOffsetsLost
        expr: klamm_lost_ranges > 0
        labels: {severity: critical}
        annotations:
          summary: "Replicas on {{ $labels.instance }} have lost {{ $value }} ranges of offsets"
          description: Run klamm partition accept-loss --all, which lists them.

      - alert: KlammCoordinatorUnloadable
        expr: klamm_unloadable_partitions > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load {{ $value }} group or transaction coordinators"
          description: Run klamm doctor.

      - alert: KlammDamageFound
        expr: increase(klamm_repair_findings_total[1h]) + increase(klamm_repair_reindexed_segments_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged or missing files"
          description: Run klamm cluster events --kind repair, and check the disk.

      - alert: KlammScrubOverdue
        expr: klamm_scrub_age_seconds > 86400 > 2 * (klamm_scrub_interval_seconds > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not completed a background checksum scan (scrub) for {{ $value | humanizeDuration }}"
          description: Run klamm cluster scrub --status.

      - alert: KlammOpenFilesNearLimit
        expr: process_open_fds / process_max_fds > 0.9 and on (job, instance) klamm_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} uses more than 90 % of its file descriptors"
          description: Raise its limit, or look for clients that leak connections.

      - alert: KlammConnectionsNearLimit
        expr: klamm_connections_used / klamm_connections_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} uses more than 90 % of its client connections"
          description: New clients wait at the limit. Look for clients that leak connections, or raise it.

      - alert: KlammNodeLoginFails
        expr: klamm_peer_login_failures > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot authenticate new connections to other nodes"
          description: Do not restart any node. Run klamm doctor.

      - alert: KlammServiceFails
        expr: klamm_service_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.service }} service on {{ $labels.instance }} cannot run"
          description: Run klamm doctor.

      # A job that also has nodes is left to KlammNodeDown, here and in the next rule.
      - alert: KlammRegistryDown
        expr: >-
          up == 0 and on (job) last_over_time(klamm_registry_build_info[1d])
          unless on (job) last_over_time(klamm_build_info[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The schema registry {{ $labels.instance }} does not respond"
          description: Read its log and start it again.

      - alert: KlammConnectWorkerDown
        expr: >-
          up == 0 and on (job) last_over_time(kafka_connect_worker_task_count[1d])
          unless on (job) last_over_time(klamm_build_info[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The Connect worker {{ $labels.instance }} does not respond"
          description: Read its log and start it again.

      - alert: KlammAuditRecordsDropped
        expr: increase(klamm_log_lines_dropped_total{log="audit"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has dropped audit records"
          description: Check the program that reads its standard error.

      - alert: KlammCertificateExpires
        expr: klamm_certificate_expiry_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} has less than 14 days left"
          description: Overwrite its file with a new one. The node needs no restart.

      - alert: KlammSlowProduce
        expr: |
          histogram_quantile(0.99,
            rate(kafka_network_requestmetrics_totaltimems_bucket{request="Produce"}[5m])) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of Produce requests to {{ $labels.instance }} take more than a second"
          description: Check its disk and its followers.

      - alert: KlammHangingTransaction
        expr: |
          max by (job, topic, partition) (
            kafka_cluster_partition_laststableoffsetlag
            > kafka_log_log_logendoffset - kafka_log_log_logendoffset offset 20m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An open transaction has blocked read_committed consumers of {{ $labels.topic }}-{{ $labels.partition }} for 20 minutes"
          description: Run klamm transaction find-hanging.

      # Per-partition series are limited, so the second half uses those that every group has. It fires if the topic as a whole
      # is behind, or if the partition with the largest lag is stalled.
      - alert: KlammGroupFallsBehind
        expr: |
          max by (job, consumergroup, topic) (
            max by (job, topic, partition) (kafka_log_log_logendoffset offset 15m)
            - on (job, topic, partition) group_right ()
            max by (job, consumergroup, topic, partition) (kafka_consumergroup_current_offset)) > 100
          or max by (job, consumergroup, topic) (klamm_group_max_lag_records) > 100
          and max by (job, consumergroup, topic) (klamm_group_max_lag_records offset 15m) > 100
          and (
            max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum offset 15m + kafka_consumergroup_lag_sum offset 15m)
            - max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum) > 100
            or max by (job, consumergroup, topic) (klamm_group_max_lag_offset)
            == max by (job, consumergroup, topic) (klamm_group_max_lag_offset offset 15m))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is more than 15 minutes behind on {{ $labels.topic }}"
          description: Start or add consumers, or delete the group if it is no longer used.

      - alert: KlammConnectTaskFailed
        expr: max_over_time(kafka_connect_connector_task_status{status="failed"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} of the connector {{ $labels.connector }} has halted or keeps failing"
          description: Run klamm connect describe.

      # A table's group gets its offsets only after the table's commit, so this also sees a task that hangs or is gone.
      - alert: KlammTableFallsBehind
        expr: |
          max by (job, consumergroup, topic) (
            max by (job, topic, partition) (kafka_log_log_logendoffset offset 15m)
            - on (job, topic, partition) group_right ()
            max by (job, consumergroup, topic, partition) (
              kafka_consumergroup_current_offset{consumergroup=~"connect-table-.+"})) > 0
          or max by (job, consumergroup, topic) (klamm_group_max_lag_records{consumergroup=~"connect-table-.+"}) > 0
          and max by (job, consumergroup, topic) (klamm_group_max_lag_records offset 15m) > 0
          and (
            max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum offset 15m + kafka_consumergroup_lag_sum offset 15m)
            - max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum) > 0
            or max by (job, consumergroup, topic) (klamm_group_max_lag_offset)
            == max by (job, consumergroup, topic) (klamm_group_max_lag_offset offset 15m))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The Iceberg table of {{ $labels.topic }} is more than 15 minutes behind the topic"
          description: Run klamm table describe.

      - alert: KlammCaptureGap
        expr: kafka_connect_source_task_gaps > 0
        labels: {severity: warning}
        annotations:
          summary: "The topics of the connector {{ $labels.connector }} are missing changes from its database"
          description: Run klamm connect describe.

      - alert: KlammCaptureFallsBehind
        expr: kafka_connect_source_task_lag_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The connector {{ $labels.connector }} is more than 15 minutes behind its database"
          description: Run klamm connect describe.

      - alert: KlammTableWaits
        expr: kafka_connect_task_waiting_tables > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The connector {{ $labels.connector }} cannot replicate some of its tables"
          description: Run klamm database status, or klamm table list.

      - alert: KlammDeliveriesAreLate
        expr: max by (job, inbox) (klamm_schedule_state{state!="ok"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled records in the inbox topic {{ $labels.inbox }} are overdue"
          description: Run klamm schedule describe.

      # A scheduler that has died shows no state.
      - alert: KlammSchedulerIsGone
        expr: >-
          max by (job, inbox) (max_over_time(klamm_schedule_schedulers[1d]))
          unless max by (job, inbox) (klamm_schedule_schedulers)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No scheduler is running for the inbox topic {{ $labels.inbox }}"
          description: Run klamm schedule describe.

      - alert: KlammScheduledRecordsAreRefused
        expr: max by (job, inbox) (increase(klamm_schedule_dead_letters_total[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Scheduled records in {{ $labels.inbox }} could not be delivered and went to the dead-letter topic"
          description: Run klamm doctor.

      - alert: KlammDeadLettersAreNotWritten
        expr: sum by (job, group) (klamm_share_unwritten_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The share group {{ $labels.group }} cannot write to its dead-letter topic"
          description: Run klamm doctor.

      - alert: KlammJobsAreGivenUp
        expr: sum by (job, group, outcome) (increase(klamm_share_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The share group {{ $labels.group }} has stopped retrying some records; their dead-letter records are {{ $labels.outcome }}"
          description: Read the group's dead-letter topic.

      - alert: KlammJobsAreDeleted
        expr: sum by (job, group) (increase(klamm_share_deleted_records_total[1h])) > 0
          or sum by (job, group) (klamm_share_deleted_records_total > 0 unless klamm_share_deleted_records_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: "Records were deleted before the share group {{ $labels.group }} had processed them"
          description: Raise the topic's retention.

      # A crash expires locks once, and only slow workers go on doing so.
      - alert: KlammLocksExpire
        expr: sum by (job, group) (increase(klamm_share_expired_locks_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The workers of the share group {{ $labels.group }} acknowledge too late, so jobs run again"
          description: Lower their max.poll.records, or raise share.record.lock.duration.ms.

      # A record that waits for its retry is old too, so only a queue in which nothing is acknowledged counts.
      - alert: KlammQueueStands
        expr: >-
          max by (job, group) (klamm_share_topic_lag_seconds or klamm_share_lag_seconds) > 900
          unless sum by (job, group) (increase(klamm_share_acknowledgements_total[15m])) > 0
          unless sum by (job, group) (klamm_share_backing_off_records)
          >= sum by (job, group) (klamm_share_topic_lag_records or ignoring (partition) klamm_share_lag_records)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No member of the share group {{ $labels.group }} is consuming its records"
          description: Run klamm group describe.

      - alert: KlammBackupFails
        expr: max by (job, location) (klamm_backup_state{state=~"failing|overdue"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backup to {{ $labels.location }} has no recent complete restore point, or has a gap"
          description: Run klamm backup status.

      - alert: KlammRelayFails
        expr: sum by (job, instance) (rate(klamm_relay_failures_total{request=~"put|get"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store for relay replication, so it replicates directly between zones at a higher cost"
          description: Run klamm doctor.

      - alert: KlammTierFails
        expr: sum by (job, instance) (rate(kafka_server_brokertopicmetrics_remotecopyerrors_total{topic=""}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot copy segments to tiered storage, so its disks fill up"
          description: Run klamm doctor.
