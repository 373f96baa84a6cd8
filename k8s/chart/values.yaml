# Required. A Service `api` answers at api.<domain>. It can't be changed after the first start.
domain: ""

# The edition of a new cluster. Choose 2, which the manual describes; 1 keeps the laxer rules and keys of 0.5.0.
# An existing cluster keeps its own. Default: 1.
edition: null

image:
  # Required. k8s/image makes the image.
  repository: ""
  # Default: the chart's appVersion. Quote it: YAML reads 1.10 as a number.
  tag: ""
  # sha256:…; it wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
# [{name: …}]
imagePullSecrets: []

# Leave this unset to scale with `kubectl scale` or `autoscaling`. A new release then starts with one pod.
# To unset it later, see "Hand over the number of pods" in the manual: Kubernetes would go back to one pod.
replicas: null
# The name of the StatefulSet and the prefix of all other names. Default: the release's name.
fullnameOverride: ""

# How long keys, log-ins and budgets keep working while most pods are down. It is also how long a pod that is cut off
# may accept a key that you have revoked. Default: 15s. Choose 1h if staying up matters more than quick revocation.
# Anonymous Services and routes keep working either way.
viewAgeMax: ""

# Node settings as in its configuration file, for example {log: debug, trustedHops: [10.0.0.0/8]}.
settings: {}

persistence:
  # An upgrade with a larger size enlarges the volumes, if their StorageClass allows it.
  size: 10Gi
  # The size in the claim template, which can't be changed. `helm upgrade` looks it up. With `helm template`
  # (Argo CD), set it to the old size when you first raise `size`.
  initialSize: ""
  # null: the default class; "": no class. Neither this nor the annotations can be changed later.
  storageClass: null
  annotations: {}
  # Retain or Delete the volumes when the release is uninstalled.
  whenDeleted: Retain

# Without a certificate here or `settings: {acmeEmail: …, acmeAgree: true}`, callers get one from the gateway's own CA.
tls:
  # A Secret of type kubernetes.io/tls for <domain> and *.<domain>.
  existingSecret: ""
  certManager:
    enabled: false
    # {kind: ClusterIssuer, name: …}; the issuer must be able to issue wildcards.
    issuerRef: {}
    extraDnsNames: []

join:
  # New pods prove who they are by TokenReview. Where that isn't allowed, name a Secret with 16 or more random bytes.
  existingSecret: ""
  key: secret

# Managed containers: `upstream.container` and `extProc.container`.
containers:
  enabled: true
  # Private networks (CIDRs) that they may reach, beside public addresses and DNS.
  egress: []
  # For containers that don't set these fields: resourceRequest, resourceLimit, nodeSelector, tolerations,
  # serviceAccountName and imagePullSecrets. For example {resourceRequest: {memory: {megabytes: 64}}}.
  # A change replaces the pods that it affects.
  defaults: {}
  # ServiceAccounts that a Service may name. Whoever may write a Service gets their rights.
  serviceAccounts: []

upstreams:
  # Namespaces whose Kubernetes Services can be upstreams (`upstream.kubernetesService`). They must exist. The gateway may
  # list and watch their Services and EndpointSlices.
  namespaces: []

# Serve Gateways, HTTPRoutes and GRPCRoutes. Install the CRDs of Gateway API first: the GatewayClass is made only if they exist.
gatewayAPI:
  enabled: false
  # Of the GatewayClasses.
  annotations: {}
  # The template for each Gateway's Service, like `service` of an IngressClass but without `name`. With a template, a Gateway
  # may add only the labels and annotations in `allowedKeys`, and choose its address only with `allowAddresses`.
  service: {}
# Serve Ingresses.
ingress:
  enabled: false
  # IngressClasses by name, each with its own Service <name>-ingress-<class>. The class routes.className needn't be listed,
  # and has the Service <name>-ingress.
  classes: {}
  #   internal:
  #     enabled: true
  #     # Whether it is the cluster's default class.
  #     default: false
  #     # Keys of ingress-nginx's ConfigMap.
  #     config: {proxy-body-size: 8m}
  #     annotations: {}
  #     # Another class, whose Service it shares.
  #     addressOf: ""
  #     # name, type, labels, annotations, loadBalancerIP, clusterIP, externalIPs, loadBalancerClass, loadBalancerSourceRanges,
  #     # allocateLoadBalancerNodePorts, externalTrafficPolicy (default: Local), ipFamilies, ipFamilyPolicy,
  #     # ports ([{name: https, port: 443, targetPort: http}]), nodePorts ({"443": 30443}) and preservesClientAddress.
  #     service: {}
