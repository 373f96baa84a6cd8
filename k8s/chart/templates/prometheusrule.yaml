{{- if (.Values.prometheusRule).enabled -}}
{{- $job := printf "%s-nodes" (include "octelium.name" .) -}}
{{- $selector := .Values.prometheusRule.selector | default (printf "namespace=%q, job=%q" .Release.Namespace $job) -}}
{{- $manual := .Values.prometheusRule.manualUrl | default "" | trimSuffix "/" -}}
{{- $spec := .Files.Get "files/alerts.yaml" | fromYaml -}}
{{- range $spec.groups -}}
{{- range .rules -}}
{{- $_ := set . "expr" (replace `job=~".*"` $selector .expr) -}}
{{- /* Sums lose the labels by which Alertmanager routes, and tells releases apart. */ -}}
{{- $_ := merge .labels (dict "namespace" $.Release.Namespace "release" $.Release.Name) -}}
{{- /* Without the manual's address there is no runbook_url, since a relative link would lead into whatever shows the alert. */ -}}
{{- if $manual -}}
{{- $_ := set .annotations "runbook_url" (printf "%s/%s" $manual .annotations.runbook) -}}
{{- $_ := unset .annotations "runbook" -}}
{{- end -}}
{{- end -}}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "octelium.metadata" (dict "root" . "labels" .Values.prometheusRule.labels) | nindent 2 }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
