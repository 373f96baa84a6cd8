# Resources that changes touch, beside similar ones that they don't. No upstream is ever called.
kind: Config
metadata: {name: document}
spec: {}
data:
  value: |
    openapi: 3.1.0
    paths:
      /a: {get: {operationId: find, parameters: [{name: tags, in: query, schema: {type: array}}]}}
      /b:
        post:
          servers: [{url: /files}]
          requestBody: {content: {multipart/form-data: {schema: {properties: {size: {type: integer}}}}}}
---
kind: Config
metadata: {name: former}
spec: {}
data:
  value: |
    [{"name": "api_find", "description": "GET /a",
      "inputSchema": {"type": "object", "properties": {"tags": {"type": "array"}}, "additionalProperties": false},
      "annotations": {"readOnlyHint": true, "destructiveHint": false, "idempotentHint": true}}]
---
{kind: Config, metadata: {name: outdated}, spec: {}, data: {value: '[{"name": "api_find"}]'}}
---
{kind: Secret, metadata: {name: key}, spec: {}, data: {value: only for this test}}
---
{kind: Service, metadata: {name: plain}, spec: {upstream: "http://127.0.0.1:9/"}}
---
{kind: Service, metadata: {name: api}, spec: {upstream: "http://127.0.0.1:9", config: {http: {openapi: {fromConfig: document}}}}}
---
{kind: Service, metadata: {name: former}, spec: {mode: MCP, config: {mcp: {servers: [{service: api}], pins: {fromConfig: former}}}}}
---
{kind: Service, metadata: {name: outdated}, spec: {mode: MCP, config: {mcp: {servers: [{service: api}], pins: {fromConfig: outdated}}}}}
---
{kind: Service, metadata: {name: slash}, spec: {mode: MCP, config: {upstream: {url: "http://127.0.0.1:9/"}}}}
---
kind: Service
metadata: {name: several}
spec:
  mode: MCP
  config: {mcp: {servers: [{config: one}, {config: two}]}}
  dynamicConfig: {configs: [{name: one, upstream: {url: "http://127.0.0.1:9/one"}}, {name: two, upstream: {url: "http://127.0.0.1:9"}}]}
---
kind: Service
metadata: {name: beside}
spec:
  mode: MCP
  config: {mcp: {servers: [{config: one}, {service: api}]}}
  dynamicConfig: {configs: [{name: one, upstream: {url: "http://127.0.0.1:9/one"}}]}
---
kind: Service
metadata: {name: plugins}
spec:
  mode: HTTP
  config:
    upstream: {loadbalance: {endpoints: [{url: "http://127.0.0.1:9"}, {url: "http://127.0.0.1:10"}]}}
    http:
      visibility: {enableRequestBody: true}
      plugins:
      - {name: cache, condition: {matchAny: true}, cache: {ttl: 1m}}
      - {name: outside, condition: {matchAny: true}, externalAuthorization: {config: judge}}
  dynamicConfig: {configs: [{name: judge, upstream: {url: "http://127.0.0.1:9"}}]}
---
kind: Service
metadata: {name: connected}
spec:
  mode: MCP
  config:
    upstream: {url: "https://localhost:9/mcp", denyLocalAddresses: true}
    mcp: {auth: {userToken: {clientID: gateway}}}
---
kind: Service
metadata: {name: models}
spec:
  allow: {teams: [red]}
  config:
    llm:
      unsupported: DROP
      models: [{name: own, targets: [{config: vertex, baseModel: gpt-5}]}]
      plugins:
      - {name: few, condition: {matchAny: true}, rateLimit: {limit: 1, window: 1m}}
      - {name: moderate, condition: {matchAny: true}, guardrail: {leg: REQUEST, external: {config: judge, format: OPENAI_MODERATION}}}
  dynamicConfig: {configs: [{name: vertex, upstream: {url: "http://127.0.0.1:9"}}, {name: judge, upstream: {url: "http://127.0.0.1:9"}}]}
