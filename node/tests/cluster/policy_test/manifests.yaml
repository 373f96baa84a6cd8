kind: Group
metadata: {name: staff}
spec: {}
---
kind: User
metadata: {name: ci}
spec: {type: WORKLOAD}
---
kind: Credential
metadata: {name: reports}
spec:
  type: API_KEY
  expiresAt: NEXT-YEAR
  user: ci
  authorization:
    inlinePolicies:
    - name: narrow
      spec: {rules: [{effect: DENY, condition: {not: ctx.request.http.path == "/reports"}}]}
---
kind: Policy
metadata: {name: orders}
spec:
  rules:
  - {name: read, effect: ALLOW, condition: {match: ctx.request.http.method == "GET"}}
  - name: weekdays
    effect: ALLOW
    condition: {match: '"staff" in ctx.user.spec.groups && time.isWeekdayInTZ(now(), "UTC")'}
  - name: office
    effect: ALLOW
    condition: {match: ctx.request.http.method == "PUT" && ctx.request.ip == "203.0.113.7"}
  - name: small
    effect: ALLOW
    condition: {match: ctx.request.http.method == "PATCH" && ctx.request.http.bodyMap.total < ctx.user.spec.attrs.limit}
---
kind: Service
metadata: {name: orders}
spec:
  mode: HTTP
  isPublic: true
  authorization: {policies: [orders]}
  config: {http: {response: {direct: {inline: ok}}}}
---
kind: Service
metadata: {name: billing}
spec:
  mode: HTTP
  isPublic: true
  config: {http: {response: {direct: {inline: ok}}}}
  authorization:
    inlinePolicies:
    - spec: {rules: [{name: keyed, effect: ALLOW, condition: {match: 'ctx.request.http.headers["x-team"] == "a"'}}]}
---
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  config:
    upstream: {url: "http://127.0.0.1:9"}
    llm: {auth: {bearer: {fromSecret: provider-key}}}
  authorization:
    inlinePolicies:
    - spec: {rules: [{name: cheap, effect: ALLOW, condition: {match: ctx.request.llm.model == "fast"}}]}
---
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  config: {upstream: {url: "http://127.0.0.1:9/mcp"}}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: own, effect: ALLOW, condition: {match: ctx.request.mcp.tool == "comment" && ctx.request.mcp.arguments.owner == "us"}}
        - {name: readers, effect: ALLOW, condition: {match: ctx.request.mcp.annotations.readOnlyHint == true}}
