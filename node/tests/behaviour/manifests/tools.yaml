kind: Config
metadata: {name: orders}
spec: {}
data:
  value: |
    openapi: 3.1.0
    info: {title: Orders, version: "1"}
    paths:
      /orders/{id}:
        get:
          operationId: getOrder
          parameters:
          - {name: id, in: path, required: true, schema: {type: integer}}
          - {name: If-Modified-Since, in: header, schema: {type: string, format: date-time}}
          responses: {200: {description: The order}}
      /refunds:
        post:
          operationId: refund
          requestBody:
            required: true
            content: {application/json: {schema: {type: object, required: [cents], properties: {cents: {type: integer}}}}}
          responses: {200: {description: Refunded}}
---
kind: Policy
metadata: {name: orders}
spec:
  rules:
  - {effect: ALLOW, condition: {match: '"staff" in ctx.user.spec.groups && ctx.request.http.method == "GET"'}}
  - {effect: ALLOW, condition: {match: '"finance" in ctx.user.spec.groups'}}
  - effect: ALLOW
    condition: {match: '"support" in ctx.user.spec.groups && ctx.request.openapi.operation == "refund"'}
    approval: {group: finance}
---
kind: Service
metadata: {name: orders}
spec:
  upstream: http://app.test
  authorization: {policies: [orders]}
  config: {http: {openapi: {fromConfig: orders}, auth: {bearer: {fromSecret: app-key}}}}
---
# The rules name only `support`, so `staff` and keys for this Service get in without marks or approvals.
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  allow: {groups: [support, staff]}
  config:
    mcp:
      endpoint: /mcp
      servers: [{config: web}, {config: crm}, {config: mail}, {config: books, tools: [read], allow: {groups: [finance]}}, {service: orders}]
  dynamicConfig:
    configs:
    - {name: web, upstream: {url: "http://web.test/mcp"}}
    - {name: crm, upstream: {url: "http://crm.test/mcp"}, mcp: {auth: {bearer: {fromSecret: app-key}}}}
    - {name: mail, upstream: {url: "http://mail.test/mcp"}}
    - {name: books, upstream: {url: "http://crm.test/books?year=2026"}}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {effect: DENY, condition: {match: ctx.request.mcp.tool == "erase"}}
        - {effect: ALLOW, mark: untrusted, condition: {match: '"support" in ctx.user.spec.groups && ctx.request.mcp.server == "web"'}}
        - {effect: ALLOW, mark: private, condition: {match: '"support" in ctx.user.spec.groups && ctx.request.mcp.server == "crm"'}}
        - effect: ALLOW
          approval: {}
          condition:
            match: >
              "support" in ctx.user.spec.groups && ctx.request.mcp.tool == "send" && ctx.session.status.marks.hasAll("untrusted", "private")
---
kind: Service
metadata: {name: one-server}
spec: {mode: MCP, upstream: "http://web.test/", allow: {groups: [staff]}}
