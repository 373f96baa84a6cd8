kind: Group
metadata: {name: agents}
spec: {}
---
kind: Group
metadata: {name: finance}
spec: {}
---
kind: User
metadata: {name: support-agent}
spec: {type: WORKLOAD, groups: [agents]}
---
kind: User
metadata: {name: fay}
spec: {type: HUMAN, groups: [finance]}
---
# The operations that agents may use, directly or as tools. No rule lets agents delete an order, so they don't see that tool.
kind: Policy
metadata: {name: orders}
spec:
  rules:
  - name: agents-read
    effect: ALLOW
    condition: {match: '"agents" in ctx.user.spec.groups && ctx.request.openapi.operation == "getOrder"'}
  # Each approval is good for one request, with exactly the arguments that the person saw.
  - name: agents-refund
    effect: ALLOW
    condition: {match: '"agents" in ctx.user.spec.groups && ctx.request.openapi.operation == "refundOrder"'}
    approval: {group: finance}
