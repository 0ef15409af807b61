# promtool test rules alerts-test.yaml
# Each alert fires for the faulty job once its time has passed, and never for the healthy one.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="cnosdb",instance="a"}', values: 0+0x20}
      - {series: 'up{job="cnosdb-healthy",instance="b"}', values: 1+0x20}
      - {series: 'up{job="other"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbDown, eval_time: 1m}
      - alertname: CnosdbDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: warning}
            exp_annotations:
              summary: "a does not answer. Start it, or replace it."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_ready{job="cnosdb",instance="a"}', values: 0+0x20}
      - {series: 'cnosdb_ready{job="cnosdb-healthy",instance="b"}', values: 1+0x20}
    alert_rule_test:
      - {alertname: CnosdbNotReady, eval_time: 9m}
      - alertname: CnosdbNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: warning}
            exp_annotations:
              summary: "a is not ready. Its /health/ready gives the reason."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_ready{job="cnosdb",instance="a"}', values: 0+0x20}
      - {series: 'cnosdb_ready{job="cnosdb-healthy",instance="b"}', values: 1+0x20}
      - {series: 'cnosdb_meta_leads{job="cnosdb-healthy",instance="b"}', values: 1+0x20}
    alert_rule_test:
      - {alertname: CnosdbNoCatalogLeader, eval_time: 0m}
      - alertname: CnosdbNoCatalogLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: cnosdb, severity: critical}
            exp_annotations:
              summary: "The catalog has no leader, so tables, users and buckets cannot be created. Start the missing nodes."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_raft_groups{job="cnosdb",instance="a",tenant="t",database="d",role="leaderless"}', values: 2+0x20}
      - {series: 'cnosdb_raft_groups{job="cnosdb-healthy",instance="b",tenant="t",database="d",role="leaderless"}', values: 0+0x20}
      - {series: 'cnosdb_raft_groups{job="cnosdb-healthy",instance="b",tenant="t",database="d",role="leader"}', values: 3+0x20}
    alert_rule_test:
      - {alertname: CnosdbNoLeader, eval_time: 0m}
      - alertname: CnosdbNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: cnosdb, tenant: t, database: d, severity: critical}
            exp_annotations:
              summary: "Rows of d can be neither read nor written. Start the missing nodes."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_meta_voters_silent{job="cnosdb",instance="a"}', values: 1+0x20}
      - {series: 'cnosdb_meta_voters_silent{job="cnosdb-healthy",instance="b"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbCatalogVoterSilent, eval_time: 9m}
      - alertname: CnosdbCatalogVoterSilent
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, severity: warning}
            exp_annotations:
              summary: "A voter of the catalog is silent. Another failure may cost the majority."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_under_replicated_sets{job="cnosdb",instance="a"}', values: 4+0x20}
      - {series: 'cnosdb_under_replicated_sets{job="cnosdb-healthy",instance="b"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbUnderReplicated, eval_time: 14m}
      - alertname: CnosdbUnderReplicated
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: cnosdb, severity: warning}
            exp_annotations:
              summary: "Replica sets lack replicas. Start the missing node, or add one."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_raft_behind_entries{job="cnosdb",instance="a",tenant="t",database="d"}', values: 5000+0x20}
      - {series: 'cnosdb_raft_behind_entries{job="cnosdb-healthy",instance="b",tenant="t",database="d"}', values: 20+0x20}
    alert_rule_test:
      - {alertname: CnosdbReplicaBehind, eval_time: 9m}
      - alertname: CnosdbReplicaBehind
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, tenant: t, database: d, severity: warning}
            exp_annotations:
              summary: "A replica of d does not keep up. Check the disks and the network."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_disk_free_bytes{job="cnosdb",instance="a"}', values: 9+0x20}
      - {series: 'cnosdb_disk_free_bytes{job="cnosdb-healthy",instance="b"}', values: 11+0x20}
      - {series: 'cnosdb_disk_size_bytes{job="cnosdb",instance="a"}', values: 100+0x20}
      - {series: 'cnosdb_disk_size_bytes{job="cnosdb-healthy",instance="b"}', values: 100+0x20}
    alert_rule_test:
      - {alertname: CnosdbDiskAlmostFull, eval_time: 4m}
      - alertname: CnosdbDiskAlmostFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: critical}
            exp_annotations:
              summary: "Less than a tenth of the disk of a is free. Enlarge it, or drop data."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_wal_sync_seconds_total{job="cnosdb",instance="a"}', values: 0+20x20}
      - {series: 'cnosdb_wal_sync_seconds_total{job="cnosdb-healthy",instance="b"}', values: 0+1x20}
      - {series: 'cnosdb_wal_syncs_total{job="cnosdb",instance="a"}', values: 0+100x20}
      - {series: 'cnosdb_wal_syncs_total{job="cnosdb-healthy",instance="b"}', values: 0+100x20}
    alert_rule_test:
      - {alertname: CnosdbSlowDisk, eval_time: 9m}
      - alertname: CnosdbSlowDisk
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: warning}
            exp_annotations:
              summary: "An fsync takes more than 100 ms on a."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_http_requests_total{job="cnosdb",instance="a",path="/write",status="503"}', values: 0+5x20}
      - {series: 'cnosdb_http_requests_total{job="cnosdb-healthy",instance="b",path="/write",status="503"}', values: 7+0x20}
      - {series: 'cnosdb_http_requests_total{job="cnosdb-healthy",instance="b",path="/write",status="400"}', values: 0+5x20}
    alert_rule_test:
      - {alertname: CnosdbServerErrors, eval_time: 9m}
      - alertname: CnosdbServerErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, path: /write, severity: warning}
            exp_annotations:
              summary: "a answers /write with errors. Read its log."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_clock_in_doubt{job="cnosdb",instance="a"}', values: 1+0x20}
      - {series: 'cnosdb_clock_in_doubt{job="cnosdb-healthy",instance="b"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbClockInDoubt, eval_time: 0m}
      - alertname: CnosdbClockInDoubt
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: warning}
            exp_annotations:
              summary: "The clock of a jumped. Nothing expires until ALTER SYSTEM CONFIRM CLOCK."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_certificate_expiry_seconds{job="cnosdb",instance="a"}', values: 600000+0x20}
      - {series: 'cnosdb_certificate_expiry_seconds{job="cnosdb-healthy",instance="b"}', values: 610000+0x20}
    alert_rule_test:
      - {alertname: CnosdbCertificateExpires, eval_time: 9m}
      - alertname: CnosdbCertificateExpires
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, instance: a, severity: warning}
            exp_annotations:
              summary: "The certificate of a expires within a week. Renew its files."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_backup_failed{job="cnosdb",instance="a",tenant="t",schedule="s"}', values: 1+0x20}
      - {series: 'cnosdb_backup_failed{job="cnosdb-healthy",instance="b",tenant="t",schedule="s"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbBackupFailed, eval_time: 4m}
      - alertname: CnosdbBackupFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: cnosdb, tenant: t, schedule: s, severity: warning}
            exp_annotations:
              summary: "The last run of s failed. SHOW SCHEDULES has the error."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_backup_age_seconds{job="cnosdb",instance="a",tenant="t",schedule="s"}', values: 7300+0x20}
      - {series: 'cnosdb_backup_age_seconds{job="cnosdb-healthy",instance="b",tenant="t",schedule="s"}', values: 7100+0x20}
      - {series: 'cnosdb_backup_interval_seconds{job="cnosdb",instance="a",tenant="t",schedule="s"}', values: 3600+0x20}
      - {series: 'cnosdb_backup_interval_seconds{job="cnosdb-healthy",instance="b",tenant="t",schedule="s"}', values: 3600+0x20}
    alert_rule_test:
      - {alertname: CnosdbBackupOld, eval_time: 4m}
      - alertname: CnosdbBackupOld
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: cnosdb, tenant: t, schedule: s, severity: critical}
            exp_annotations:
              summary: "s has made no backup for two intervals."
  - interval: 1m
    input_series:
      - {series: 'cnosdb_problems{job="cnosdb",instance="a",state="held"}', values: 1+0x20}
      - {series: 'cnosdb_problems{job="cnosdb-healthy",instance="b",state="held"}', values: 0+0x20}
    alert_rule_test:
      - {alertname: CnosdbProblems, eval_time: 9m}
      - alertname: CnosdbProblems
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: cnosdb, state: held, severity: warning}
            exp_annotations:
              summary: "cluster_schema.problems has rows in the state held."
