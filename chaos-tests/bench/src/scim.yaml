# A provider that is never asked, and a Service for the group that it imports. The Group `dev` must exist.
kind: Secret
metadata: {name: scim-token}
spec: {}
data: {value: TOKEN}
---
kind: IdentityProvider
metadata: {name: company}
spec:
  oidc: {issuerURL: "https://UPSTREAM", clientID: bench, clientSecret: {fromSecret: scim-token}}
  trustedEmailDomains: [example.com]
  groupRules: [{group: dev, from: Everyone}]
  scim: {token: {fromSecret: scim-token}}
---
kind: Service
metadata: {name: chat}
spec:
  mode: HTTP
  isPublic: true
  config: {upstream: {url: "http://UPSTREAM"}}
  authorization: {inlinePolicies: [{spec: {rules: [{effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups'}}]}}]}
