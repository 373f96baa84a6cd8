{{/*
The StatefulSet's name. A release's name may be too long for the pods' revision label, or hold what a Service's name
can't. It is mended then, and a hash keeps it apart from similar ones.
*/}}
{{- define "octelium.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,51}$" $name -}}
{{ $name }}
{{- else -}}
{{ regexReplaceAll "^[0-9]" $name "octelium-${0}" | replace "." "-" | trunc 43 }}-{{ sha256sum $name | trunc 8 }}
{{- end -}}
{{- end }}

{{- define "octelium.selector" -}}
app.kubernetes.io/name: octelium
app.kubernetes.io/instance: {{ include "octelium.name" . | quote }}
{{- end }}

{{/* A scalar as text. Helm reads the numbers of a file as floats, which would print as 2.0261225e+07. */}}
{{- define "octelium.text" -}}
{{ kindIs "float64" . | ternary (int64 .) . }}
{{- end }}

{{/* Merges a list of maps into one map of strings. Later maps win. */}}
{{- define "octelium.strings" -}}
{{- $merged := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- $_ := set $merged $key (include "octelium.text" $value) -}}
{{- end -}}
{{- end -}}
{{ toYaml $merged }}
{{- end }}

{{/* Takes `root` and, optionally, an object's own `labels` and `annotations`. */}}
{{- define "octelium.labelsAndAnnotations" -}}
labels:
  {{- include "octelium.strings" (list .root.Values.commonLabels .labels (include "octelium.selector" .root | fromYaml)) | nindent 2 }}
{{- if or .root.Values.commonAnnotations .annotations }}
annotations:
  {{- include "octelium.strings" (list .root.Values.commonAnnotations .annotations) | nindent 2 }}
{{- end }}
{{- end }}

{{/* The metadata of an object in the release's namespace. Takes the same and, optionally, a `suffix` for the name. */}}
{{- define "octelium.metadata" -}}
name: "{{ include "octelium.name" .root }}{{ .suffix | default "" }}"
namespace: {{ .root.Release.Namespace | quote }}
{{ include "octelium.labelsAndAnnotations" . }}
{{- end }}

{{- define "octelium.image" -}}
{{- with .Values.image -}}
{{ .repository }}:{{ include "octelium.text" (get . "tag") | default $.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end }}
{{- end -}}
{{- end }}

{{- define "octelium.tlsSecret" -}}
{{- if .Values.tls.certManager.enabled -}}
{{ include "octelium.name" . }}-tls
{{- else -}}
{{ .Values.tls.existingSecret | default "" }}
{{- end -}}
{{- end }}

{{/* Not empty if the gateway serves Gateway API or Ingress. */}}
{{- define "octelium.servesRoutes" -}}
{{ if or (.Values.gatewayAPI).enabled (.Values.ingress).enabled }}true{{ end }}
{{- end }}

{{- define "octelium.className" -}}
{{ (.Values.routes).className | default (list "octelium" .Values.gitops.class | compact | join "-") }}
{{- end }}

{{/* The size in the claim template. Kubernetes refuses to change it, so an installed StatefulSet keeps its own. */}}
{{- define "octelium.initialSize" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "octelium.name" .) -}}
{{ (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- else -}}
{{ .Values.persistence.initialSize | default .Values.persistence.size }}
{{- end -}}
{{- end }}

{{/*
The number of pods of a release that was installed over a cluster's volumes; otherwise nothing. One pod would wait for a
majority for ever. Upgrades then repeat the present number, because a field that Helm stops setting falls back to one.
*/}}
{{- define "octelium.resumedReplicas" -}}
{{- $name := include "octelium.name" . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if dig "metadata" "annotations" "octelium.com/resumed" "" $installed -}}
{{ $installed.spec.replicas }}
{{- else if not $installed -}}
{{- $count := 0 -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
{{- $hasData := and (dig "annotations" "octelium.com/cluster" "" .metadata) (not .metadata.deletionTimestamp) -}}
{{- if and $hasData (regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name) -}}
{{- $count = max $count (regexFind "[0-9]+$" .metadata.name | atoi | add1) -}}
{{- end -}}
{{- end -}}
{{- if gt (int $count) 1 }}{{ $count }}{{ end -}}
{{- end -}}
{{- end }}
