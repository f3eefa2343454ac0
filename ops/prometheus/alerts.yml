# Alerts for Prometheus: what is wrong, and what to do. Load the file with `rule_files`; docs/watching.md has the rest.
#
# A job holds one cluster. TiKV, PD, etcd and other programs have series of the same names, so each rule keeps only the
# targets that also have pontoon_slow_score, as every node of Pontoon does.
groups:
  - name: pontoon
    rules:
      - alert: PontoonNodeDown
        # The series of a dead target vanish, except for `up`.
        expr: up == 0 and on (job, instance) max_over_time(pontoon_slow_score[15d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: Start the node again; if the node runs, Prometheus' page of targets says why the scrape fails.

      - alert: PontoonClusterGone
        # Service discovery removes dead targets, and their `up` with them.
        expr: >-
          (group by (job) (max_over_time(pontoon_slow_score[1d])) unless group by (job) (pontoon_slow_score))
          or absent_over_time(pontoon_slow_score[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ or $labels.job "any job" }} reports metrics
          description: Start the nodes, or mend the scrape configuration; the other alerts are blind meanwhile.

      - alert: PontoonStoreSilent
        expr: >-
          max by (job, store) (pd_cluster_status{type=~"store_disconnected_count|store_down_count"}
          and on (job, instance) pontoon_slow_score) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Store {{ $labels.store }} is silent
          description: Start its node again; if its disk is lost, `pontoon ctl remove-store {{ $labels.store }} --destroyed` lets the others make new replicas at once.

      - alert: PontoonNoPlacementDriver
        expr: >-
          sum by (job) (etcd_server_is_leader and on (job, instance) pontoon_slow_score) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.job }} gives out timestamps
          description: Start nodes until more than half of those run that `curl HOST:2379/pd/api/v1/members` names.

      - alert: PontoonCopiesMissing
        # With one or two stores there cannot be three replicas.
        expr: >-
          max by (job, type) (pd_regions_status{type=~"miss-peer-region-count|down-peer-region-count"}
          and on (job, instance) pontoon_slow_score) > 0
          and on (job) count by (job) (max by (job, store) (pd_cluster_status{type="store_up_count"}) == 1) > 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} regions lack a replica ({{ $labels.type }})"
          description: Ask `pontoon ctl why region ID` what stands in the way; most often no store has room or fits a placement rule.

      - alert: PontoonLowSpace
        expr: >-
          tikv_store_size_bytes{type="available"} / ignoring(type) tikv_store_size_bytes{type="capacity"} < 0.2
          and on (job, instance) pontoon_slow_score
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: Add a store or a larger disk; below 20 % the store gets no new replicas, and a full one refuses writes.

      - alert: PontoonWritesStopped
        expr: pontoon_engine_write_stopped > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not take writes: its engine has fallen behind"
          description: Write less until the bytes to compact fall, and look whether the disk is slow or other programs use it.

      - alert: PontoonEngineFailed
        expr: >-
          increase(tikv_critical_error_total[10m]) > 0
          and on (job, instance) max_over_time(pontoon_slow_score[10m])
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the engine could not write its files"
          description: Read the node's log for the cause, which is a full or a broken disk, and replace the store if the disk is broken.

      - alert: PontoonDamageFound
        # A repair may be over between two scrapes.
        expr: pontoon_damaged_files > 0 or increase(pontoon_damage_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a damaged file"
          description: "`pontoon ctl damage` lists what is not repaired yet. Check the disk; the node's log names the file (docs/damage.md)."

      - alert: PontoonDamageNotRepaired
        expr: sum by (job, instance) (pontoon_damaged_replicas) > 0 or sum by (job, instance) (pontoon_damaged_files) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The damage on {{ $labels.instance }} has not been repaired for 15 minutes"
          description: "`pontoon ctl health` says what the repair waits for, and `pontoon ctl damage` lists the keys that cannot be read."

      - alert: PontoonDiskFailing
        expr: pontoon_disk_failing > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} keeps failing, and its store is drained"
          description: Add a node if the other stores cannot take its replicas, remove the store, and replace the disk (docs/damage.md).

      - alert: PontoonJobFails
        expr: pontoon_failing_jobs > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The background job {{ $labels.task }} keeps failing on {{ $labels.instance }}"
          description: "`pontoon ctl health` has its last error, and the node's log all errors."

      - alert: PontoonDiskSlow
        expr: pontoon_slow_score >= 80
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow ({{ $value }} of 100)"
          description: Its leaders move away by themselves; look for a failing disk or another program that uses it.

      - alert: PontoonRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum by (le, job, instance)
          (rate(tikv_grpc_msg_duration_seconds_bucket{type!~"coprocessor|kv_pessimistic_lock|unsafe_destroy_range"}[5m]))) > 1
          and on (job, instance) pontoon_slow_score
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One request in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: Open the node's address in a browser, which shows the slowest requests and where their time went.

      - alert: PontoonRequestsFail
        expr: >-
          sum by (job, instance) (rate(tikv_grpc_msg_fail_total[5m]))
          / sum by (job, instance) (rate(tikv_grpc_msg_duration_seconds_count[5m])) > 0.05
          and on (job, instance) pontoon_slow_score
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail"
          description: Read the errors in the clients' logs, and the node's log of the same minutes.

      - alert: PontoonUnreachable
        expr: >-
          rate(tikv_server_report_failure_msg_total[5m]) > 0.1
          and on (job, instance) pontoon_slow_score
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps losing its way to another store"
          description: Check the network between the nodes, and that each advertises an address at which the others reach it.

      - alert: PontoonMemoryHigh
        expr: >-
          process_resident_memory_bytes > 1.05 * tikv_server_memory_quota_bytes and tikv_server_memory_quota_bytes > 0
          and on (job, instance) pontoon_slow_score
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more memory than its limit, and refuses requests"
          description: Raise memory-limit if the machine has room, or add a node.

      - alert: PontoonCompactionBehind
        expr: >-
          tikv_engine_pending_compaction_bytes > 64 * 1024 * 1024 * 1024
          and on (job, instance) pontoon_slow_score
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B to compact"
          description: Spread the writes over more stores or a longer time; reads slow down, and writes are slowed down later.

      - alert: PontoonOldVersionsStay
        expr: >-
          increase(tikv_gcworker_gc_tasks_vec[1d]) == 0
          and on (job, instance) increase(pontoon_txn_commands_total[1d]) > 0
          and on (job, instance) time() - process_start_time_seconds > 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has collected no old versions for a day"
          description: The page in a browser says what holds the safe point back; end that transaction, backup or service.

      - alert: PontoonRestarts
        expr: >-
          changes(process_start_time_seconds[30m]) > 2
          and on (job, instance) max_over_time(pontoon_slow_score[30m])
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in half an hour"
          description: Read the last lines of its log before each start.

      - alert: PontoonEtcdSpaceIsShort
        expr: max by (job) (pontoon_etcd_space_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "etcd's keys use {{ $value | humanizePercentage }} of their space; at 100% puts are refused"
          description: The nodes' log names the bound. Delete keys, compact, or raise etcd.quota or memory-limit (docs/etcd.md).

      - alert: PontoonCertificateExpires
        expr: pontoon_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Replace the files as docs/security.md describes; no restart is needed.

      - alert: PontoonCertificateNotLoaded
        expr: pontoon_certificate_load_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new certificates, and keeps the old ones"
          description: The node's log names the file and the cause, as `pontoon config check` does; a restart would fail.

      - alert: PontoonNodeNotEncrypted
        expr: >-
          (tikv_encryption_is_initialized == 0 and on (job, instance) pontoon_slow_score)
          and on (job) tikv_encryption_is_initialized == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} writes plain files, while other nodes of its cluster encrypt"
          description: Give the node [security.encryption], restart it, and run `pontoon ctl encryption rewrite` (docs/encryption.md).

      - alert: PontoonBackupLags
        expr: max by (job) (pontoon_backup_lag_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The log of changes ends {{ $value | humanizeDuration }} ago; after a day it gets a gap"
          description: "`pontoon ctl backup schedule` names the cause."

      - alert: PontoonBackupFails
        expr: max by (job) (pontoon_backup_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The scheduled full backup fails
          description: "`pontoon ctl backup schedule` names the cause."
