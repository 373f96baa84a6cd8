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
  name: staff
spec: {}
---
# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.
apiVersion: core/v1
kind: Config
metadata:
  name: orders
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
      fromSecret: provider-key
    issuerURL: https://upstream.test
    acceptGrantsFor:
    - https://client.test/id.json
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
    sharedServices:
    - name: ai
    - name: orders
      operations:
      - listOrders
    - name: tools
      tools:
      - 'crm_*'
    members:
      users:
      - max
    audiences:
    - name: stock
      identityProvider: company
      scopes:
      - read
---
apiVersion: core/v1
kind: Namespace
metadata:
  name: paused
spec:
  team:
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
---
apiVersion: core/v1
kind: User
metadata:
  name: erased
spec:
  groups:
  - eng
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: max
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
  name: bot.paused
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: User
metadata:
  name: gil
spec:
  groups:
  - eng
  type: HUMAN
---
apiVersion: core/v1
kind: Budget
metadata:
  name: payments
spec:
  for:
    team: payments
  every: MONTH
  total: '100'
---
apiVersion: core/v1
kind: Budget
metadata:
  name: ann
spec:
  for:
    user: ann
  every: MONTH
  total: '100'
---
apiVersion: core/v1
kind: Notifier
metadata:
  name: alerts
spec:
  webhook:
    url: http://upstream.test/hook
  events:
  - NODE_UNHEALTHY
  - ACCIDENTAL_ADMINISTRATOR
  - KEY_MAKER_LEFT
  - ARCHIVE_FAILING
---
apiVersion: core/v1
kind: Notifier
metadata:
  name: retired
spec:
  webhook:
    url: http://upstream.test/gone
  events:
  - APPROVAL_PENDING
---
apiVersion: core/v1
kind: Service
metadata:
  name: ai.default
spec:
  mode: LLM
  config:
    llm:
      plugins:
      - name: calls
        condition:
          match: 'ctx.request.llm.model == "scarce"'
        rateLimit:
          key:
            perUser: true
          limit: '3'
          window:
            days: 1
      models:
      - name: dollar
        targets:
        - config: chat
          price:
            request: '1'
          maxOutputTokens: 100
        retries: 2
      - name: scarce
        targets:
        - config: chat
          price:
            input: '0'
          maxConcurrent: 1
      - name: media
        targets:
        - config: chat
          price:
            minute: '0.1'
            characters: '15'
            image: '0.04'
            query: '0.002'
        allow:
          users:
          - fay
      - name: guarded
        targets:
        - config: aws
          guardrailConfig:
            guardrailIdentifier: abc123
            guardrailVersion: '2'
            trace: enabled
      unsupported: DROP_PARAMETERS
      providers:
      - type: MISTRAL
        name: chat
        url: http://upstream.test/v1
        fromSecret: provider-key
        targetsOnly: true
      - type: GITHUB_COPILOT
        name: copilot
        url: http://upstream.test
        fromSecret: provider-key
        targetsOnly: true
        allow:
          users:
          - fay
      - type: BEDROCK
        name: aws
        url: http://upstream.test
        fromSecret: provider-key
        targetsOnly: true
      queue:
        size: 1
        timeout:
          seconds: 1
      recordContent: true
      keepContent:
        days: 7
      exportContent: true
      retries: 1
  isPublic: true
  allow:
    groups:
    - eng
---
apiVersion: core/v1
kind: Service
metadata:
  name: moderated.default
spec:
  mode: LLM
  config:
    upstream:
      url: http://upstream.test
    llm:
      plugins:
      - name: staff
        condition:
          matchAny: true
        basicAuth:
          fromSecret: staff
      - name: presidio
        condition:
          matchAny: true
        guardrail:
          external:
            config: judge
            format: PRESIDIO
            remember:
              hours: 2
            language: de
            entities:
            - PERSON
            denyEntities:
            - US_SSN
            minScore: 0.5
      - name: bedrock
        condition:
          matchAny: true
        guardrail:
          external:
            config: judge
            format: BEDROCK
            id: abc123
            version: '2'
      - name: armor
        condition:
          matchAny: true
        guardrail:
          external:
            config: judge
            format: MODEL_ARMOR
            id: projects/shop/locations/eu/templates/strict
      - name: shields
        condition:
          matchAny: true
        guardrail:
          external:
            config: judge
            format: PROMPT_SHIELDS
  dynamicConfig:
    configs:
    - name: judge
      upstream:
        url: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: tools.default
spec:
  mode: MCP
  config:
    mcp:
      endpoint: /mcp
      plugins:
      - name: staff
        condition:
          matchAny: true
        basicAuth:
          fromSecret: staff
      servers:
      - config: crm
        forwardQuery:
        - tenant
        allow:
          teams:
          - payments
  dynamicConfig:
    configs:
    - name: crm
      upstream:
        url: http://upstream.test/mcp
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: orders.default
spec:
  config:
    http:
      openapi:
        fromConfig: orders
        isLenient: true
        exceptions:
        - operation: listOrders
          fields:
          - query.limit
        multiSegmentParameters:
        - path
  authentication:
    keyParameters:
    - api_key
  upstream: http://upstream.test
  allow:
    groups:
    - eng
