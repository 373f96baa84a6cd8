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
        tokenRateLimit: {limit: 10000000, window: 1m, key: {perUser: true}}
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
