# What the soak needs beside the resources of the other benchmarks.
kind: Service
metadata:
  name: socket
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /socket
  authorization:
    policies: [allow-all]
---
kind: Service
metadata:
  name: sluggish
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /sluggish
  authorization:
    policies: [allow-all]
---
kind: Service
metadata:
  name: broken
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /broken
  authorization:
    policies: [allow-all]
---
kind: Group
metadata: {name: dev}
spec: {authorization: {policies: [octelium-api-full-access]}}
---
kind: Service
metadata: {name: careful}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [allow-all]}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: provider, model: small, price: {input: "1", output: "2"}}]}
      plugins:
      - name: no-cards
        condition: {matchAny: true}
        guardrail: {scopes: [ALL], patterns: [{secrets: {}}, {type: CREDIT_CARD}]}
      - name: no-seventh-piece
        condition: {matchAny: true}
        guardrail: {leg: RESPONSE, patterns: [{regex: piece07, action: REDACT}]}
      - name: user-minute
        condition: {matchAny: true}
        tokenRateLimit: {limit: 10000000, window: 1m, estimate: BOUND, key: {perUser: true}}
  dynamicConfig:
    configs:
    - {name: provider, upstream: {url: "http://MODELS"}, llm: {auth: {bearer: {fromSecret: provider-key}}}}
---
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  authorization: {policies: [tools]}
  config: {mcp: {endpoint: /mcp, servers: [{config: few, prefix: few-}, {config: old, prefix: old-}]}}
  dynamicConfig:
    configs:
    - {name: few, upstream: {url: "http://TOOLS/few/mcp"}, mcp: {auth: {bearer: {fromSecret: server-key}}}}
    - {name: old, upstream: {url: "http://TOOLS/old/mcp"}, mcp: {auth: {bearer: {fromSecret: server-key}}}}
---
# A short form with the plugins that keep something for each request.
kind: Service
metadata: {name: catalog}
spec:
  upstream: http://UPSTREAM
  allow: {groups: [dev]}
  config:
    upstream: {healthCheck: {path: /health, interval: 1s}, mirrors: [{config: next, percent: 50}]}
    http:
      pluginOrder: AS_WRITTEN
      plugins:
      - {name: per-user, condition: {matchAny: true}, rateLimit: {limit: 100000, window: 1m, key: {perUser: true}}}
      - {name: twice, condition: {matchAny: true}, rateLimit: {limit: 2, window: 1m, mode: LOCAL, key: {eval: ctx.request.http.uri}}}
      - name: sign
        condition: {matchAny: true}
        lua:
          inline: |
            function onResponse(ctx)
              octelium.req.setResponseHeader("X-For", ctx.user.metadata.name)
            end
      - {name: pages, condition: {matchAny: true}, cache: {ttl: 1h}}
  dynamicConfig:
    configs: [{name: next, upstream: {url: "http://UPSTREAM"}}]
---
kind: Config
metadata: {name: shop}
spec: {}
data:
  value: |
    openapi: 3.1.0
    info: {title: Shop, version: "1"}
    paths:
      /reviews:
        get: {operationId: listReviews, responses: {200: {description: Reviews}}}
      /issues:
        post:
          operationId: createIssue
          requestBody:
            required: true
            content:
              application/json:
                schema: {type: object, required: [title], properties: {owner: {type: string}, title: {type: string}, body: {type: string}}}
          responses: {200: {description: Created}}
---
kind: Service
metadata: {name: shop}
spec:
  upstream: http://UPSTREAM
  allow: {groups: [dev]}
  config: {http: {openapi: {fromConfig: shop}}}
  require:
  - {when: ctx.request.http.path == "/reviews", mark: untrusted}
  - {writes: true, marked: [untrusted], approval: {group: approvers, expiresIn: 1m}}
---
kind: Service
metadata: {name: shop-tools}
spec: {mode: MCP, isPublic: true, allow: {groups: [dev]}, config: {mcp: {endpoint: /mcp, servers: [{service: shop}]}}}
---
kind: Group
metadata: {name: approvers}
spec: {}
---
kind: User
metadata: {name: approver}
spec: {type: HUMAN, groups: [approvers]}
---
# It writes conversations and content to disk, and its callers wait for slots.
kind: Service
metadata: {name: keeping}
spec:
  mode: LLM
  isPublic: true
  allow: {groups: [dev]}
  config:
    llm:
      recordContent: true
      keepContent: 1d
      models:
      - {name: translated, targets: [{config: anthropic, model: small, maxConcurrent: 2, price: {input: "1", output: "2"}}]}
      providers:
      - {type: ANTHROPIC, url: "http://MODELS", fromSecret: provider-key}
---
kind: Namespace
metadata: {name: payments}
spec: {team: {owners: {users: [program.payments]}, ownersManageMembers: true, allowAnonymous: true, sharedServices: [{name: keeping}]}}
---
kind: User
metadata: {name: program.payments}
spec: {type: WORKLOAD}
---
kind: Budget
metadata: {name: payments}
spec: {for: {team: payments}, every: MONTH, total: "1000", perUser: "1000", isCeiling: true}
---
kind: Service
metadata: {name: edited}
spec:
  upstream: http://UPSTREAM
  allow: {groups: [dev]}
  require: [{readOnly: true}]
  replace: [{from: xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx, to: "y", contentTypes: [text/plain]}]
  expires: 10m
