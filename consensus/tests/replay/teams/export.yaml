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
  name: red
spec:
  team:
    owners:
      groups:
      - red-leads
    upstreams:
    - upstream.test
    sharedServices:
    - name: ai
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: blue
spec:
  team:
    owners:
      users:
      - max
    sharedServices:
    - name: ai
    - name: ai.red
---
apiVersion: core/v1
kind: Group
metadata:
  name: red-leads
spec: {}
---
apiVersion: core/v1
kind: Group
metadata:
  name: eng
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
  name: lea
spec:
  groups:
  - red-leads
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: max
spec:
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: ann
spec:
  groups:
  - eng
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: bot.red
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot.blue
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: Budget
metadata:
  name: red
spec:
  for:
    team: red
  every: MONTH
  total: '1000'
  perUser: '500'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: blue
spec:
  for:
    team: blue
  every: MONTH
  total: '1000'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: ann
spec:
  for:
    user: ann
  every: MONTH
  total: '1000'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: eng
spec:
  for:
    group: eng
  every: MONTH
  total: '1000'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: company
spec:
  every: MONTH
  total: '1000'
  perUser: '500'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: bot.red
spec:
  for:
    key: bot.red
  every: MONTH
  total: '100'
  autoDelete: true
---
apiVersion: core/v1
kind: Budget
metadata:
  name: spent.red
spec:
  for:
    key: spent.red
  every: MONTH
  total: '2'
  autoDelete: true
---
apiVersion: core/v1
kind: Budget
metadata:
  name: bot.blue
spec:
  for:
    key: bot.blue
  every: MONTH
  total: '100'
  autoDelete: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  mode: LLM
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - condition:
            matchAny: true
          effect: ALLOW
  config:
    upstream:
      url: http://upstream.test
    llm:
      models:
      - name: '*'
        targets:
        - config: default
          price:
            request: '1'
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.red
spec:
  mode: LLM
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - condition:
            matchAny: true
          effect: ALLOW
  config:
    upstream:
      url: http://upstream.test
    llm:
      models:
      - name: '*'
        targets:
        - config: default
          price:
            request: '10'
  isPublic: true
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-06-08T11:23:05.865448869Z'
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
  name: lea-login
spec:
  type: AUTH_TOKEN
  user: lea
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: max-login
spec:
  type: AUTH_TOKEN
  user: max
  sessionType: CLIENT
---
apiVersion: core/v1
kind: Credential
metadata:
  name: bot.red
spec:
  type: API_KEY
  user: bot.red
  expiresAt: '2027-03-10T11:23:07Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: spent.red
spec:
  type: API_KEY
  user: bot.red
  expiresAt: '2027-03-10T11:23:07Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: bot.blue
spec:
  type: API_KEY
  user: bot.blue
  expiresAt: '2027-03-10T11:23:08Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: ann
spec:
  type: API_KEY
  user: ann
  expiresAt: '2027-03-10T11:23:08Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: lea
spec:
  type: API_KEY
  user: lea
  expiresAt: '2027-03-10T11:23:08Z'
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec: {}
