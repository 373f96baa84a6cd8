{{- /*
All releases share the CRDs, but Helm never upgrades what lies in crds/, and lets only one release own an object.
So what is rendered depends on the CRD that is installed:

  none, or this release's       an ordinary object, kept on uninstall
  from a newer chart            nothing: an older schema would drop fields of other releases' objects
  another release's, outdated   a hook, which Helm 4 applies whoever owns it; Helm never deletes a CRD as a hook
  any other                     nothing

`helm template` sees no installed CRD. Argo CD, which does delete hooks, therefore always gets ordinary objects.
*/ -}}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $isNeeded := eq (base $path) "routefilters.yaml" | ternary (include "octelium.servesRoutes" $) $.Values.gitops.enabled }}
{{- if and $isNeeded $.Values.crds.install }}
{{- $text := $.Files.Get $path }}
{{- $crd := fromYaml $text }}
{{- $annotations := dict
  "helm.sh/resource-policy" "keep"
  "argocd.argoproj.io/sync-options" "Delete=false,Prune=false"
  "octelium.com/version" $.Chart.AppVersion
  "octelium.com/checksum" (sha256sum $text) }}

{{- $installed := lookup $crd.apiVersion $crd.kind "" $crd.metadata.name }}
{{- $found := dig "metadata" "annotations" dict $installed }}
{{- $owner := pick $found "meta.helm.sh/release-name" "meta.helm.sh/release-namespace" }}
{{- $self := dict "meta.helm.sh/release-name" $.Release.Name "meta.helm.sh/release-namespace" $.Release.Namespace }}
{{- $isOurs := or (not $installed) (deepEqual $owner $self) }}
{{- $isNewer := lt ((semver $.Chart.AppVersion).Compare (dig "octelium.com/version" "0.0.0" $found | semver)) 0 }}
{{- $differs := ne (get $found "octelium.com/checksum") (sha256sum $text) }}
{{- $isHook := and (not $isOurs) $owner $differs (not (hasPrefix "v3" $.Capabilities.HelmVersion.Version)) }}

{{- if $isHook }}
{{- /* The owner's marks are repeated, as server-side apply would remove them. */}}
{{- $_ := merge $annotations $owner (dict "helm.sh/hook" "pre-install,pre-upgrade") }}
{{- $_ := set $crd.metadata "labels" $installed.metadata.labels }}
{{- end }}
{{- if and (or $isOurs $isHook) (not $isNewer) }}
{{- $_ := set $crd.metadata "annotations" $annotations }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
