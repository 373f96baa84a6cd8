# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: app-key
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
kind: Policy
metadata:
  name: no-claude
spec:
  rules:
  - condition:
      match: 'ctx.request.llm.model == "claude" && ctx.request.llm.route in ["CHAT_COMPLETIONS", "MESSAGES", "RESPONSES"]'
    effect: DENY
---
apiVersion: core/v1
kind: IdentityProvider
metadata:
  name: company
spec:
  oidc:
    clientID: gateway
    clientSecret:
      fromSecret: app-key
    issuerURL: https://sso.test
  tls:
    trustedCAs:
    - |
      -----BEGIN CERTIFICATE-----
      MIIBSzCB/qADAgECAhQ6iF6YnPJjd24bG5LpU3I/4OHW6jAFBgMrZXAwEzERMA8G
      A1UEAwwIc3NvLnRlc3QwIBcNMjYwMTAxMDAwMDAwWhgPMjEyNTEyMDgwMDAwMDBa
      MBMxETAPBgNVBAMMCHNzby50ZXN0MCowBQYDK2VwAyEAx+gK8NNBISGNufxYPQ19
      24bHzrh7DvXqFQw+EwByUeijYjBgMB0GA1UdDgQWBBT31/tQ9EzawFLEA2IYhUEf
      sJj1PjAfBgNVHSMEGDAWgBT31/tQ9EzawFLEA2IYhUEfsJj1PjATBgNVHREEDDAK
      gghzc28udGVzdDAJBgNVHRMEAjAAMAUGAytlcANBADNB1fpTjwxatKqF3IXSG+Us
      jREu8jf5A+MGly8zLNlS+W+dIlbW+7OClXC2Iqq785V2zZ9XYKmLaghYg2/t4Qs=
      -----END CERTIFICATE-----
  recheckGracePeriod:
    seconds: 1
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-0
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-1
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-2
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-3
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-4
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-5
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-6
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-7
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-8
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-9
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-10
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-11
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-12
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-13
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-14
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-15
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-16
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-17
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-18
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-19
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-20
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-21
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-22
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-23
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-24
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-25
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-26
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-27
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-28
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-29
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-30
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-31
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-32
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-33
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-34
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-35
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-36
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-37
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-38
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-39
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-40
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-41
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-42
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-43
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-44
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-45
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-46
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-47
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-48
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-49
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-50
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-51
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-52
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-53
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-54
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-55
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-56
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-57
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-58
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-59
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-60
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-61
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-62
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-63
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-64
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-65
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-66
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-67
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-68
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-69
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-70
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-71
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-72
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-73
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-74
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-75
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-76
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-77
spec: {}
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: space-78
spec: {}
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
  name: bob
spec:
  groups:
  - staff
  email: 'bob@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: fay
spec:
  groups:
  - staff
  email: 'fay@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-0
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-1
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-2
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-3
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-4
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-5
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-6
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-7
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-8
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-9
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-10
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-11
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-12
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-13
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-14
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-15
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-16
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-17
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-18
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-19
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-20
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-21
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-22
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-23
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-24
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-25
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-26
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-27
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-28
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-29
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-30
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-31
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-32
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-33
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-34
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-35
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-36
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-37
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-38
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-39
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-40
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-41
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-42
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-43
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-44
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-45
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-46
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-47
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-48
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-49
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-50
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-51
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-52
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-53
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-54
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-55
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-56
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-57
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-58
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-59
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-60
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-61
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-62
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-63
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-64
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-65
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-66
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-67
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-68
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-69
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-70
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-71
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-72
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-73
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-74
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-75
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-76
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-77
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-78
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: bot-79
spec:
  type: WORKLOAD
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
---
apiVersion: core/v1
kind: Service
metadata:
  name: mail.default
spec:
  upstream: http://upstream.test
  allow:
    groups:
    - staff
  require:
  - when: 'ctx.request.http.path == "/inbox"'
    mark: private
  - marked:
    - private
    approval: {}
    writes: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  authorization:
    policies:
    - no-claude
  config:
    llm:
      models:
      - name: dollar
        targets:
        - config: openai
          model: dollar-1
          price:
            request: '1'
      passThrough:
      - FILES
      providers:
      - type: OPENAI
        url: http://upstream.test
        fromSecret: app-key
  allow:
    groups:
    - staff
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-0.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-1.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-2.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-3.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-4.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-5.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-6.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-7.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-8.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-9.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-10.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-11.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-12.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-13.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-14.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-15.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-16.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-17.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-18.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-19.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-20.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-21.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-22.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-23.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-24.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-25.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-26.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-27.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-28.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-29.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-30.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: app-31.default
spec:
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-07-03T10:00:04.063151911Z'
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
  expiresAt: '2027-04-04T10:00:05Z'
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec:
  edition: 2
