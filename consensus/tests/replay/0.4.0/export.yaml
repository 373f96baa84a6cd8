# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: provider-key
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: signing
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Config
metadata:
  name: orders
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Config
metadata:
  name: tools-pins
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
kind: IdentityProvider
metadata:
  name: mesh
spec:
  clientCertificate:
    trustedCAs:
    - |
      -----BEGIN CERTIFICATE-----
      MIIBcjCCARmgAwIBAgIUWENZlxrU1q1BhXm8RBJrEwJa+SwwCgYIKoZIzj0EAwIw
      DzENMAsGA1UEAwwEbWVzaDAeFw0yNjExMzAxMjAwMDNaFw0yNzExMzAxMjAwMDNa
      MA8xDTALBgNVBAMMBG1lc2gwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAATeXKB2
      EXTHwx/S8Ykp4USvxp7TWUYjPWw1UxkBjxROOzHYsLHXy/ZWzb0yU2rs4aAncHF9
      VHExlWW6WbL8dFflo1MwUTAdBgNVHQ4EFgQUjDCWDgZq6VT/vHnreeb6kLYMM7Mw
      HwYDVR0jBBgwFoAUjDCWDgZq6VT/vHnreeb6kLYMM7MwDwYDVR0TAQH/BAUwAwEB
      /zAKBggqhkjOPQQDAgNHADBEAiAgsa1AyPnuhxkdvQsGS7xh1eG4EO1fqMkxGxl1
      EUMzOgIgFALAPKlu3U/Jp4+UGBX42GpsS3vk/TjEvkaX3v4E9kk=
      -----END CERTIFICATE-----
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: payments
spec:
  team:
    owners:
      users:
      - fay
    upstreams:
    - upstream.test
    sharedServices:
    - name: ai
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
  name: ann
spec:
  groups:
  - eng
  type: WORKLOAD
  payer: eng
---
apiVersion: core/v1
kind: User
metadata:
  name: olga
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: late
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: fay
spec:
  groups:
  - eng
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: shop.payments
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: Budget
metadata:
  name: engineering
spec:
  for:
    group: eng
  every: MONTH
  zone: Europe/Berlin
  total: '20'
  perUser: '10'
  services:
  - ai
---
apiVersion: core/v1
kind: Budget
metadata:
  name: late
spec:
  for:
    user: late
  every: DAY
  total: '0.002'
  services:
  - ai
  warnAt:
  - 90
---
apiVersion: core/v1
kind: Budget
metadata:
  name: payments
spec:
  for:
    team: payments
  every: MONTH
  total: '0.001'
  warnAt:
  - 50
---
apiVersion: core/v1
kind: Notifier
metadata:
  name: alerts
spec:
  webhook:
    url: http://upstream.test/hook
    signingSecret:
      fromSecret: signing
  events:
  - BUDGET_WARNING
  - APPROVAL_PENDING
---
apiVersion: core/v1
kind: Service
metadata:
  name: classic.default
spec:
  mode: LLM
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://upstream.test
    llm:
      auth:
        bearer:
          fromSecret: provider-key
      plugins:
      - name: tokens
        condition:
          matchAny: true
        tokenRateLimit:
          key:
            eval: '''all'''
          limit: '100000'
          window:
            days: 30
          sharedAs: pool
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: former.default
spec:
  mode: LLM
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://upstream.test
    llm:
      auth:
        bearer:
          fromSecret: provider-key
      plugins:
      - name: tokens
        condition:
          matchAny: true
        tokenRateLimit:
          key:
            eval: '''all'''
          limit: '100000'
          window:
            days: 30
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: tools.default
spec:
  mode: MCP
  authorization:
    policies:
    - allow-all
  config:
    mcp:
      endpoint: /mcp
      servers:
      - service: orders
      pins:
        fromConfig: tools-pins
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  mode: LLM
  authorization:
    policies:
    - allow-all
  config:
    llm:
      plugins:
      - name: rules
        condition:
          matchAny: true
        prompt:
          system:
            mode: REPLACE
            content:
              value: Be brief.
      models:
      - name: new-model
        targets:
        - config: openai
          maxOutputTokens: 100
          maxConcurrent: 4
      - name: translated
        targets:
        - config: chat
          model: new-model
          price:
            input: '2'
            output: '8'
      passThrough:
      - BATCHES
      providers:
      - type: OPENAI
        name: openai
        url: http://upstream.test/v1
        fromSecret: provider-key
      - type: MISTRAL
        name: chat
        url: http://upstream.test/v1
        fromSecret: provider-key
      endUserHeader: X-End-User
      ownedIDsOnly: true
      queue:
        size: 100
        timeout:
          seconds: 30
      callers:
        maxConcurrent: 8
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: orders.default
spec:
  mode: HTTP
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - name: refunds
          condition:
            matchAny: true
          effect: ALLOW
          approval:
            group: eng
            expiresIn:
              days: 1
  config:
    upstream:
      url: http://upstream.test
      healthCheck:
        path: /health
    http:
      openapi:
        fromConfig: orders
  isPublic: true
  authentication:
    certificateProviders:
    - mesh
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-05-29T09:00:00.323961783Z'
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
  name: key-ann
spec:
  type: API_KEY
  user: ann
  expiresAt: '2027-02-28T10:00:01Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: key-olga
spec:
  type: API_KEY
  user: olga
  expiresAt: '2027-02-28T09:00:01Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: key-shop.payments
spec:
  type: API_KEY
  user: shop.payments
  expiresAt: '2027-02-28T12:00:05Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: key-late
spec:
  type: API_KEY
  user: late
  expiresAt: '2027-02-28T12:00:05Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: fay-login
spec:
  type: AUTH_TOKEN
  user: fay
  sessionType: CLIENT
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec: {}
