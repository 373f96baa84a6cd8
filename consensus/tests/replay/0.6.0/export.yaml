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
kind: Policy
metadata:
  name: reading
spec:
  require:
  - readOnly: true
---
apiVersion: core/v1
kind: Policy
metadata:
  name: approved-writes
spec:
  require:
  - approval: {}
    writes: true
---
apiVersion: core/v1
kind: Policy
metadata:
  name: no-cancelling
spec:
  rules:
  - condition:
      match: 'ctx.request.a2a.method == "CancelTask"'
    effect: DENY
---
apiVersion: core/v1
kind: Group
metadata:
  name: staff
spec: {}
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
  name: bot-0
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-1
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-2
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-3
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-4
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-5
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-6
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-7
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-8
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-9
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-10
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-11
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-12
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-13
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-14
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-15
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-16
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-17
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-18
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-19
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-20
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-21
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-22
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-23
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-24
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-25
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-26
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-27
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-28
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-29
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-30
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-31
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-32
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-33
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-34
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-35
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-36
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-37
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-38
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-39
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-40
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-41
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-42
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-43
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-44
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-45
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-46
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-47
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-48
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-49
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-50
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-51
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-52
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-53
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-54
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-55
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-56
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-57
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-58
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-59
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-60
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-61
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-62
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-63
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-64
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-65
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-66
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-67
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-68
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-69
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-70
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-71
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-72
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-73
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-74
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-75
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-76
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-77
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-78
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-79
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-80
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-81
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-82
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-83
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-84
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-85
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-86
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-87
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-88
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-89
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-90
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-91
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-92
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-93
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-94
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-95
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-96
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-97
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-98
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-99
spec:
  groups:
  - staff
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: granted
  annotations:
    octelium-delete-with-key: 'true'
spec:
  type: WORKLOAD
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
---
apiVersion: core/v1
kind: Budget
metadata:
  name: spent
spec:
  for:
    key: spent
  every: MONTH
  total: '1'
  autoDelete: true
---
apiVersion: core/v1
kind: Notifier
metadata:
  name: probes
spec:
  webhook:
    url: http://upstream.test/alerts
  events:
  - DEPENDENCY_FAILING
---
apiVersion: core/v1
kind: Notifier
metadata:
  name: capacity
spec:
  webhook:
    url: http://upstream.test/alerts
  events:
  - CAPACITY_LOW
---
apiVersion: core/v1
kind: Service
metadata:
  name: from-caller.default
spec:
  mode: LLM
  config:
    llm:
      providers:
      - type: ANTHROPIC
        url: http://upstream.test
        fromCaller: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: in-dialect.default
spec:
  mode: LLM
  config:
    upstream:
      url: http://upstream.test
    llm:
      dialect: LITELLM
---
apiVersion: core/v1
kind: Service
metadata:
  name: edited.default
spec:
  upstream: http://upstream.test
  replace:
  - from: inner
    to: outer
  expires:
    hours: 1
  compress: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: listed.default
spec:
  allow:
    loggedIn: true
  upstream:
  - http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: registry.default
spec:
  upstream: http://upstream.test
  egress:
  - registry.example.org
---
apiVersion: core/v1
kind: Service
metadata:
  name: speaking.default
spec:
  mode: LLM
  config:
    upstream:
      url: http://upstream.test
    llm:
      passThrough:
      - REALTIME
---
apiVersion: core/v1
kind: Service
metadata:
  name: travel.default
spec:
  config:
    http:
      a2a: {}
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  mode: LLM
  config:
    upstream:
      url: http://upstream.test
    llm:
      models:
      - name: ok
        targets:
        - config: default
          model: ok
          price:
            input: '0'
            output: '0'
            request: '1'
      - name: other
        targets:
        - config: default
          model: other
          price:
            input: '0'
            output: '0'
            request: '1'
  isPublic: true
  allow:
    groups:
    - staff
---
apiVersion: core/v1
kind: Service
metadata:
  name: notes.default
spec:
  config:
    http:
      visibility:
        enableRequestBodyMap: true
  upstream: http://upstream.test
  allow:
    groups:
    - staff
---
apiVersion: core/v1
kind: Service
metadata:
  name: wiki.default
spec:
  upstream: http://upstream.test
  allow:
    groups:
    - staff
  require:
  - readOnly: true
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-07-02T01:40:42.007362932Z'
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
  name: wide
spec:
  type: API_KEY
  user: bot-0
  expiresAt: '2027-04-03T01:40:46Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: narrow
spec:
  type: API_KEY
  user: bot-1
  expiresAt: '2027-04-03T01:40:46Z'
  scope:
    services:
    - ai.default
    models:
    - ok
---
apiVersion: core/v1
kind: Credential
metadata:
  name: granted
spec:
  type: API_KEY
  user: granted
  expiresAt: '2027-04-03T01:40:47Z'
  scope:
    services:
    - ai.default
    models:
    - ok
  grants:
  - ai.default
---
apiVersion: core/v1
kind: Credential
metadata:
  name: spent
spec:
  type: API_KEY
  user: bot-2
  expiresAt: '2027-04-03T01:40:47Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: imported
spec:
  type: API_KEY
  user: bot-3
  expiresAt: '2027-04-03T01:40:48Z'
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec:
  edition: 2
