# Prometheus alert rules. In each `or` of quantiles, the second half is for histograms that came by OTLP.
groups:
  - name: octelium-services
    rules:
      - alert: OcteliumServiceFailing
        expr: >-
          sum by (octelium_service) (rate(octelium_service_errors_total{octelium_fault="server", error_type!="SERVICE_DISABLED"}[5m]))
          / sum by (octelium_service) (rate(octelium_service_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 5 % of requests fail. See `octeliumctl logs --failed --service {{ $labels.octelium_service }}`."
      - alert: OcteliumUpstreamSlow
        expr: >-
          (histogram_quantile(0.95, sum by (le, octelium_service, server_address) (rate(http_client_request_duration_seconds_bucket{octelium_service!=""}[5m])))
          or histogram_quantile(0.95, sum by (octelium_service, server_address) (rate(http_client_request_duration_seconds{octelium_service!=""}[5m])))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.server_address }} takes more than 2.5 s to answer requests for {{ $labels.octelium_service }}."
      - alert: OcteliumEndpointUnhealthy
        expr: max by (octelium_upstream) (max_over_time(octelium_upstream_unhealthy[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.octelium_upstream }} can't be reached, keeps failing, or fails its health check."
      - alert: OcteliumRateLimitTripped
        # The first refusal makes the series, so a first burst shows no increase.
        expr: >-
          sum by (octelium_service, octelium_plugin) (
          (octelium_plugin_runs_total{error_type="RATE_LIMITED"} unless octelium_plugin_runs_total{error_type="RATE_LIMITED"} offset 5m)
          or increase(octelium_plugin_runs_total{error_type="RATE_LIMITED"}[5m])) > 10
        labels: {severity: info}
        annotations:
          summary: "The limit {{ $labels.octelium_plugin }} of {{ $labels.octelium_service }} refuses requests."
      - alert: OcteliumBudgetWarning
        # One node counts each crossing, and the first makes the series. It fires for an hour.
        expr: >-
          sum by (octelium_service, octelium_plugin, octelium_percent) (
          (octelium_budget_warnings_total unless octelium_budget_warnings_total offset 1h)
          or increase(octelium_budget_warnings_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The budget {{ $labels.octelium_plugin }} has reached {{ $labels.octelium_percent }} %. `octeliumctl ratelimit get` shows whose it is."

  - name: octelium-cluster
    rules:
      - alert: OcteliumNodeNotReady
        expr: octelium_ready == 0
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is drained or hears no leader. Run `octelium-node status` there."
      - alert: OcteliumCallersRefused
        expr: increase(octelium_refusals_total{code=~"VIEW_TOO_OLD|RATE_LIMIT_UNAVAILABLE|OVERLOADED"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests with {{ $labels.code }}, through no fault of the callers."
      - alert: OcteliumConnectionsRefused
        expr: increase(octelium_connections_refused_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Connections are refused: a flood, or {{ $labels.setting }} is too strict."
      - alert: OcteliumMemberSilent
        expr: octelium_raft_member_silent_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is away. After voterGrace, another node takes its seat."
      - alert: OcteliumLeaderFlapping
        expr: increase(octelium_raft_leader_changes_total[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing: its disk or network is too slow, or a node restarts again and again."
      - alert: OcteliumCommitsSlow
        expr: >-
          (histogram_quantile(0.99, rate(octelium_raft_commit_seconds_bucket[5m]))
          or histogram_quantile(0.99, rate(octelium_raft_commit_seconds[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Changes take long, most often because a majority of the nodes has slow disks."
      - alert: OcteliumDiskFull
        expr: octelium_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so it refuses changes."
      - alert: OcteliumRestartsInsideNode
        expr: increase(octelium_task_restarts_total[10m]) > 0 or increase(octelium_actor_restarts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $labels.octelium_task }}{{ $labels.octelium_actor }}. Its log says why."
      - alert: OcteliumWorkersBusy
        expr: max by (instance) (rate(octelium_worker_busy_seconds_total[5m])) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A worker of {{ $labels.instance }} is nearly always busy. Add cores or nodes."
      - alert: OcteliumCertificateExpiring
        expr: octelium_certificate_end_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
      - alert: OcteliumAcmeCertificateExpiring
        # Relative to each certificate's life, which may be only days.
        expr: max(octelium_acme_certificates_expiring) > 0
        labels: {severity: critical}
        annotations:
          summary: "A certificate from ACME wasn't renewed, and expires soon. `octeliumctl get certificate` shows why."
      - alert: OcteliumAcmeOrderFailing
        expr: max(octelium_acme_orders_failing) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate can't be obtained or renewed. `octeliumctl get certificate` shows why."
      - alert: OcteliumRootCredentialExpiring
        expr: min(octelium_root_credential_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A Credential of the User root expires within 30 days, and its Sessions with it."
      - alert: OcteliumAccessLogLosing
        expr: increase(octelium_access_log_lost_records_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses access records: the log's disk or reader is full or too slow."
      - alert: OcteliumTelemetryDropped
        expr: sum by (octelium_receiver, octelium_signal) (increase(octelium_exporter_items_total{octelium_result!="sent"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Nodes drop {{ $labels.octelium_signal }} for {{ $labels.octelium_receiver }}. `octeliumctl top` shows why."
      - alert: OcteliumSeriesOverflow
        expr: >-
          increase(octelium_service_requests_total{otel_metric_overflow="true"}[10m]) > 0
          or increase(octelium_upstream_attempts_total{otel_metric_overflow="true"}[10m]) > 0
          or increase(octelium_user_requests_total{otel_metric_overflow="true"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Some requests at {{ $labels.instance }} are counted without labels. Raise spec.telemetry.metrics.maxSeries."
