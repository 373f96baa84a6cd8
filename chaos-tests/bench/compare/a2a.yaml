# The same agent through an A2A Service and through plain HTTP. The Group `dev` must exist.
kind: Secret
metadata: {name: agent-key}
spec: {}
data: {value: key-of-the-agent}
---
kind: Service
metadata: {name: plain}
spec:
  mode: HTTP
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: senders, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.http.method == "POST"'}}
  config:
    upstream: {url: "http://UPSTREAM"}
    http: {auth: {bearer: {fromSecret: agent-key}}}
---
kind: Service
metadata: {name: agent}
spec:
  mode: HTTP
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: senders, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.a2a.method == "SendMessage"'}}
  config:
    upstream: {url: "http://UPSTREAM"}
    http: {a2a: {}, auth: {bearer: {fromSecret: agent-key}}}
