# Generated from k8s/chart by `k8s/check --update-manifests`.
# Set the image and OCTELIUM_NODE_DOMAIN. The CRDs are in k8s/chart/files/crds.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: octelium
      app.kubernetes.io/instance: "gateway"
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 8443, protocol: TCP}]
  - ports: [{port: 7443, protocol: TCP}, {port: 7443, protocol: UDP}]
    from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: octelium
          app.kubernetes.io/instance: "gateway"
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: octelium
      app.kubernetes.io/instance: "gateway"
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "octelium:octelium:gateway"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
rules:
# Checking the token of a pod that joins.
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
# Noticing outdated CRDs.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames:
  - budgets.octelium.com
  - clusterconfigs.octelium.com
  - configs.octelium.com
  - credentials.octelium.com
  - groups.octelium.com
  - identityproviders.octelium.com
  - namespaces.octelium.com
  - notifiers.octelium.com
  - policies.octelium.com
  - secrets.octelium.com
  - services.octelium.com
  - users.octelium.com
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "octelium:octelium:gateway"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "octelium:octelium:gateway"}
subjects:
- {kind: ServiceAccount, name: "gateway", namespace: "octelium"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
rules:
# Founding, joining and leaving. RBAC can't limit `create` to a name.
- {apiGroups: [apps], resources: [statefulsets], resourceNames: ["gateway"], verbs: [get, list, watch]}
- {apiGroups: [""], resources: [configmaps], verbs: [create]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [gateway-cluster], verbs: [get, list, watch, patch]}
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
# Each pod's zone.
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
# Enlarging volumes.
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, watch, patch]}
# Secrets that resources name.
- {apiGroups: [""], resources: [secrets], verbs: [get, watch]}
# Managed containers.
- {apiGroups: [apps], resources: [deployments], verbs: [list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [services], verbs: [list, watch, create, patch, delete]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch, create, patch, delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [create, patch]}
- {apiGroups: [""], resources: [secrets], verbs: [create, patch, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get]}
- {apiGroups: [""], resources: [limitranges], verbs: [list, watch]}
# Custom resources.
- {apiGroups: [""], resources: [events], verbs: [create]}
- apiGroups: [octelium.com]
  resources: [budgets, clusterconfigs, configs, credentials, groups, identityproviders, namespaces, notifiers, policies, secrets, services, users]
  verbs: [list, watch]
- apiGroups: [octelium.com]
  resources:
  - budgets/status
  - clusterconfigs/status
  - configs/status
  - credentials/status
  - groups/status
  - identityproviders/status
  - namespaces/status
  - notifiers/status
  - policies/status
  - secrets/status
  - services/status
  - users/status
  verbs: [patch]
---
# Whoever may change a Service can reach any Secret of the gateway, so this is not aggregated into `edit`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "gateway-admin"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
rules:
- apiGroups: [octelium.com]
  resources: [budgets, clusterconfigs, configs, credentials, groups, identityproviders, namespaces, notifiers, policies, secrets, services, users]
  verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "gateway"}
subjects:
- {kind: ServiceAccount, name: "gateway", namespace: "octelium"}
---
apiVersion: v1
kind: Service
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: octelium
    app.kubernetes.io/instance: "gateway"
  ports:
  - name: https
    port: 443
    targetPort: https
    protocol: TCP
---
apiVersion: v1
kind: Service
metadata:
  name: "gateway-nodes"
  namespace: "octelium"
  labels:
    app.kubernetes.io/component: nodes
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
spec:
  clusterIP: None
  # Nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: octelium
    app.kubernetes.io/instance: "gateway"
  ports:
  - {name: nodes, port: 7443, targetPort: nodes, protocol: TCP}
  - {name: metrics, port: 9464, targetPort: metrics, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "gateway"
  namespace: "octelium"
  labels:
    app.kubernetes.io/instance: gateway
    app.kubernetes.io/name: octelium
  annotations:
    octelium.com/containers: '{"defaults":{},"serviceAccounts":[]}'
    octelium.com/volume-size: 10Gi
spec:
  serviceName: gateway-nodes
  # After a full stop, the pods need each other for a majority, so they start together.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    # With Delete, scaling to 0 would destroy the cluster.
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/instance: gateway
      app.kubernetes.io/name: octelium
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: gateway
        app.kubernetes.io/name: octelium
      annotations:
        octelium.com/settings: '{}'
    spec:
      serviceAccountName: "gateway"
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1035
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: gateway
                  app.kubernetes.io/name: octelium
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: gateway
            app.kubernetes.io/name: octelium
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
      - name: node
        image: "registry.example.com/octelium:0.7.0"
        imagePullPolicy: IfNotPresent
        args: [start]
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {apiVersion: v1, fieldPath: metadata.name}
        - name: OCTELIUM_NODE_CONFIG
          value: /etc/octelium/settings/node.yaml
        - name: OCTELIUM_NODE_CLUSTER_ADDRESS
          value: "$(POD_NAME).gateway-nodes.octelium.svc:7443"
        - name: OCTELIUM_NODE_CLUSTER_LISTEN
          value: "0.0.0.0:7443"
        - name: OCTELIUM_NODE_DATA_DIR
          value: "/var/lib/octelium/data"
        - name: OCTELIUM_NODE_DOMAIN
          value: "example.com"
        - name: OCTELIUM_NODE_DRAIN_TIMEOUT
          value: "30s"
        - name: OCTELIUM_NODE_EDITION
          value: "2"
        - name: OCTELIUM_NODE_KUBERNETES_CONTAINERS
          value: "true"
        - name: OCTELIUM_NODE_KUBERNETES_POD
          value: "$(POD_NAME)"
        - name: OCTELIUM_NODE_KUBERNETES_RELEASE
          value: "gateway"
        - name: OCTELIUM_NODE_KUBERNETES_RESOURCES
          value: "true"
        - name: OCTELIUM_NODE_KUBERNETES_STOP_TIMEOUT
          value: "60s"
        - name: OCTELIUM_NODE_LISTEN
          value: "https://0.0.0.0:8443"
        - name: OCTELIUM_NODE_METRICS_LISTEN
          value: "0.0.0.0:9464"
        - name: OCTELIUM_NODE_MODEL_DRAIN_TIMEOUT
          value: "900s"
        - name: OCTELIUM_NODE_TUNNEL_LISTEN
          value: "off"
        ports:
        - {name: https, containerPort: 8443, protocol: TCP}
        - {name: nodes, containerPort: 7443, protocol: TCP}
        - {name: metrics, containerPort: 9464, protocol: TCP}
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          failureThreshold: 6
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          failureThreshold: 2
          periodSeconds: 2
          timeoutSeconds: 5
        startupProbe:
          httpGet: {path: /startupz, port: metrics}
          failureThreshold: 604800
          periodSeconds: 1
          timeoutSeconds: 5
        lifecycle:
          preStop:
            sleep: {seconds: 5}
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: data, mountPath: /var/lib/octelium}
        - {name: settings, mountPath: /etc/octelium/settings, readOnly: true}
        - {name: join, mountPath: /var/run/secrets/octelium, readOnly: true}
      volumes:
      - name: settings
        downwardAPI:
          items:
          - path: node.yaml
            fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['octelium.com/settings']"}
      - name: join
        projected:
          sources:
          - serviceAccountToken: {audience: octelium-nodes, expirationSeconds: 600, path: token}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        app.kubernetes.io/name: octelium
        app.kubernetes.io/instance: "gateway"
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests:
          storage: 10Gi
