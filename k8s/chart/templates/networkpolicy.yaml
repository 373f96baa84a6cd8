{{- $policy := .Values.networkPolicy -}}
{{- if $policy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "octelium.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "octelium.selector" . | nindent 6 }}
  policyTypes: [Ingress{{ if $policy.egress }}, Egress{{ end }}]
  ingress:
  - ports: [{port: 8443, protocol: TCP}{{ if .Values.service.httpPort }}, {port: 8080, protocol: TCP}{{ end }}{{ with (.Values.tunnel).hostPort }}, {port: {{ . }}, protocol: UDP}{{ end }}
    {{- if include "octelium.servesRoutes" . }}, {port: 20000, endPort: 29999, protocol: TCP}{{ end }}]
    {{- with $policy.callersFrom }}
    from:
    {{- toYaml . | nindent 4 }}
    {{- end }}
  - ports: [{port: 7443, protocol: TCP}, {port: 7443, protocol: UDP}]
    from:
    - podSelector:
        matchLabels:
          {{- include "octelium.selector" . | nindent 10 }}
  {{- /* Probes need no rule: a pod's own machine may always reach it. */}}
  {{- if or $policy.metricsFrom .Values.serviceMonitor.enabled }}
  - ports: [{port: 9464, protocol: TCP}]
    from:
    {{- $policy.metricsFrom | default (list (dict "namespaceSelector" dict)) | toYaml | nindent 4 }}
  {{- end }}
  {{- with $policy.extraIngress }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- with $policy.egress }}
  egress:
  - to:
    - podSelector:
        matchLabels:
          {{- include "octelium.selector" $ | nindent 10 }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
