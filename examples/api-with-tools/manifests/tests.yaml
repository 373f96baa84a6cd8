# `apply` skips this file. `octelium-node test` and `octeliumctl test` run it.
kind: PolicyTest
metadata: {name: orders}
spec:
  tests:
  - caller: {user: support-agent}
    allow:
    - {request: tools, tool: orders_getOrder, arguments: {id: 7}}
    - GET orders/orders/7
    needsApproval:
    - {request: tools, tool: orders_refundOrder, arguments: {id: 7, cents: 500}}
    # Calling the API directly doesn't avoid the approval.
    - {request: POST orders/orders/7/refunds, json: {cents: 500}}
    deny:
    - {request: tools, tool: orders_deleteOrder, arguments: {id: 7}}
    - DELETE orders/orders/7
  - caller: {user: fay}
    allow:
    - {request: POST orders/orders/7/refunds, json: {cents: 500}, rule: spec.allow}
    deny:
    - {request: tools, tool: orders_getOrder, arguments: {id: 7}}
  - name: a person outside finance
    caller: {email: guest@example.com}
    deny:
    - GET orders/orders/7
    - {request: POST orders/orders/7/refunds, json: {cents: 500}}
  - caller: {isAnonymous: true}
    deny: [GET orders/orders/7]