---
apiVersion: core/v1
kind: Service
metadata:
  name: site.default
  labels:
    owner: platform
spec:
  upstream: http://upstream.test/site
  allow:
    groups:
    - eng
  routes:
  - path: /api
    upstream: http://upstream.test/v2
  - path: /admin
    allow:
      users:
      - fay
---
apiVersion: core/v1
kind: Service
metadata:
  name: mail.default
spec:
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - condition:
            match: '"eng" in ctx.user.spec.groups'
          effect: ALLOW
        - condition:
            match: '"eng" in ctx.user.spec.groups && ctx.request.http.path == "/inbox"'
          effect: ALLOW
          mark: untrusted
        - condition:
            match: 'ctx.request.http.method == "POST" && "untrusted" in ctx.session.status.marks'
          effect: ALLOW
          approval:
            group: eng
            expiresIn:
              days: 1
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: limited.default
spec:
  config:
    http:
      plugins:
      - name: daily
        condition:
          matchAny: true
        rateLimit:
          key:
            eval: '"all"'
          limit: '9'
          window:
            days: 1
          onUnavailable: LOCAL
  isAnonymous: true
  upstream: http://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: shop.default
spec:
  mode: HTTP
  config:
    upstream:
      url: http://upstream.test
      healthCheck:
        path: /health
        unhealthyThreshold: 3
        healthyThreshold: 1
        port: 8080
        statusCodes:
        - 200
        headers:
          X-Probe: gateway
      affinity:
        cookie:
          name: server
          path: /
          maxAge:
            days: 1
          sameSite: LAX
        rebalance: true
        idleTimeout:
          days: 1
    http:
      header:
        addRequestHeaders:
        - key: X-Trace
          requestID: true
        - key: X-Empty
          eval: '""'
          omitIfEmpty: true
        addResponseHeaders:
        - key: X-Found
          value: 'yes'
          statusCodes:
          - 200
      path:
        replace: /item
        regex: '^/item/([0-9]+)$'
        addQuery: 'id=$1'
        removeQuery: true
      plugins:
      - name: staff
        condition:
          match: 'ctx.request.http.path == "/staff"'
        basicAuth:
          fromSecret: staff
          realm: Staff
      - name: few
        condition:
          matchAny: true
        rateLimit:
          limit: '10'
          mode: CONCURRENT
      - name: moved
        condition:
          match: 'ctx.request.http.path.startsWith("/old/")'
        direct:
          statusCode: 301
          headers:
          - key: Location
            eval: '"/item/" + attrs.groups[1]'
          regex: '^/old/(.*)'
          regexInput: ctx.request.http.path
      - name: check
        condition:
          match: 'ctx.request.http.path == "/account"'
        externalAuthorization:
          config: auth
          signInURL: /login
          signInParameter: next
          method: POST
          pathTemplate: '/verify?host=$host'
          renamedHeaders:
          - from: Content-Type
            to: X-Verdict
          protocol: AUTH_REQUEST
          maxBodySize: 1024
          orBasicAuth:
            fromSecret: staff
      retry:
        statusCodes:
        - 503
        idempotentOnly: true
      errorPages:
      - statusCodes:
        - 404
        inline: No such page
        contentType: text/plain
  dynamicConfig:
    configs:
    - name: auth
      upstream:
        url: http://upstream.test
  isPublic: true
  isAnonymous: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: stock.default
spec:
  mode: HTTP
  config:
    upstream:
      url: https://upstream.test
      denyLocalAddresses: true
    http:
      auth:
        userToken:
          exchange:
            identityProvider: company
            flow: EXCHANGE
            audience: stock
      path:
        addPrefix: /stock
        isMount: true
      redirectToHTTPS: true
      httpsRedirectCode: 301
---
apiVersion: core/v1
kind: Service
metadata:
  name: drive.default
spec:
  config:
    http:
      auth:
        userToken:
          registration: DYNAMIC
  upstream: https://upstream.test
---
apiVersion: core/v1
kind: Service
metadata:
  name: pods.default
spec:
  mode: HTTP
  config:
    upstream:
      kubernetesService:
        name: app
        namespace: shop
        port: http
  isPublic: true
  isAnonymous: true
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-05-26T10:00:03.090331554Z'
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
  expiresAt: '2027-02-25T10:00:04Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: erased
spec:
  type: API_KEY
  user: erased
  expiresAt: '2027-02-25T10:00:04Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: bot.paused
spec:
  type: API_KEY
  user: bot.paused
  expiresAt: '2027-02-25T10:00:04Z'
---
apiVersion: core/v1
kind: Credential
metadata:
  name: max
spec:
  type: API_KEY
  user: max
  expiresAt: '2027-03-01T00:00:00Z'
  team: payments
  withoutRoles: true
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
kind: Credential
metadata:
  name: gil-login
spec:
  type: AUTH_TOKEN
  user: gil
  sessionType: CLIENT
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec:
  authorization:
    explicitAdministrators: true
  archive:
    url: http://upstream.test/bucket
    auth:
      sigv4:
        accessKeyID: gateway
        secretAccessKey:
          fromSecret: provider-key
        region: us-east-1
        service: s3
    records: true
