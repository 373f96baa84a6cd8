{{/* Refuses what values.schema.json can't, or can't explain. */}}
{{- define "octelium.validate" -}}
{{- $values := .Values -}}
{{- $_ := required "domain is required: --set domain=example.com" $values.domain -}}
{{- $_ = required "image.repository is required: make the image with k8s/image and push it to your registry" $values.image.repository -}}

{{- range $key, $own := include "octelium.selector" . | fromYaml -}}
{{- range list $values.commonLabels $values.podLabels $values.service.labels $values.serviceMonitor.labels | compact -}}
{{- if and (hasKey . $key) (ne (get . $key | toString) $own) -}}
{{- fail (printf "the label %s selects the gateway's pods and must stay %q: remove it from the values" $key $own) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- $reserved := concat (include "octelium.settings" . | fromYaml | keys | sortAlpha) (list "config" "drainDelay" "join" "newCluster") -}}
{{- range $setting := $reserved -}}
{{- if and (hasKey ($values.settings | default dict) $setting) (ne $setting "kubernetesPrivateSecrets") -}}
{{- fail (printf "settings.%s is managed by the chart: remove it, and see values.yaml for the value to use" $setting) -}}
{{- end -}}
{{- range $values.extraEnv -}}
{{- if has .name (list "POD_NAME" (snakecase $setting | upper | print "OCTELIUM_NODE_")) -}}
{{- fail (printf "extraEnv: %s is managed by the chart: remove it" .name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if and $values.autoscaling.enabled (not (kindIs "invalid" $values.replicas)) -}}
{{- fail "replicas and autoscaling.enabled would undo each other: set only one. Before you unset replicas of a running release, read \"Hand over the number of pods\" in the manual" -}}
{{- end -}}
{{- if and $values.tls.certManager.enabled $values.tls.existingSecret -}}
{{- fail "tls.existingSecret and tls.certManager.enabled exclude each other: set only one" -}}
{{- end -}}
{{- if and $values.tls.certManager.enabled (not $values.tls.certManager.issuerRef.name) -}}
{{- fail "tls.certManager.enabled needs tls.certManager.issuerRef.name" -}}
{{- end -}}
{{- if and $values.service.proxyProtocol (not ($values.settings).proxyProtocolFrom) -}}
{{- fail "service.proxyProtocol needs settings.proxyProtocolFrom: the addresses of the load balancers" -}}
{{- end -}}
{{- if and $values.service.httpNodePort (not $values.service.httpPort) -}}
{{- fail "service.httpNodePort needs service.httpPort" -}}
{{- end -}}
{{- if and $values.service.httpPort (ne (int $values.service.port) 443) (not ($values.settings).publicUrl) -}}
{{- fail "service.httpPort redirects to the port of settings.publicUrl: set that, since service.port isn't 443" -}}
{{- end -}}
{{- with ($values.tunnel).hostPort -}}
{{- if eq (int .) 7443 -}}
{{- fail "tunnel.hostPort: the pods use UDP port 7443 for gossip: choose another, such as 53820" -}}
{{- end -}}
{{- range $values.extraEnv -}}
{{- if eq .name "HOST_IP" -}}
{{- fail "extraEnv: HOST_IP is managed by the chart if tunnel.hostPort is set: remove it" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if has (include "octelium.name" .) (append ($values.containers.serviceAccounts | default list) ($values.containers.defaults).serviceAccountName) -}}
{{- fail "containers: managed containers can't use the gateway's own ServiceAccount: create another one" -}}
{{- end -}}
{{- if and $values.gitops.administrators (not (and $values.gitops.enabled $values.rbac.create)) -}}
{{- fail "gitops.administrators needs gitops.enabled and rbac.create" -}}
{{- end -}}
{{- if and ($values.routes).loginPolicies (not (include "octelium.servesRoutes" .)) -}}
{{- fail "routes.loginPolicies needs gatewayAPI.enabled or ingress.enabled" -}}
{{- end -}}
{{- $taken := list .Release.Namespace -}}
{{- range $values.gitops.teams -}}
{{- if not (and $values.gitops.enabled $values.rbac.create) -}}
{{- fail "gitops.teams needs gitops.enabled and rbac.create" -}}
{{- end -}}
{{- if has .namespace $taken -}}
{{- fail (printf "gitops.teams: %s is given twice, or is the gateway's own namespace, whose objects have all rights" .namespace) -}}
{{- end -}}
{{- $taken = append $taken .namespace -}}
{{- end -}}
{{- end }}