---
kind: Policy
metadata: {name: rules}
spec:
  rules:
  - {effect: DENY, condition: {match: "ctx.request.mcp['annotations'].destructiveHint"}}
  - {effect: DENY, condition: {match: "ctx.request.openapi.operation == 'find'"}}
  - {effect: DENY, condition: {match: "size(ctx.request.llm.texts) > 9"}}
  - {effect: DENY, condition: {match: "ctx.api.kind == 'Secret'"}}
---
kind: Policy
metadata: {name: claude}
spec:
  rules:
  - {effect: DENY, condition: {match: "ctx.request.llm.route in ['CHAT_COMPLETIONS', 'MESSAGES', 'RESPONSES']"}}
  - {effect: DENY, condition: {not: "ctx.request.llm.route == 'COMPLETIONS'"}}
  - {effect: ALLOW, condition: {match: "ctx.request.llm['route'] == 'COMPLETIONS'"}}
  - {effect: DENY, condition: {match: "ctx.request.llm.route in ['CHAT_COMPLETIONS', 'COMPLETIONS']"}}
  - {effect: DENY, condition: {match: "ctx.request.llm.route == 'EMBEDDINGS'"}}
  - {effect: DENY, condition: {match: "ctx.request.llm.operation == 'GENERATE'"}}
---
{kind: Policy, metadata: {name: paths}, spec: {rules: [{effect: DENY, condition: {match: "ctx.request.http.path == '/admin'"}}]}}
---
{kind: Policy, metadata: {name: paths-of-models}, spec: {rules: [{effect: DENY, condition: {match: "ctx.request.http.path == '/v1/messages'"}}]}}
---
kind: Service
metadata: {name: site}
spec:
  upstream: http://127.0.0.1:9
  authorization: {policies: [paths, paths-of-models]}
  require: [{when: "ctx.request.http.path == '/archive'", readOnly: true}]
---
kind: Service
metadata: {name: scripted}
spec:
  mode: LLM
  authorization: {policies: [paths-of-models]}
  require: [{when: "ctx.request.llm.route == 'MESSAGES'", approval: {}}]
  config:
    upstream: {url: "http://127.0.0.1:9"}
    llm:
      plugins:
      - {name: by-path, condition: {match: "ctx.request.http.path == '/v1/messages'"}, direct: {statusCode: 403}}
      - {name: by-body, jsonSchema: {inline: '{"properties": {"messages": {"maxItems": 9}}}'}}
      - {name: by-model, condition: {match: "ctx.request.llm.model == 'large'"}, direct: {statusCode: 403}}
---
{kind: Group, metadata: {name: in-team}, spec: {}}
---
kind: Group
metadata: {name: apart}
spec: {authorization: {inlinePolicies: [{spec: {rules: [{effect: DENY, condition: {match: "has(ctx.request.llm.http.bodyMap.tools)"}}]}}]}}
---
{kind: User, metadata: {name: owner}, spec: {type: HUMAN, groups: [in-team]}}
---
{kind: User, metadata: {name: lucky}, spec: {type: HUMAN, groups: [apart], authorization: {policies: [allow-all]}}}
---
kind: Namespace
metadata: {name: red}
spec: {team: {owners: {users: [owner]}, upstreams: ["127.0.0.1:9", "127.0.0.1:10"], lentSecrets: [{name: key, origins: ["http://127.0.0.1:9"]}]}}
---
{kind: Service, metadata: {name: stranded.red}, spec: {upstream: "http://127.0.0.1:10"}}
---
kind: Service
metadata: {name: models.red}
spec:
  mode: LLM
  config: {upstream: {url: "http://127.0.0.1:9"}}
  authorization: {inlinePolicies: [{spec: {rules: [{effect: DENY, condition: {match: "size(ctx.user.spec.authorization.policies) > 1"}}]}}]}
---
{kind: Budget, metadata: {name: red}, spec: {for: {team: red}, every: DAY, total: 9, models: [own], isCeiling: true}}
---
{kind: Budget, metadata: {name: in-team}, spec: {for: {group: in-team}, every: DAY, total: 9, perUser: 1}}
---
{kind: Budget, metadata: {name: apart}, spec: {for: {group: apart}, every: DAY, total: 9, perUser: 1}}