# For both. Either lets the gateway read the Services and Secrets of all namespaces.
routes:
  # The GatewayClass and the IngressClass. Default: octelium, or octelium-<gitops.class>.
  className: ""
  # Names of Policies. They add the classes <className>-login, all of whose routes demand log-in under these Policies.
  loginPolicies: []
  # Of the Services of Gateways and IngressClasses, unless their template has a type: LoadBalancer, NodePort or ClusterIP.
  serviceType: LoadBalancer

# Resources as Kubernetes objects in the release's namespace, and in those of teams.
gitops:
  enabled: true
  # Only objects whose label octelium.com/class has this value count; if it is empty, only those without the label.
  class: ""
  # RBAC subjects that get the Role <name>-admin, which may write these objects.
  administrators: []
  # Namespaces that a team has in `spec.team.kubernetesNamespaces`: [{namespace: …, writers: [RBAC subjects]}]. They must
  # exist. The gateway may read their objects and Secrets. `writers` may write the kinds of a team there, and so can send
  # any Secret of that namespace to the team's upstreams.
  teams: []
crds:
  # Install and upgrade the CRDs that gitops needs, and RouteFilter for gatewayAPI and ingress.
  install: true

# The Service for callers.
service:
  type: ClusterIP
  port: 443
  nodePort: null
  # A port that redirects to HTTPS and answers the challenges of ACME, usually 80.
  httpPort: null
  httpNodePort: null
  # Expect the PROXY protocol from the load balancers in settings.proxyProtocolFrom.
  proxyProtocol: false
  labels: {}
  annotations: {}
  # These go into the Service's spec if they are set: allocateLoadBalancerNodePorts, clusterIP, clusterIPs, externalIPs,
  # externalTrafficPolicy, healthCheckNodePort, internalTrafficPolicy, ipFamilies, ipFamilyPolicy, loadBalancerClass,
  # loadBalancerIP, loadBalancerSourceRanges, sessionAffinity, sessionAffinityConfig, trafficDistribution.
  # Pods listen on IPv6 only if ipFamilies or ipFamilyPolicy asks for it.

tunnel:
  # A UDP port for WireGuard on each pod's machine, for example 53820. The official `octelium connect` needs it; ours
  # falls back to TLS. Clients must reach the machines' own addresses. A machine then holds one pod at most, and the
  # namespace needs the pod security level `privileged`.
  hostPort: null

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may call the gateway. Default: everyone.
  callersFrom: []
  # Peers that may read metrics. Default: all pods if serviceMonitor is enabled, else none.
  metricsFrom: []
  extraIngress: []
  # Default: unrestricted. Rules here must allow DNS, the API server and all upstreams.
  egress: []

# The steps of a pod's stop. terminationGracePeriodSeconds allows for all of them.
shutdown:
  # The pod serves on while load balancers learn that it stops, and for up to 60 s more while callers still arrive.
  preStopSeconds: 5
  # It waits at most so long until the other voters are a healthy majority.
  quorumSeconds: 60
  # Requests under way may take so long.
  # drainSeconds: 30
  # Model calls, tool calls and transfers may take longer. If you set only drainSeconds, it limits them too.
  # modelDrainSeconds: 900

probes:
  # A week: no probe may end a start that still replays its log.
  startup: {periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 604800}
  liveness: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
  readiness: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2}

resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1Gi}

podDisruptionBudget:
  enabled: true
autoscaling:
  enabled: false
  minReplicas: 3
  maxReplicas: 9
  # The CPU that a pod should use on average. Keep it below resources.limits.cpu.
  targetCPU: 700m
  behavior:
    scaleDown:
      policies: [{type: Pods, value: 1, periodSeconds: 120}]
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
# The alerts of files/alerts.yaml, for the Prometheus Operator.
prometheusRule:
  enabled: false
  # PromQL matchers for this release's series, such as job="gateway". Default: those that serviceMonitor scrapes.
  selector: ""
  # The address of the built manual, such as https://docs.example.com/octelium. With it, each alert's runbook_url links to its remedy.
  # Without it, the annotation `runbook` names the page.
  manualUrl: ""
  labels: {}

rbac:
  create: true
# For `workloadIdentity`, annotate it as your cloud says, and list the upstreams in settings.workloadIdentityHosts.
# On GKE, also set settings.googleMetadataHost to metadata.google.internal.
serviceAccount:
  annotations: {}

# For every object but CRDs and claims. An object's own labels and annotations win.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
# For example, to copy the program that unwraps the sealing key into a volume.
extraInitContainers: []

nodeSelector: {}
# Default: pods prefer different machines.
affinity: {}
tolerations: []
priorityClassName: ""
# Each pod takes the zone of its machine, and votes are spread over the zones. With DoNotSchedule, a pod waits rather than
# crowd a zone, but machines without the label get none.
# A constraint without a labelSelector selects this release's pods.
topologySpreadConstraints:
- {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # With Always, every mount would open the node's keys to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
