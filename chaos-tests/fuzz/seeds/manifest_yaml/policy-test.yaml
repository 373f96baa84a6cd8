kind: PolicyTest
metadata: {name: orders}
spec:
  tests:
    - caller: {groups: [ops], attrs: {level: 3}}
      allow: [GET orders/items, {request: tools, tool: search, arguments: {q: x}}]
      deny: [{request: POST orders/items, json: {a: 1}, address: "::1", time: 2027-01-02T03:00:00Z, rule: no}]
