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
# What binds every caller outside finance, directly or through tools.
kind: Policy
metadata: {name: orders}
spec:
  require:
  # Each approval is good for one request, with exactly the arguments that the person saw.
  - when: '!("finance" in ctx.user.spec.groups) && ctx.request.openapi.operation == "refundOrder"'
    approval: {group: finance}
  # They can change nothing else, so agents don't see the tool that deletes an order.
  - when: '!("finance" in ctx.user.spec.groups) && ctx.request.openapi.operation != "refundOrder"'
    readOnly: true
