# Alert rules, which prometheus.yaml loads. A job is a cell, and its name begins with `fastpaxos`.
groups:
  - name: fastpaxos-cell
    rules:
      - alert: FastpaxosNoMaster
        # Also if no replica answers at all. A master that hears no majority keeps its role, and can't serve.
        expr: count by (job) (up{job=~"fastpaxos.*"})
          unless on (job) (fastpaxos_serving == 1 unless on (job, instance) fastpaxos_causes{kind="no_majority"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no master with a majority, as far as Prometheus sees"
          description: "Without one the cell serves neither reads nor writes. Run `fastpaxos-live doctor`."
      - alert: FastpaxosToleranceReduced
        expr: min by (job) (fastpaxos_failures_tolerated) < max by (job) (fastpaxos_failures_configured)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} tolerates only {{ $value }} more failures"
          description: "The cell is masking a fault. `fastpaxos-live doctor` and each replica's page name it."
      - alert: FastpaxosConcern
        expr: max by (job, kind, replicas) (fastpaxos_causes{severity="warning"}) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.kind }} {{ $labels.replicas }}"
          description: "`fastpaxos-live doctor` has the remedy."
      - alert: FastpaxosSickMachine
        expr: >-
          max by (job, kind, replicas)
          (fastpaxos_causes{kind=~"starved|(lossy|slow)_link|disk_(damaged|lost|moved|healed)|memory_short|cell_time"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.kind }} {{ $labels.replicas }}"
          description: "`fastpaxos-live doctor` has the remedy."
      - alert: FastpaxosFrequentElections
        # A rolling restart may move the master once for each replica.
        expr: sum by (job) (increase(fastpaxos_elections_won_total[15m])) > max by (job) (fastpaxos_members) + 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps changing its master"
          description: "Look for slow disks, lost packets or starved processes, or raise [lease] replica_ms."
      - alert: FastpaxosSlowCommits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(fastpaxos_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the commits of {{ $labels.job }} take more than {{ $value | humanizeDuration }}"
          description: "A commit waits for the disks and the links of a majority."
      - alert: FastpaxosWritesRefused
        expr: sum by (job) (increase(fastpaxos_memory_refusals_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} answers writes with -OOM"
          description: "Delete keys, or raise the memory limit. A volatile policy evicts only keys that expire."
      - alert: FastpaxosFsyncRelaxed
        expr: max by (job, policy) (fastpaxos_fsync_policy{policy!="always"})
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} runs with fsync = {{ $labels.policy }}"
          description: "A power loss can cost acknowledged writes. Silence this alert if that is meant."
      - alert: FastpaxosUpgradeUnfinished
        expr: min by (job) (fastpaxos_level) < max by (job) (fastpaxos_level_supported)
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "The upgrade of {{ $labels.job }} is not finished"
          description: "`fastpaxos-live upgrade status` has the next step."
      - alert: FastpaxosImportUnfinished
        expr: max by (job) (fastpaxos_import_following) == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} still follows a Redis, and refuses writes"
          description: "`fastpaxos-live import` ends that with --cutover or --abandon."
      - alert: FastpaxosFilesDiffer
        expr: count by (job, name, value) (fastpaxos_file_setting unless on (job, instance) fastpaxos_witness)
          < on (job) group_left count by (job) (fastpaxos_level unless on (job, instance) fastpaxos_witness)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The files of the replicas of {{ $labels.job }} differ in {{ $labels.name }}"
          description: "A failover changes that setting. Make the files equal, or use `fastpaxos-live config set`."
      - alert: FastpaxosUndoShort
        expr: time() - min by (job) (fastpaxos_undo_since_timestamp_seconds)
          < max by (job) (fastpaxos_undo_wanted_seconds) / 2
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "`undo` reaches back only {{ $value | humanizeDuration }} in {{ $labels.job }}"
          description: "Raise `[limits] undo_bytes`, or enlarge the disks."
      - alert: FastpaxosBackupOld
        # A restart forgets the time. A cell without backups, or a site with an archiver, gets no alert.
        expr: time() - max by (job) (max_over_time(fastpaxos_last_backup_timestamp_seconds[14d])) > 2 * 86400
          unless on () fastpaxos_archive_lag_seconds
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: "Look at the job that runs `fastpaxos-live backup`."

  # A single cell has none of these metrics.
  - name: fastpaxos-cluster
    rules:
      - alert: FastpaxosCellSuspended
        expr: max by (job) (fastpaxos_cluster_suspended) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} was restored or recovered, and serves no keys"
          description: "Run `fastpaxos-live cluster repair`."
      - alert: FastpaxosCellWithoutCluster
        # The minimum, since a replica that rebuilds has no map either.
        expr: min by (job) (fastpaxos_cluster_awaited) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is in no cluster, and serves no keys"
          description: "A new cell needs `fastpaxos-live cluster add`, and one that lost its data `cluster repair`."
      - alert: FastpaxosCellsSilent
        expr: max by (job) (fastpaxos_cluster_cells_silent) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} other cells don't answer the master of {{ $labels.job }}"
          description: "It misses their messages and their changes of master. `fastpaxos-live doctor` names them."
      - alert: FastpaxosMoveStuck
        # A long series of moves changes the number of slots all the time.
        expr: max by (job) (fastpaxos_cluster_moving) == 1
          unless max by (job) (changes(fastpaxos_cluster_slots[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A move of slots at {{ $labels.job }} does not end"
          description: "It needs a master in both cells. `fastpaxos-live status` shows it."
      - alert: FastpaxosCellsDiffer
        expr: min by (cluster_id, of) (fastpaxos_cluster_checksum)
          != max by (cluster_id, of) (fastpaxos_cluster_checksum)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cells of the cluster {{ $labels.cluster_id }} differ in their {{ $labels.of }}"
          description: "`fastpaxos-live doctor` names the differences."
      - alert: FastpaxosSlotsUnserved
        expr: sum by (cluster_id) (max by (job) (fastpaxos_cluster_slots)
          * on (job) group_right group by (job, cluster_id) (fastpaxos_cluster_checksum)) != 16384
          unless on () max(changes(fastpaxos_cluster_slots[15m])) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The cells of the cluster {{ $labels.cluster_id }} have {{ $value }} slots, not 16384"
          description: "`fastpaxos-live doctor` names the slots that no cell has, or two."

  - name: fastpaxos-replica
    rules:
      - alert: FastpaxosReplicaDown
        expr: up{job=~"fastpaxos.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't be scraped"
          description: "It is down, out of reach or still loading its data, or it refuses the user of Prometheus."
      - alert: FastpaxosReplicaNotReady
        expr: fastpaxos_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cell can't count on {{ $labels.instance }}"
          description: "Its /readyz has the reason."
      - alert: FastpaxosDiskFull
        expr: fastpaxos_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Free space or enlarge the volume, or delete keys. The replica retries every second."
      - alert: FastpaxosDiskNearlyFull
        expr: fastpaxos_disk_free_bytes / fastpaxos_disk_size_bytes < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "Enlarge the volume before writes are refused."
      - alert: FastpaxosLoopSaturated
        expr: fastpaxos_io_threads_suggested > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The loop of {{ $labels.instance }} is saturated while cores are idle"
          description: "Send it `CONFIG SET io-threads {{ $value }}`."
      - alert: FastpaxosSlowDisk
        expr: histogram_quantile(0.99, rate(fastpaxos_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the syncs of {{ $labels.instance }} take more than {{ $value | humanizeDuration }}"
          description: "Relieve or replace the disk. Elections need several syncs within a lease."
      - alert: FastpaxosMemoryNearlyFull
        expr: (redis_memory_used_bytes{job=~"fastpaxos.*"} - redis_mem_not_counted_for_eviction_bytes)
          / (redis_memory_max_bytes > 0) > 0.9
          unless on (job, instance) redis_instance_info{maxmemory_policy=~"allkeys-.*"}
          unless on (job, instance) (redis_instance_info{maxmemory_policy=~"volatile-.*"}
          and on (job, instance) redis_db_keys_expiring > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for data"
          description: "Nothing is evicted, so writes will be refused. Delete keys, or raise the memory limit."
      - alert: FastpaxosSnapshotFails
        expr: redis_rdb_last_bgsave_status{job=~"fastpaxos.*"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last snapshot of {{ $labels.instance }} failed"
          description: "The log grows until one succeeds. INFO's snapshot_error has the reason."
      - alert: FastpaxosStateDiverged
        expr: fastpaxos_state_diverged_instance > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from a peer's"
          description: "Bring back all replicas, so that a majority decides; the wrong one then restarts.
            With one or two voters, restart the follower or learner, and if that does not help, the master."
      - alert: FastpaxosMemoryFault
        expr: delta(fastpaxos_memory_faults[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damage in its memory"
          description: "Test that machine's RAM. faults.json in the replica's data directory has the last faults."
      - alert: FastpaxosCertificateExpires
        expr: fastpaxos_tls_certificate_left_seconds / 86400 < 30 unless fastpaxos_tls_certificate_due == 0
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its CA expires in {{ $value }} days"
          description: "Then neither clients nor peers can connect. Replace the files, and the replica loads them.
            `fastpaxos-live help cert` shows how to renew them."
      - alert: FastpaxosSecretChangeUnfinished
        # Without the label `step`, so that the time runs on from one step to the next.
        expr: max by (job, instance) (fastpaxos_secret_step) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still accepts two secrets"
          description: "The old one works until the change is finished. `fastpaxos-live help secret` has the steps."
  # The job of the archivers of one cell or cluster has a name that begins with `archive`.
  - name: fastpaxos-archive
    rules:
      - alert: FastpaxosArchiverDown
        expr: max by (job) (up{job=~"archive.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No archiver of {{ $labels.job }} answers"
          description: "No write leaves the site. An archiver also stops if its archive has another history: see its log."
      - alert: FastpaxosArchiveLags
        expr: min by (job, cell) (fastpaxos_archive_lag_seconds) > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.cell }} may lack the last {{ $value }} seconds"
          description: "The archiver's log says whether the cell or the store fails."
      - alert: FastpaxosArchiveBaseOld
        # Twice the default of `--base-every`. A cell without writes needs no new base.
        expr: >-
          time() - max by (job, cell) (fastpaxos_archive_base_timestamp_seconds) > 2 * 86400
          and on (job, cell) delta(fastpaxos_archive_instance[1d]) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The newest base in the archive of {{ $labels.cell }} is {{ $value | humanizeDuration }} old, or lost"
          description: "A restore must replay all writes since then. The archiver's log says why it has no new base."
      - alert: FastpaxosArchiveUnverified
        # This needs node_exporter with --collector.systemd, or kube-state-metrics.
        expr: >-
          node_systemd_unit_state{name="fastpaxos-verify.service", state="failed"} == 1
          or (kube_cronjob_status_last_schedule_time{cronjob=~".*verify-archive"}
          unless kube_cronjob_status_last_successful_time >= kube_cronjob_status_last_schedule_time
          unless kube_cronjob_status_active > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last `verify` of an archive has failed: {{ $labels.name }}{{ $labels.cronjob }}"
          description: "Its output names each object that is damaged or missing."
      - alert: FastpaxosArchiveGap
        # The second part is for a gap that an archiver finds as it starts.
        expr: >-
          increase(fastpaxos_archive_gaps_total[1h]) > 0
          or (fastpaxos_archive_gaps_total > 0 unless fastpaxos_archive_gaps_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.cell }} has missed entries, and goes on with a new base"
          description: "No moment in the gap can be restored. Raise `[limits] undo_s` and `undo_bytes`."
