kind: PolicyTest
metadata: {name: http}
spec:
  tests:
  - caller: {user: ci}
    allow:
    - {request: GET orders/items, rule: read, policy: orders}
    - {request: PUT orders/items, address: 203.0.113.7}
    - {request: "https://billing.octelium.test/", headers: {X-Team: a}}
    deny:
    - DELETE orders/items/7
    - {request: PUT orders/items, address: 203.0.113.8, reason: NO_POLICY_MATCH}
    - {request: nowhere, reason: HOST_UNKNOWN}
    - billing
  - caller: {user: ci, scopes: ["service:billing"]}
    deny: [{request: orders, reason: SCOPE_UNAUTHORIZED}]
  - caller: {key: reports}
    allow: [orders/reports]
    deny: [{request: orders/reports/../items, policy: narrow}]
  - caller: {groups: [staff], email: ann@example.com}
    allow: [{request: DELETE orders/items/7, time: "2027-01-04T12:00:00Z"}]
    deny: [{request: DELETE orders/items/7, time: "2027-01-03T12:00:00Z"}]
  - caller: {attrs: {limit: 100}}
    allow: [{request: PATCH orders, json: {total: 20}}]
    deny: [{request: PATCH orders, body: '{"total": 200}'}]
  - caller: {isAnonymous: true}
    deny: [{request: orders, reason: UNAUTHENTICATED}]
---
kind: PolicyTest
metadata: {name: agents}
spec:
  tests:
  - caller: {user: ci}
    allow:
    - {request: ai, model: fast}
    - {request: tools, tool: comment, arguments: {owner: us}, rule: own, annotations: {}}
    - {request: tools, tool: search, annotations: {readOnlyHint: true}}
    deny:
    - {request: ai, model: large}
    - {request: tools, tool: comment, arguments: {owner: them}, annotations: {}}
