# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: provider-key
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Config
metadata:
  name: shop-api
spec: {}
---
apiVersion: core/v1
kind: Policy
metadata:
  name: allow-all
spec:
  rules:
  - name: main
    condition:
      matchAny: true
    effect: ALLOW
---
apiVersion: core/v1
kind: Policy
metadata:
  name: deny-all
spec:
  rules:
  - name: main
    condition:
      matchAny: true
    effect: DENY
---
apiVersion: core/v1
kind: Policy
metadata:
  name: octelium-api-full-access
spec:
  rules:
  - name: main
    condition:
      match: 'ctx.namespace.metadata.name == "octelium-api" && ctx.service.spec.mode == "GRPC"'
    effect: ALLOW
    priority: -1
---
apiVersion: core/v1
kind: Policy
metadata:
  name: octelium-api-read-only
spec:
  rules:
  - name: main
    condition:
      match: '["Get", "List", "Wait"].exists(verb, ctx.request.grpc.method.startsWith(verb))'
    effect: ALLOW
    priority: -1
  - name: others
    condition:
      matchAny: true
    effect: DENY
  enforcementRules:
  - condition:
      not: 'ctx.namespace.metadata.name == "octelium-api" && ctx.service.spec.mode == "GRPC"'
    effect: IGNORE
  - condition:
      match: 'ctx.request.grpc.package == "octelium.api.main.auth.v1" || ctx.request.grpc.package == "octelium.api.main.user.v1"'
    effect: IGNORE
  - condition:
      match: 'ctx.request.grpc.package in ["grpc.reflection.v1", "grpc.reflection.v1alpha", "grpc.health.v1"]'
    effect: IGNORE
---
apiVersion: core/v1
kind: Policy
metadata:
  name: http-read-only
spec:
  rules:
  - name: main
    condition:
      match: 'ctx.request.http.method in ["GET", "HEAD", "OPTIONS"]'
    effect: ALLOW
    priority: -1
  - name: others
    condition:
      matchAny: true
    effect: DENY
  enforcementRules:
  - condition:
      not: 'ctx.service.spec.mode == "HTTP" || ctx.service.spec.mode == "WEB"'
    effect: IGNORE
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: edge
spec:
  defaults:
    rateLimit: '100/second'
    header:
      addResponseHeaders:
      - key: X-Edge
        value: 'yes'
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: payments
spec:
  team:
    owners:
      users:
      - lea
    sharedServices:
    - name: ai
      models:
      - cached
    - name: notes
      paths:
      - /reports
      methods:
      - GET
    ownersManageMembers: true
---
apiVersion: core/v1
kind: Group
metadata:
  name: staff
spec: {}
---
apiVersion: core/v1
kind: Group
metadata:
  name: free
spec: {}
---
apiVersion: core/v1
kind: Group
metadata:
  name: pro
spec: {}
---
apiVersion: core/v1
kind: Group
metadata:
  name: help-desk
spec:
  authorization:
    policies:
    - role/people
---
apiVersion: core/v1
kind: User
metadata:
  name: root
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: ann
spec:
  groups:
  - staff
  email: 'ann@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: lea
spec:
  email: 'lea@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: mia
spec:
  email: 'mia@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: noa
spec:
  email: 'noa@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: hal
spec:
  groups:
  - help-desk
  email: 'hal@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: fay
spec:
  email: 'fay@example.com'
  type: HUMAN
  authorization:
    policies:
    - role/money
---
apiVersion: core/v1
kind: User
metadata:
  name: acme
spec:
  groups:
  - free
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: globex
spec:
  groups:
  - pro
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: late
spec:
  groups:
  - staff
  - free
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: Budget
metadata:
  name: free
spec:
  for:
    group: free
  every: MONTH
  perUser: '5'
  services:
  - geo
  warnAt:
  - 80
  unit: REQUESTS
---
apiVersion: core/v1
kind: Budget
metadata:
  name: staff
spec:
  for:
    group: staff
  every: MONTH
  perUser: '100'
  warnAt:
  - 80
---
apiVersion: core/v1
kind: Budget
metadata:
  name: payments
spec:
  for:
    team: payments
  every: MONTH
  total: '500'
  warnAt:
  - 80
---
apiVersion: core/v1
kind: Budget
metadata:
  name: members.payments
spec:
  for:
    team: payments
  every: MONTH
  perUser: '50'
  warnAt:
  - 80
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  authorization:
    inlinePolicies:
    - name: no-big
      spec:
        rules:
        - condition:
            select:
              models:
              - big
          effect: DENY
  config:
    llm:
      models:
      - name: cached
        targets:
        - config: own
          model: cached
          price:
            input: '10'
            output: '20'
            cacheRead: '1'
            cacheWrite: '12.5'
      - name: big
        targets:
        - config: own
          model: big-1
          price:
            input: '10'
            output: '20'
            cacheRead: '1'
            cacheWrite: '12.5'
      - name: writer
        targets:
        - config: anthropic
          model: writer
          price:
            input: '10'
            output: '20'
            cacheRead: '1'
            cacheWrite: '12.5'
      providers:
      - type: GROQ
        name: own
        url: http://upstream.test
        fromSecret: provider-key
        estimatePrices: true
        passRoutes:
        - POST /v1/alpha/search
      - type: ANTHROPIC
        url: http://upstream.test
        fromSecret: provider-key
      disableAutoCaching: true
  allow:
    groups:
    - staff
