{kind: Group, metadata: {name: staff}, spec: {}}
---
{kind: Group, metadata: {name: leads}, spec: {}}
---
{kind: User, metadata: {name: ann}, spec: {type: HUMAN, groups: [staff, leads]}}
---
{kind: User, metadata: {name: bob}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: cy}, spec: {type: HUMAN}}
---
kind: Service
metadata: {name: app}
spec:
  upstream: http://127.0.0.1:9
  allow: {groups: [staff]}
  routes: [{path: /admin, allow: {users: [ann, cy]}}]
---
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  allow: {groups: [staff]}
  config:
    mcp:
      servers:
      - {config: mail}
      - {config: crm, allow: {groups: [leads]}}
  dynamicConfig:
    configs:
    - {name: mail, upstream: {url: "http://127.0.0.1:9/mail"}}
    - {name: crm, upstream: {url: "http://127.0.0.1:9/crm"}}
---
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  allow: {groups: [staff]}
  config:
    llm:
      providers: [{name: openai, type: OPENAI_COMPATIBLE, url: "http://127.0.0.1:9"}]
      models:
      - {name: fast, targets: [{config: openai, model: gpt-5-mini}]}
      - {name: small, targets: [{config: openai, model: gpt-5-nano}]}
