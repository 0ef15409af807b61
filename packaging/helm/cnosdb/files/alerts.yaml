# Alert rules for Prometheus. Scrape the status port of every node, with one job for each cluster whose
# name starts with "cnosdb". alerts-test.yaml tests them.
groups:
  - name: cnosdb
    rules:
      - alert: CnosdbDown
        expr: up{job=~"cnosdb.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it, or replace it."
      - alert: CnosdbNotReady
        expr: cnosdb_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. Its /health/ready gives the reason."
      - alert: CnosdbNoCatalogLeader
        expr: sum by (job) (cnosdb_meta_leads or 0 * cnosdb_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The catalog has no leader, so tables, users and buckets cannot be created. Start the missing nodes."
      - alert: CnosdbNoLeader
        expr: sum by (job, tenant, database) (cnosdb_raft_groups{role="leaderless"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Rows of {{ $labels.database }} can be neither read nor written. Start the missing nodes."
      - alert: CnosdbCatalogVoterSilent
        expr: max by (job) (cnosdb_meta_voters_silent) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A voter of the catalog is silent. Another failure may cost the majority."
      - alert: CnosdbUnderReplicated
        expr: max by (job) (cnosdb_under_replicated_sets) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Replica sets lack replicas. Start the missing node, or add one."
      - alert: CnosdbReplicaBehind
        expr: cnosdb_raft_behind_entries > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A replica of {{ $labels.database }} does not keep up. Check the disks and the network."
      - alert: CnosdbDiskAlmostFull
        expr: cnosdb_disk_free_bytes / cnosdb_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Less than a tenth of the disk of {{ $labels.instance }} is free. Enlarge it, or drop data."
      - alert: CnosdbSlowDisk
        expr: rate(cnosdb_wal_sync_seconds_total[5m]) / rate(cnosdb_wal_syncs_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An fsync takes more than 100 ms on {{ $labels.instance }}."
      - alert: CnosdbServerErrors
        expr: sum by (job, instance, path) (rate(cnosdb_http_requests_total{status=~"5.."}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $labels.path }} with errors. Read its log."
      - alert: CnosdbClockInDoubt
        expr: cnosdb_clock_in_doubt == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped. Nothing expires until ALTER SYSTEM CONFIRM CLOCK."
      - alert: CnosdbCertificateExpires
        expr: cnosdb_certificate_expiry_seconds < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week. Renew its files."
      - alert: CnosdbBackupFailed
        expr: max by (job, tenant, schedule) (cnosdb_backup_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last run of {{ $labels.schedule }} failed. SHOW SCHEDULES has the error."
      - alert: CnosdbBackupOld
        expr: min by (job, tenant, schedule) (cnosdb_backup_age_seconds / cnosdb_backup_interval_seconds) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.schedule }} has made no backup for two intervals."
      - alert: CnosdbProblems
        expr: max by (job, state) (cnosdb_problems) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "cluster_schema.problems has rows in the state {{ $labels.state }}."
