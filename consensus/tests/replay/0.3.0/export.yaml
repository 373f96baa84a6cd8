# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: company-sso
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: scim-token
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: drive
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Secret
metadata:
  name: openai-key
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
  name: company
spec:
  oidc:
    clientID: gateway
    clientSecret:
      fromSecret: company-sso
    issuerURL: https://127.0.0.1:3487
  admission:
    matchAny: true
  createUsers: true
  groupRules:
  - group: staff
    condition:
      matchAny: true
  trustedEmailDomains:
  - example.com
  tls:
    trustedCAs:
    - |
      -----BEGIN CERTIFICATE-----
      MIIBXjCCAQSgAwIBAgIUXWhPmA5RyW7pQGl3lpWc2c1k90IwCgYIKoZIzj0EAwIw
      FDESMBAGA1UEAwwJYXV0aG9yaXR5MCAXDTc1MDEwMTAwMDAwMFoYDzQwOTYwMTAx
      MDAwMDAwWjAUMRIwEAYDVQQDDAlhdXRob3JpdHkwWTATBgcqhkjOPQIBBggqhkjO
      PQMBBwNCAARO/OXc5YaEWg9Udm8ZPCz7hIW66ZKCsa3Yh1VW+OMa86ZVrEg1QaOc
      waRUI6DUEthdeznAekOC8OXGWR2EPExRozIwMDAdBgNVHQ4EFgQUa6tGeZUaGXqv
      Wq2P5omSM2DNasQwDwYDVR0TAQH/BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiAd
      0ZiGkUKp0jAQQwICGZ5Hldoce3B41s0VKEEzEK/2RwIhALj2GpcqblFQkw6umfld
      s6C+oFqNlbdVxQrHufNdjzzb
      -----END CERTIFICATE-----
  scim:
    token:
      fromSecret: scim-token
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
  name: sam
spec:
  email: 'sam@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: ann
spec:
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: pat
spec:
  type: HUMAN
---
apiVersion: core/v1
kind: User
metadata:
  name: alice
spec:
  email: 'alice@example.com'
  type: HUMAN
---
apiVersion: core/v1
kind: Service
metadata:
  name: wiki.default
spec:
  mode: WEB
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://127.0.0.1:3127
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: files.default
spec:
  mode: HTTP
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://127.0.0.1:3071
    http:
      auth:
        userToken:
          clientID: gateway
          clientSecret:
            fromSecret: drive
          scopes:
          - files.read
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: docs.default
spec:
  mode: WEB
  authorization:
    policies:
    - allow-all
  config:
    http:
      response:
        direct:
          inline: hello
  isPublic: true
  authentication:
    allowOAuthClients: true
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
      - name: team
        condition:
          matchAny: true
        tokenRateLimit:
          key:
            eval: '''all'''
          limit: '1000000'
          window:
            days: 1
      models:
      - name: 'gpt-*'
        targets:
        - config: oai
          price:
            input: '1'
            output: '10'
  dynamicConfig:
    configs:
    - name: oai
      upstream:
        url: http://127.0.0.1:3291
      llm:
        auth:
          bearer:
            fromSecret: openai-key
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
      - config: files
  dynamicConfig:
    configs:
    - name: files
      upstream:
        url: http://127.0.0.1:3409/own/mcp
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: public.default
spec:
  mode: HTTP
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://127.0.0.1:1
  isPublic: true
  hostnames:
  - wiki.other.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: failing.default
spec:
  mode: HTTP
  authorization:
    policies:
    - allow-all
  config:
    upstream:
      url: http://127.0.0.1:1
  isPublic: true
  hostnames:
  - failing.other.test
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-06-25T09:46:47.675386874Z'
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
  name: laptop
spec:
  type: API_KEY
  user: ann
  expiresAt: '2026-12-28T09:46:49.077936561Z'
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec:
  authenticator:
    authenticationEnforcementRules:
    - condition:
        matchAny: true
      effect: ENFORCE
    enablePasskeyLogin: true
  acme:
    agreeToTerms: true
    directoryURL: https://127.0.0.1:5000/dir
    tls:
      trustedCAs:
      - |
        -----BEGIN CERTIFICATE-----
        MIIBXjCCAQSgAwIBAgIUG1wAKTT0pMFe/6WBNFHr6pSiQi8wCgYIKoZIzj0EAwIw
        FDESMBAGA1UEAwwJYXV0aG9yaXR5MCAXDTc1MDEwMTAwMDAwMFoYDzQwOTYwMTAx
        MDAwMDAwWjAUMRIwEAYDVQQDDAlhdXRob3JpdHkwWTATBgcqhkjOPQIBBggqhkjO
        PQMBBwNCAARdEUYnCMVy1E+ZNaAmWkMVVGQIbB3mAslBrajZLFKrAQMjzvZS9R4F
        NknmAi6ZouZ5vQys/x5Rnu+WNvc8KwnLozIwMDAdBgNVHQ4EFgQUBP9qd7styaee
        j53OkouJ7kjafsAwDwYDVR0TAQH/BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiEA
        injA9nWmqg92C7OrZJAQNSJnHbH8oMHV1HMItpg+5j8CIEOPvrYUEOS7e19XFyyQ
        Od8EkGV7dmbbznS67ufODgoD
        -----END CERTIFICATE-----
