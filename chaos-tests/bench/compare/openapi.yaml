# The Policy of all Services of --openapi, and the one without a document. The Group `dev` must exist.
kind: Policy
metadata: {name: developers}
spec: {rules: [{effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups'}}]}
---
kind: Service
metadata: {name: plain}
spec:
  mode: HTTP
  isPublic: true
  authorization: {policies: [developers]}
  config: {upstream: {url: "http://UPSTREAM"}}
