{{- include "octelium.validate" . -}}
{{- $name := include "octelium.name" . -}}
{{- $selector := dict "matchLabels" (include "octelium.selector" . | fromYaml) -}}
{{- $tlsSecret := include "octelium.tlsSecret" . -}}
{{- $resumed := kindIs "invalid" .Values.replicas | ternary (include "octelium.resumedReplicas" .) "" -}}
{{- /* Only a KMS's program writes there. With an emptyDir, `kubectl drain` needs a flag. */ -}}
{{- $needsHome := or (.Values.settings).sealingKeyUnwrap .Values.extraInitContainers (contains "SEALING_KEY_UNWRAP" (toJson .Values.extraEnv)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- /* The leading node enlarges the claims to this size. */}}
  {{- $own := dict "octelium.com/volume-size" .Values.persistence.size }}
  {{- /* It also reads these values here, so that a change of them restarts no gateway. */}}
  {{- $_ := set $own "octelium.com/containers" (pick .Values.containers "defaults" "serviceAccounts" | toJson) }}
  {{- if $resumed }}
  {{- $_ = set $own "octelium.com/resumed" "true" }}
  {{- end }}
  {{- include "octelium.metadata" (dict "root" . "annotations" $own) | nindent 2 }}
spec:
  {{- if not (kindIs "invalid" .Values.replicas) }}
  replicas: {{ .Values.replicas }}
  {{- else if $resumed }}
  replicas: {{ $resumed }}
  {{- end }}
  serviceName: {{ $name }}-nodes
  # After a full stop, the pods need each other for a majority, so they start together.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ .Values.persistence.whenDeleted }}
    # With Delete, scaling to 0 would destroy the cluster.
    whenScaled: Retain
  selector:
    {{- toYaml $selector | nindent 4 }}
  template:
    metadata:
      {{- /* The configuration file is a part of the pod: a change rolls the pods, and a mistake never reaches old ones. */}}
      {{- $annotations := merge (dict "octelium.com/settings" (.Values.settings | default dict | toJson)) (.Values.podAnnotations | default dict) }}
      {{- include "octelium.labelsAndAnnotations" (dict "root" . "labels" .Values.podLabels "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ $name | quote }}
      enableServiceLinks: false
      {{- with .Values.shutdown }}
      terminationGracePeriodSeconds: {{ add .preStopSeconds 60 .quorumSeconds (include "octelium.modelDrainSeconds" .) 10 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "priorityClassName" "tolerations" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "octelium.strings" (list .) | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                {{- toYaml $selector | nindent 16 }}
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
      {{- range . }}
      {{- set (deepCopy .) "labelSelector" (.labelSelector | default $selector) | list | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers:
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: node
        image: {{ include "octelium.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [start]
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {apiVersion: v1, fieldPath: metadata.name}
        {{- if (.Values.tunnel).hostPort }}
        - name: HOST_IP
          valueFrom:
            fieldRef: {apiVersion: v1, fieldPath: status.hostIP}
        {{- end }}
        - name: OCTELIUM_NODE_CONFIG
          value: /etc/octelium/settings/node.yaml
        {{- range $setting, $value := include "octelium.settings" . | fromYaml }}
        {{- if $value }}
        - name: OCTELIUM_NODE_{{ snakecase $setting | upper }}
          value: {{ quote $value }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraEnvFrom }}
        envFrom:
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - {name: https, containerPort: 8443, protocol: TCP}
        {{- if .Values.service.httpPort }}
        - {name: http, containerPort: 8080, protocol: TCP}
        {{- end }}
        - {name: nodes, containerPort: 7443, protocol: TCP}
        - {name: metrics, containerPort: 9464, protocol: TCP}
        {{- with (.Values.tunnel).hostPort }}
        - {name: tunnel, containerPort: {{ . }}, hostPort: {{ . }}, protocol: UDP}
        {{- end }}
        {{- range $probe, $path := dict "startup" "/startupz" "liveness" "/livez" "readiness" "/readyz" }}
        {{ $probe }}Probe:
          httpGet: {path: {{ $path }}, port: metrics}
          {{- get $.Values.probes $probe | toYaml | nindent 10 }}
        {{- end }}
        lifecycle:
          preStop:
            sleep: {seconds: {{ .Values.shutdown.preStopSeconds }}}
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          {{- toYaml .Values.securityContext | nindent 10 }}
        volumeMounts:
        - {name: data, mountPath: /var/lib/octelium}
        {{- if $needsHome }}
        - {name: octelium-home, mountPath: /home/octelium}
        {{- end }}
        - {name: settings, mountPath: /etc/octelium/settings, readOnly: true}
        - {name: join, mountPath: /var/run/secrets/octelium, readOnly: true}
        {{- if $tlsSecret }}
        - {name: tls, mountPath: /etc/octelium/tls, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
      {{- if $needsHome }}
      - {name: octelium-home, emptyDir: {medium: Memory}}
      {{- end }}
      - name: settings
        downwardAPI:
          items:
          - path: node.yaml
            fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['octelium.com/settings']"}
      - name: join
        projected:
          sources:
          {{- if .Values.join.existingSecret }}
          - secret:
              name: {{ .Values.join.existingSecret | quote }}
              items: [{key: {{ .Values.join.key | quote }}, path: secret}]
          {{- else }}
          - serviceAccountToken: {audience: octelium-nodes, expirationSeconds: 600, path: token}
          {{- end }}
      {{- if $tlsSecret }}
      - name: tls
        secret: {secretName: {{ $tlsSecret | quote }}}
      {{- end }}
      {{- with .Values.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        {{- include "octelium.selector" . | nindent 8 }}
      {{- with .Values.persistence.annotations }}
      annotations:
        {{- include "octelium.strings" (list .) | nindent 8 }}
      {{- end }}
    spec:
      accessModes: [ReadWriteOnce]
      {{- if kindIs "string" .Values.persistence.storageClass }}
      storageClassName: {{ .Values.persistence.storageClass | quote }}
      {{- end }}
      resources:
        requests:
          storage: {{ include "octelium.initialSize" . }}
