# Values that turn on everything that can be on at once. Each Secret's name begins with `secret-`.
image: {tag: 20261225, pullPolicy: Always, digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000"}
imagePullSecrets: [{name: secret-pull}]
settings: {publicUrl: "https://example.com:8443", cacheBytesMax: 268435456, proxyProtocolFrom: [10.0.0.0/24], kubernetesPrivateSecrets: [secret-added]}
persistence: {size: 20Gi, initialSize: 5Gi, storageClass: "", annotations: {backup: true}, whenDeleted: Delete}
tls:
  certManager: {enabled: true, issuerRef: {kind: ClusterIssuer, name: public}, extraDnsNames: ["*.prod.example.com"]}
join: {existingSecret: secret-join, key: token}
containers:
  egress: [10.1.0.0/16, "fd00::/8"]
  defaults: {resourceRequest: {memory: {megabytes: 64}}, nodeSelector: {pool: apps}, imagePullSecrets: [{name: registry}]}
  serviceAccounts: [apps]
upstreams: {namespaces: [default]}
gatewayAPI: {enabled: true, annotations: {owner: edge}, service: {labels: {zone: 1}, allowedKeys: [example.com/*], allowAddresses: true}}
ingress:
  enabled: true
  classes:
    octelium-blue: {default: true, config: {hsts-max-age: 31536000}, service: {annotations: {private: true}, nodePorts: {"443": 30443}}}
routes: {serviceType: NodePort}
gitops:
  class: blue
  administrators: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: alice}]
  teams: [{namespace: kube-public, writers: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}]}]
service:
  type: LoadBalancer
  port: 8443
  nodePort: 30043
  httpPort: 80
  httpNodePort: 30080
  proxyProtocol: true
  labels: {team: edge}
  annotations: {owner: edge}
  allocateLoadBalancerNodePorts: false
  clusterIP: 10.96.0.50
  clusterIPs: [10.96.0.50]
  externalIPs: [192.0.2.2]
  externalTrafficPolicy: Local
  healthCheckNodePort: 30044
  internalTrafficPolicy: Local
  ipFamilies: [IPv4]
  ipFamilyPolicy: PreferDualStack
  loadBalancerClass: example.com/balancer
  loadBalancerIP: 192.0.2.1
  loadBalancerSourceRanges: [192.0.2.0/24]
  sessionAffinity: ClientIP
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 60}}
  trafficDistribution: PreferClose
tunnel: {hostPort: 53820}
networkPolicy:
  callersFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]
  metricsFrom: [{namespaceSelector: {matchLabels: {name: monitoring}}}]
  extraIngress: [{ports: [{port: 15008}]}]
  egress: [{ports: [{port: 443}]}]
shutdown: {preStopSeconds: 20, quorumSeconds: 100, drainSeconds: 300}
autoscaling: {enabled: true}
prometheusRule: {enabled: true, manualUrl: "https://docs.example.com/octelium", labels: {team: monitoring}}
serviceMonitor: {enabled: true, labels: {team: monitoring}}
serviceAccount: {annotations: {owner: security}}
commonLabels: {team: platform, cost-center: 12345678, app.kubernetes.io/name: octelium}
commonAnnotations: {owner: platform}
podLabels: {team: pods}
podAnnotations: {owner: pods, scrape: true}
extraEnv:
- {name: TZ, value: UTC}
- {name: KEY, valueFrom: {secretKeyRef: {name: secret-env, key: key}}}
extraEnvFrom: [{secretRef: {name: secret-env-from}}, {configMapRef: {name: public}}]
extraVolumes:
- {name: one, secret: {secretName: secret-volume}}
- {name: two, projected: {sources: [{secret: {name: secret-projected}}]}}
- {name: three, csi: {driver: example.com, nodePublishSecretRef: {name: secret-csi}}}
extraVolumeMounts: [{name: one, mountPath: /etc/one}]
extraInitContainers:
- name: kms
  image: example.com/kms:1
  securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
nodeSelector: {edge: true}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: edge, operator: Exists}]}]
tolerations: [{key: edge, operator: Exists}]
priorityClassName: system-cluster-critical
topologySpreadConstraints: [{topologyKey: rack, maxSkew: 2, whenUnsatisfiable: DoNotSchedule}]
