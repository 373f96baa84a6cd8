# Prometheus alert rules. In each `or` of quantiles, the second half is for histograms that came by OTLP.
# Each selector matches any job. The chart replaces that matcher, so that a release alerts only on its own nodes.
# `runbook` is the place in the manual that has the remedy. To turn it into a link, as the chart does, put in the address of your manual:
#   sed 's|^\( *runbook\): "|\1_url: "https://docs.example.com/octelium/|' alerts.yaml
groups:
  - name: octelium-services
    rules:
      - alert: OcteliumServiceFailing
        expr: >-
          sum by (octelium_service) (rate(octelium_service_errors_total{job=~".*", octelium_fault="server", error_type!="SERVICE_DISABLED"}[5m]))
          / sum by (octelium_service) (rate(octelium_service_requests_total{job=~".*"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 5 % of requests fail. See `octeliumctl logs --failed --service {{ $labels.octelium_service }}`."
          runbook: "troubleshooting.html#a-request-fails"
      - alert: OcteliumUpstreamSlow
        expr: >-
          (histogram_quantile(0.95, sum by (le, octelium_service, server_address) (rate(http_client_request_duration_seconds_bucket{job=~".*", octelium_service!=""}[5m])))
          or histogram_quantile(0.95, sum by (octelium_service, server_address) (rate(http_client_request_duration_seconds{job=~".*", octelium_service!=""}[5m])))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.server_address }} takes more than 2.5 s to answer requests for {{ $labels.octelium_service }}."
          runbook: "troubleshooting.html#requests-are-slow"
      - alert: OcteliumEndpointUnhealthy
        expr: max by (octelium_upstream) (max_over_time(octelium_upstream_unhealthy{job=~".*"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.octelium_upstream }} can't be reached, keeps failing, or fails its health check."
          runbook: "errors.html#upstream_unreachable"
      - alert: OcteliumRateLimitTripped
        # The first refusal makes the series, so a first burst shows no increase.
        expr: >-
          sum by (octelium_service, octelium_plugin) (
          (octelium_plugin_runs_total{job=~".*", error_type="RATE_LIMITED"} unless octelium_plugin_runs_total{job=~".*", error_type="RATE_LIMITED"} offset 5m)
          or increase(octelium_plugin_runs_total{job=~".*", error_type="RATE_LIMITED"}[5m])) > 10
        labels: {severity: info}
        annotations:
          summary: "The limit {{ $labels.octelium_plugin }} of {{ $labels.octelium_service }} refuses requests."
          runbook: "errors.html#rate_limited"
      - alert: OcteliumBudgetWarning
        # One node counts each crossing, and the first makes the series. It fires for an hour.
        expr: >-
          sum by (octelium_service, octelium_plugin, octelium_percent) (
          (octelium_budget_warnings_total{job=~".*"} unless octelium_budget_warnings_total{job=~".*"} offset 1h)
          or increase(octelium_budget_warnings_total{job=~".*"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The budget {{ $labels.octelium_plugin }} has reached {{ $labels.octelium_percent }} %. `octeliumctl get ratelimits` shows whose it is."
          runbook: "budgets.html#change-an-amount"

  - name: octelium-cluster
    rules:
      - alert: OcteliumNodeNotReady
        expr: octelium_ready{job=~".*"} == 0 unless octelium_maintenance{job=~".*"} == 1
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears no leader, or its disk is full. Run `octelium-node status` there."
          runbook: "rescue.html#a-node-cant-find-a-majority"
      - alert: OcteliumQuorumLost
        expr: octelium_quorum_lost{job=~".*"} == 1 unless octelium_maintenance{job=~".*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority. Changes fail, and so will Sessions after viewAgeMax."
          runbook: "rescue.html#a-node-cant-find-a-majority"
      - alert: OcteliumCallersRefused
        expr: increase(octelium_refusals_total{job=~".*", code=~"VIEW_TOO_OLD|RATE_LIMIT_UNAVAILABLE|OVERLOADED"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests with {{ $labels.code }}, through no fault of the callers."
          runbook: "errors.html#{{$labels.code|toLower}}"
      - alert: OcteliumConnectionsRefused
        expr: increase(octelium_connections_refused_total{job=~".*"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Connections are refused: a flood, or {{ $labels.setting }} is too strict."
          runbook: "configuration.html#capacity"
      - alert: OcteliumMemberSilent
        expr: octelium_raft_member_silent_seconds{job=~".*"} > 60 unless octelium_raft_member_maintenance{job=~".*"} == 1
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is away. After voterGrace, another node takes its seat."
          runbook: "rescue.html#a-node-cant-find-a-majority"
      - alert: OcteliumSelfCheckFailed
        expr: max by (job, namespace, node) (octelium_self_check_failed{job=~".*"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} fails its self-check. `octeliumctl get nodes` says why."
          runbook: "cluster.html#read-a-nodes-health"
      - alert: OcteliumFileDamaged
        expr: increase(octelium_damaged_files_total{job=~".*"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found its log or snapshot damaged. Check its disk."
          runbook: "details/nodes.html#damaged-files"
      - alert: OcteliumLeaderFlapping
        # A rolling restart changes the leader too. A quick one is over too soon, and a slow one shows as maintenance.
        expr: >-
          increase(octelium_raft_leader_changes_total{job=~".*"}[10m]) > 3
          unless on (job, namespace) max_over_time(octelium_maintenance{job=~".*"}[10m]) > min_over_time(octelium_maintenance{job=~".*"}[10m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing: its disk or network is too slow, or a node restarts again and again."
          runbook: "cluster.html#read-a-nodes-health"
      - alert: OcteliumCommitsSlow
        expr: >-
          (histogram_quantile(0.99, rate(octelium_raft_commit_seconds_bucket{job=~".*"}[5m]))
          or histogram_quantile(0.99, rate(octelium_raft_commit_seconds{job=~".*"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Changes take long, most often because a majority of the nodes has slow disks."
          runbook: "cluster.html#read-a-nodes-health"
      - alert: OcteliumDiskFull
        expr: octelium_disk_full{job=~".*"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so it refuses changes."
          runbook: "overload.html#disk-space"
      - alert: OcteliumDiskStalled
        expr: octelium_disk_stall_seconds{job=~".*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, fails or is slow. Drain the node, and check the disk."
          runbook: "failure-modes.html"
      - alert: OcteliumMemoryShort
        expr: octelium_memory_pressure{job=~".*"} >= 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} shrinks its caches for lack of memory. Give it more, or add nodes."
          runbook: "overload.html#memory"
      - alert: OcteliumMemoryShedding
        expr: increase(octelium_memory_shed_requests_total{job=~".*"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses or ends large requests for lack of memory. Give it more, or add nodes."
          runbook: "overload.html#memory"
      - alert: OcteliumPoolNearlyFull
        # The reserve of a pool begins at seven eighths.
        expr: octelium_pool_used{job=~".*", octelium_when_full=~"refuse|drop"} / octelium_pool_limit{job=~".*"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A pool of {{ $labels.instance }} is more than 80 % full: {{ $labels.octelium_pool }} {{ $labels.octelium_service }}{{ $labels.octelium_notifier }}{{ $labels.octelium_receiver }}"
          runbook: "overload.html#pools"
      - alert: OcteliumPoolSaturated
        # Slots are meant to be busy. Their queue shows when they are too few.
        expr: octelium_pool_used{job=~".*", octelium_when_full="wait", octelium_pool!="slots"} / octelium_pool_limit{job=~".*"} >= 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Work keeps waiting for a pool of {{ $labels.instance }}: {{ $labels.octelium_pool }} {{ $labels.octelium_service }}{{ $labels.octelium_notifier }}{{ $labels.octelium_receiver }}"
          runbook: "overload.html#pools"
      - alert: OcteliumRestartsInsideNode
        expr: increase(octelium_task_restarts_total{job=~".*"}[10m]) > 0 or increase(octelium_actor_restarts_total{job=~".*"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $labels.octelium_task }}{{ $labels.octelium_actor }}. Its log says why."
          runbook: "troubleshooting.html#report-a-bug"
      - alert: OcteliumWorkersBusy
        expr: max by (instance) (rate(octelium_worker_busy_seconds_total{job=~".*"}[5m])) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A worker of {{ $labels.instance }} is nearly always busy. Add cores or nodes."
          runbook: "troubleshooting.html#requests-are-slow"
      - alert: OcteliumCertificateExpiring
        expr: octelium_certificate_end_timestamp_seconds{job=~".*"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          runbook: "certificates.html#bring-your-own"
      - alert: OcteliumAcmeCertificateExpiring
        # Relative to each certificate's life, which may be only days.
        expr: max(octelium_acme_certificates_expiring{job=~".*"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "A certificate from ACME wasn't renewed, and expires soon. `octeliumctl get certificates` shows why."
          runbook: "details/certificates.html#renewal"
      - alert: OcteliumAcmeOrderFailing
        expr: max(octelium_acme_orders_failing{job=~".*"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate can't be obtained or renewed. `octeliumctl get certificates` shows why."
          runbook: "details/certificates.html#challenges"
      - alert: OcteliumRouteClosed
        expr: max(octelium_kubernetes_routes_closed{job=~".*"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A Kubernetes route or Ingress answers 500. `octeliumctl get services` shows which, and why."
          runbook: "ingress-nginx.html#find-what-is-closed"
      - alert: OcteliumSealingKeyUnavailable
        expr: octelium_dependencies_failing{job=~".*", kind="sealing-key"} > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't open its sealing key. Don't stop it, and run `octeliumctl check`."
          runbook: "rotation.html#when-the-kms-is-down"
      - alert: OcteliumDependencyFailing
        expr: max by (kind) (octelium_dependencies_failing{job=~".*", kind!="sealing-key"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A dependency of kind {{ $labels.kind }} fails its probe. `octeliumctl check` shows the remedy."
          runbook: "dependencies.html"
      - alert: OcteliumBackupOverdue
        # A node that is cut off doesn't know of the newest backup.
        expr: min(octelium_backup_overdue{job=~".*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Two scheduled backups were missed. `octeliumctl get nodes` shows why."
          runbook: "backups.html#check-that-they-run"
      - alert: OcteliumRecordsNotArchived
        expr: octelium_archive_failing_seconds{job=~".*"} > 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't upload its records. `octeliumctl get nodes` shows why."
          runbook: "records.html#copy-them-to-a-bucket"
      - alert: OcteliumRootCredentialExpiring
        expr: min(octelium_root_credential_expiry_timestamp_seconds{job=~".*"}) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A Credential of the User root expires within 30 days, and its Sessions with it."
          runbook: "administration.html#renew-the-root-credential"
      - alert: OcteliumAccessLogLosing
        expr: increase(octelium_access_log_lost_records_total{job=~".*"}[10m]) > 0 or increase(octelium_records_lost_total{job=~".*"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses access records: a disk or the log's reader is full or too slow."
          runbook: "overload.html#disk-space"
      - alert: OcteliumTelemetryDropped
        expr: sum by (octelium_receiver, octelium_signal) (increase(octelium_exporter_items_total{job=~".*", octelium_result!="sent"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Nodes drop {{ $labels.octelium_signal }} for {{ $labels.octelium_receiver }}. `octeliumctl top` shows why."
          runbook: "details/telemetry.html#queues-and-retries"
      - alert: OcteliumSeriesOverflow
        expr: >-
          increase(octelium_service_requests_total{job=~".*", otel_metric_overflow="true"}[10m]) > 0
          or increase(octelium_upstream_attempts_total{job=~".*", otel_metric_overflow="true"}[10m]) > 0
          or increase(octelium_user_requests_total{job=~".*", otel_metric_overflow="true"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Some requests at {{ $labels.instance }} are counted without labels. Raise spec.telemetry.metrics.maxSeries."
          runbook: "metrics.html#series"
