{{/* The node's settings that follow from the chart's values. Each becomes an environment variable. */}}
{{- define "octelium.settings" -}}
{{- $name := include "octelium.name" . }}
{{- $service := .Values.service }}
{{- $ipv6 := false }}
{{- range concat (list .Values .Values.gatewayAPI) ((.Values.ingress).classes | default dict | values) | compact }}
{{- with .service }}
{{- $ipv6 = or $ipv6 (has "IPv6" .ipFamilies) (has .ipFamilyPolicy (list "PreferDualStack" "RequireDualStack")) }}
{{- end }}
{{- end }}
{{- $any := ternary "[::]" "0.0.0.0" $ipv6 }}
domain: {{ .Values.domain | quote }}
{{- with .Values.edition }}
edition: {{ . | quote }}
{{- end }}
dataDir: /var/lib/octelium/data
listen: "https://{{ $any }}:8443{{ if $service.proxyProtocol }}?proxyProtocol=true{{ end }}
  {{- if $service.httpPort }},http://{{ $any }}:8080?redirect=true{{ if $service.proxyProtocol }}&proxyProtocol=true{{ end }}{{ end }}"
metricsListen: "{{ $any }}:9464"
clusterListen: "{{ $any }}:7443"
clusterAddress: "$(POD_NAME).{{ $name }}-nodes.{{ .Release.Namespace }}.svc:7443"
drainTimeout: {{ .Values.shutdown.drainSeconds | default 30 }}s
modelDrainTimeout: {{ include "octelium.modelDrainSeconds" .Values.shutdown }}s
kubernetesStopTimeout: {{ .Values.shutdown.quorumSeconds }}s
{{- with .Values.viewAgeMax }}
viewAgeMax: {{ quote . }}
{{- end }}
kubernetesRelease: {{ $name | quote }}
kubernetesPod: $(POD_NAME)
kubernetesContainers: {{ .Values.containers.enabled | quote }}
kubernetesContainerEgress: {{ join "," .Values.containers.egress | quote }}
kubernetesResources: {{ .Values.gitops.enabled | quote }}
kubernetesClass: {{ .Values.gitops.class | quote }}
kubernetesPrivateSecrets: {{ include "octelium.privateSecrets" . | quote }}
kubernetesGatewayAPI: {{ (.Values.gatewayAPI).enabled | default false }}
kubernetesIngress: {{ (.Values.ingress).enabled | default false }}
kubernetesRouteServiceType: {{ include "octelium.servesRoutes" . | empty | ternary "" ((.Values.routes).serviceType | default "") | quote }}
{{- with (.Values.upstreams).namespaces }}
kubernetesUpstreamNamespaces: {{ join "," . | quote }}
{{- end }}
{{- with (.Values.tunnel).hostPort }}
{{- /* The pod listens at the same port, so the address needs none, and an IPv6 address needs no brackets. */}}
tunnelListen: "{{ $any }}:{{ . }}"
tunnelAddress: $(HOST_IP)
{{- else }}
{{- /* No client reaches a pod's own address. Without UDP, one that needs it is told so. */}}
{{- if not (hasKey (.Values.settings | default dict) "tunnelListen") }}
tunnelListen: "off"
{{- end }}
{{- end }}
{{- if .Values.join.existingSecret }}
kubernetesJoinSecret: /var/run/secrets/octelium/secret
{{- end }}
{{- if include "octelium.tlsSecret" . }}
tlsCertificate: /etc/octelium/tls/tls.crt
tlsKey: /etc/octelium/tls/tls.key
{{- end }}
{{- end }}

{{/* How long model calls drain, given the values of `shutdown`. No request drains for longer. */}}
{{- define "octelium.modelDrainSeconds" -}}
{{ max (.drainSeconds | default 30) (coalesce .modelDrainSeconds .drainSeconds 900) }}
{{- end }}

{{/* Every Secret that the gateway's pods use, and those that the values add. No resource may read them. */}}
{{- define "octelium.privateSecrets" -}}
{{- $names := list (include "octelium.tlsSecret" .) .Values.join.existingSecret -}}
{{- range (.Values.settings).kubernetesPrivateSecrets -}}
{{- $names = append $names . -}}
{{- end -}}
{{- range .Values.imagePullSecrets -}}
{{- $names = append $names .name -}}
{{- end -}}
{{- $named := include "octelium.secretsIn" (list .Values.extraEnv .Values.extraEnvFrom .Values.extraVolumes .Values.extraInitContainers) -}}
{{ concat $names (splitList "," $named) | compact | uniq | sortAlpha | join "," }}
{{- end }}

{{/* The Secrets that a part of a pod's spec names at any depth, each followed by a comma. */}}
{{- define "octelium.secretsIn" -}}
{{- if or (kindIs "map" .) (kindIs "slice" .) -}}
{{- range $key, $value := . -}}
{{- if eq (toString $key) "secretName" -}}
{{ $value }},
{{- else if and (kindIs "map" $value) (has $key (list "secret" "secretRef" "secretKeyRef" "nodePublishSecretRef")) -}}
{{ get $value "name" }},
{{- end -}}
{{- include "octelium.secretsIn" $value -}}
{{- end -}}
{{- end -}}
{{- end }}