---
apiVersion: core/v1
kind: Service
metadata:
  name: closed.default
spec:
  config:
    llm:
      providers:
      - type: GROQ
        name: own
        url: http://upstream.test
        fromSecret: provider-key
        notAfter:
        - private
        estimatePrices: true
  allow:
    groups:
    - staff
---
apiVersion: core/v1
kind: Service
metadata:
  name: geo.default
spec:
  upstream: http://upstream.test
  allow:
    groups:
    - staff
    - free
    - pro
  routes:
  - path: /v1
    price: '0.01'
    deprecation:
      since: '2026-12-01'
      sunset: '2027-07-01'
  rateLimit: '100/second'
  price: '0.002'
  metering:
    freeStatuses:
    - '404'
  groupRateLimits:
  - group: pro
    rate: '2/hour'
---
apiVersion: core/v1
kind: Service
metadata:
  name: notes.default
spec:
  upstream: http://upstream.test
  allow:
    groups:
    - staff
  require:
  - readOnly: true
    name: archive
    paths:
    - /archive
  - approval: {}
    name: deleting
    methods:
    - DELETE
  - mark: private
    name: salaries
    paths:
    - /salaries
---
apiVersion: core/v1
kind: Service
metadata:
  name: orders.default
spec:
  config:
    http:
      openapi:
        fromConfig: shop-api
        isPublic: true
  upstream: http://upstream.test
  allow:
    groups:
    - staff
  require:
  - approval: {}
    operations:
    - refundOrder
---
apiVersion: core/v1
kind: Service
metadata:
  name: tools.default
spec:
  config:
    mcp:
      servers:
      - service: orders
  allow:
    groups:
    - staff
  require:
  - mark: private
    tools:
    - orders_listOrders
---
apiVersion: core/v1
kind: Service
metadata:
  name: registry.default
spec:
  upstream: http://upstream.test
  require:
  - readOnly: true
    hosts:
    - registry.test
  egress:
  - registry.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: site.edge
spec:
  config:
    upstream:
      circuitBreaker:
        failures: 3
  allow:
    groups:
    - staff
  upstream:
  - http://upstream.test
  weights:
  - 3
  standby:
  - http://upstream.test:81
  timeout:
    seconds: 30
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-06-28T17:15:36.978419019Z'
  sessionType: CLIENT
  authorization:
    inlinePolicies:
    - name: allow-all
      spec:
        rules:
        - name: main
          condition:
            matchAny: true
          effect: ALLOW
---
apiVersion: core/v1
kind: Credential
metadata:
  name: ann
spec:
  type: API_KEY
  user: ann
  expiresAt: '2027-12-30T17:15:39Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: acme
spec:
  type: API_KEY
  user: acme
  expiresAt: '2027-12-30T17:15:39Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: globex
spec:
  type: API_KEY
  user: globex
  expiresAt: '2027-12-30T17:15:39Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: late
spec:
  type: API_KEY
  user: late
  expiresAt: '2027-12-30T17:15:40Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: marked
spec:
  type: API_KEY
  user: bot
  expiresAt: '2027-12-30T17:15:40Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: lea-login
spec:
  type: AUTH_TOKEN
  user: lea
  expiresAt: '2028-01-08T17:15:42.532594824Z'
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: mia-login
spec:
  type: AUTH_TOKEN
  user: mia
  expiresAt: '2028-01-08T17:15:42.653138347Z'
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: noa-login
spec:
  type: AUTH_TOKEN
  user: noa
  expiresAt: '2028-01-08T17:15:42.773568246Z'
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: hal-login
spec:
  type: AUTH_TOKEN
  user: hal
  expiresAt: '2028-01-08T17:15:42.906857628Z'
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: fay-login
spec:
  type: AUTH_TOKEN
  user: fay
  expiresAt: '2028-01-08T17:15:43.014534064Z'
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: mia
spec:
  type: API_KEY
  user: mia
  expiresAt: '2028-01-08T17:15:43Z'
  team: payments
---
apiVersion: core/v1
kind: Credential
metadata:
  name: exhausted
spec:
  type: API_KEY
  user: bot
  expiresAt: '2028-01-08T17:15:43Z'
  rateLimit: '2/day'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: limited
spec:
  type: API_KEY
  user: bot
  expiresAt: '2028-01-08T17:16:04Z'
  rateLimit: '2/day'
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec:
  telemetry:
    receivers:
    - name: models
      endpoint: http://upstream.test/models
      signals:
      - MODEL_TRACES
  edition: 2
