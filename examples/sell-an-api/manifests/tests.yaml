# `apply` skips this file. `octelium-node test` and `octeliumctl test` run it.
kind: PolicyTest
metadata: {name: geo}
spec:
  tests:
  - caller: {user: globex}
    allow: [GET geo/v1/place, GET geo/v2/place]
  - name: a person without a plan
    caller: {email: guest@example.com}
    deny: [GET geo/v2/place]
