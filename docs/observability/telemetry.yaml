# Sends access logs, metrics and traces to a collector on each node's own machine.
# `apply` replaces the whole spec of the ClusterConfig. If yours has other members, use `octeliumctl set clusterconfig`.
kind: ClusterConfig
metadata:
  name: default
spec:
  telemetry:
    receivers:
      - name: local
        endpoint: http://localhost:4318
    metrics:
      byUser: true
