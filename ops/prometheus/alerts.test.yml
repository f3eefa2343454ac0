# Which alerts fire for which series: `promtool test rules alerts.test.yml`.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: the only node dies
    interval: 1m
    input_series:
      - {series: 'up{job="a", instance="n1"}', values: 1 1 0x10}
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1 1 stale}
      - {series: 'etcd_server_is_leader{job="a", instance="n1"}', values: 1 1 stale}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, job) (ALERTS{alertstate="firing"})', eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="PontoonNodeDown", job="a"}', value: 1}
          - {labels: '{alertname="PontoonClusterGone", job="a"}', value: 1}

  - name: no node was ever scraped
    interval: 1m
    input_series:
      - {series: 'up{job="a", instance="n1"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="PontoonClusterGone"}', value: 1}

  - name: the leaders of a second cluster and of etcd hide nothing
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'etcd_server_is_leader{job="a", instance="n1"}', values: 0x10}
      - {series: 'pontoon_slow_score{job="b", instance="n2"}', values: 1x10}
      - {series: 'etcd_server_is_leader{job="b", instance="n2"}', values: 1x10}
      - {series: 'etcd_server_is_leader{job="a", instance="etcd"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="PontoonNoPlacementDriver", job="a"}', value: 1}

  - name: the troubles of other programs, and the stores of another cluster, do not count
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x20}
      - {series: 'pd_cluster_status{job="a", instance="n1", type="store_up_count", store="1"}', values: 1x20}
      - {series: 'pd_regions_status{job="a", instance="n1", type="miss-peer-region-count"}', values: 1x20}
      - {series: 'pd_cluster_status{job="pd", instance="pd", type="store_up_count", store="2"}', values: 1x20}
      - {series: 'pd_cluster_status{job="pd", instance="pd", type="store_up_count", store="3"}', values: 1x20}
      - {series: 'pd_cluster_status{job="pd", instance="pd", type="store_down_count", store="4"}', values: 1x20}
      - {series: 'up{job="web", instance="web"}', values: 0x20}
      - {series: 'process_start_time_seconds{job="web", instance="web"}', values: 0+60x20}
      - {series: 'etcd_server_is_leader{job="etcd", instance="etcd"}', values: 0x20}
      - {series: 'tikv_critical_error_total{job="tikv", instance="tikv"}', values: 0+1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 18m, exp_samples: []}

  - name: a renewal fails
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_certificate_load_failed{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_certificate_expiry_timestamp_seconds{job="a", instance="n1", file="cert-path"}', values: 86400x10}
      - {series: 'pontoon_certificate_expiry_timestamp_seconds{job="a", instance="n1", file="ca-path"}', values: 8640000x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="PontoonCertificateExpires", job="a"}', value: 1}
          - {labels: '{alertname="PontoonCertificateNotLoaded", job="a"}', value: 1}

  - name: a plain node joins encrypted nodes
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_slow_score{job="b", instance="n3"}', values: 1x10}
      - {series: 'tikv_encryption_is_initialized{job="a", instance="n1"}', values: 0+0x10}
      - {series: 'tikv_encryption_is_initialized{job="a", instance="n2"}', values: 1x10}
      - {series: 'tikv_encryption_is_initialized{job="b", instance="n3"}', values: 0+0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="PontoonNodeNotEncrypted", job="a"}', value: 1}

  - name: etcd's keys fill their space
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_etcd_space_ratio{job="a", instance="n1"}', values: 0.85x10}
      - {series: 'pontoon_etcd_space_ratio{job="a", instance="n2"}', values: 0.85x10}
      - {series: 'pontoon_etcd_space_ratio{job="b", instance="n3"}', values: 0.75x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="PontoonEtcdSpaceIsShort", job="a"}', value: 1}

  - name: the bucket of the continuous backup is away
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_backup_lag_seconds{job="a", instance="n1", task="schedule"}', values: 120+60x10}
      - {series: 'pontoon_backup_lag_seconds{job="b", instance="n2", task="schedule"}', values: 5x10}
      - {series: 'pontoon_backup_failing{job="a", instance="n1"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="PontoonBackupFails", job="a"}', value: 1}
          - {labels: '{alertname="PontoonBackupLags", job="a"}', value: 1}

  - name: damage that is repaired between two scrapes, and damage that stays
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x20}
      - {series: 'pontoon_damaged_files{job="a", instance="n1"}', values: 0x20}
      - {series: 'pontoon_damage_repairs_total{job="a", instance="n1"}', values: 0 0 1x18}
      - {series: 'pontoon_damaged_files{job="b", instance="n2"}', values: 0 0 1x18}
      - {series: 'pontoon_damaged_replicas{job="b", instance="n2", state="damaged"}', values: 0 0 2x8 0x9}
      - {series: 'pontoon_damaged_replicas{job="b", instance="n2", state="lost"}', values: 0x10 2x9}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="PontoonDamageFound", job="a"}', value: 1}
          - {labels: '{alertname="PontoonDamageFound", job="b"}', value: 1}
          - {labels: '{alertname="PontoonDamageNotRepaired", job="b"}', value: 1}

  - name: a disk and a background job keep failing, and another job recovers
    interval: 1m
    input_series:
      - {series: 'pontoon_slow_score{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_disk_failing{job="a", instance="n1"}', values: 1x10}
      - {series: 'pontoon_failing_jobs{job="a", instance="n1", task="flush"}', values: 1x10}
      - {series: 'pontoon_failing_jobs{job="a", instance="n1", task="gc-round"}', values: 1 1 0x8}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="PontoonDiskFailing", job="a"}', value: 1}
          - {labels: '{alertname="PontoonJobFails", job="a"}', value: 1}