---
# Only the grants of keys admit to it.
kind: Service
metadata: {name: metered}
spec:
  mode: LLM
  isPublic: true
  config:
    llm:
      dialect: LITELLM
      models:
      - {name: fast, targets: [{config: openai, model: small, price: {input: "1", output: "2"}}]}
      - {name: smart, targets: [{config: openai, model: large, price: {input: "10", output: "20"}}]}
      providers: [{type: OPENAI, url: "http://MODELS", fromSecret: provider-key}]
---
kind: Service
metadata: {name: seats}
spec:
  allow: {groups: [dev]}
  config:
    llm:
      models: [{name: fast, targets: [{config: openai, model: small, price: {input: "1", output: "2"}}]}]
      providers: [{type: OPENAI, url: "http://MODELS", fromCaller: true}]
---
kind: Service
metadata: {name: voice}
spec:
  allow: {groups: [dev]}
  config:
    llm:
      passThrough: [REALTIME]
      models: [{name: voice, targets: [{config: openai, model: speaking, price: {input: "1", output: "2"}}]}]
      providers: [{type: OPENAI, url: "http://VOICE", fromSecret: provider-key}]
---
kind: Budget
metadata: {name: voice}
spec: {for: {user: caller}, models: [voice], every: MONTH, total: "1000"}
---
kind: Service
metadata: {name: agent}
spec: {upstream: "http://AGENT", allow: {groups: [dev, approvers]}, config: {http: {a2a: {}}}}
---
kind: Service
metadata: {name: git}
spec:
  egress: [git.test]
  upstream: http://GIT
  allow: {groups: [dev]}
  require: [{writes: true, approval: {group: approvers}}]
---
kind: Service
metadata: {name: hr}
spec: {upstream: "http://UPSTREAM", allow: {groups: [dev]}, require: [{paths: [/salaries], methods: [GET], mark: private}]}
---
kind: Service
metadata: {name: outside}
spec:
  allow: {groups: [dev]}
  authorization:
    inlinePolicies:
    - spec: {rules: [{effect: DENY, condition: {select: {models: [smart]}}}]}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: openai, model: small, price: {input: "1", output: "2"}}]}
      - {name: smart, targets: [{config: openai, model: large, price: {input: "10", output: "20"}}]}
      - {name: clever, targets: [{config: openai, model: large, price: {input: "10", output: "20"}}]}
      providers: [{type: OPENAI, url: "http://MODELS", fromSecret: provider-key, notAfter: [private]}]
---
kind: Service
metadata: {name: caching}
spec:
  allow: {groups: [dev]}
  config:
    llm:
      models:
      - name: claude
        targets: [{config: anthropic, model: small, baseModel: claude-sonnet-5, price: {input: "1", output: "2", cacheRead: "0.1"}}]
      providers: [{type: ANTHROPIC, url: "http://CLAUDE", fromSecret: provider-key}]
---
kind: Service
metadata: {name: novel}
spec:
  allow: {groups: [dev]}
  config:
    llm:
      models: [{name: claude, targets: [{config: anthropic, model: claude-sonnet-99}]}]
      providers: [{type: ANTHROPIC, url: "http://CLAUDE", fromSecret: provider-key, estimatePrices: true}]
---
kind: Service
metadata: {name: fragile}
spec:
  upstream: http://UPSTREAM
  allow: {groups: [dev]}
  config: {upstream: {circuitBreaker: {failures: 2, openFor: 2s, trialRequests: 1}}}
---
kind: Service
metadata: {name: geo}
spec:
  upstream: http://DOWN
  standby: ["http://UPSTREAM"]
  allow: {users: [acme, globex, initech]}
  price: "0.002"
  rateLimit: 2/minute
  groupRateLimits: [{group: pro, rate: 100000/minute}]
  config: {upstream: {circuitBreaker: {}}}
---
kind: Group
metadata: {name: pro}
spec: {}
---
kind: User
metadata: {name: acme}
spec: {type: WORKLOAD, groups: [pro]}
---
kind: User
metadata: {name: globex}
spec: {type: WORKLOAD}
---
kind: User
metadata: {name: initech}
spec: {type: WORKLOAD, groups: [pro]}
---
kind: Budget
metadata: {name: pro}
spec: {for: {group: pro}, services: [geo], unit: REQUESTS, every: MONTH, perUser: "1000000"}
---
kind: Budget
metadata: {name: trial}
spec: {for: {user: initech}, services: [geo], unit: REQUESTS, every: MONTH, total: "5"}
---
kind: User
metadata: {name: mia}
spec: {type: HUMAN, email: mia@example.com}
---
kind: Service
metadata: {name: handbook}
spec: {upstream: "http://UPSTREAM", allow: {teams: [payments]}}
---
kind: Notifier
metadata: {name: alerts}
spec: {webhook: {url: "http://UPSTREAM/alerts"}}
---
kind: Secret
metadata: {name: backup}
spec: {}
data: {value: passphrase-of-the-backups}
---
# The interval isn't that of the samples, so that few of them meet a backup.
kind: ClusterConfig
metadata: {name: default}
spec: {archive: {url: "file://ARCHIVE", backups: {every: 170s, keep: 3, passphrase: {fromSecret: backup}}}}
