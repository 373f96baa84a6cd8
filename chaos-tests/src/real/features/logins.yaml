kind: Secret
metadata: {name: client-secret}
spec: {}
data: {value: secret-of-the-client}
---
kind: IdentityProvider
metadata: {name: company}
spec:
  oidc: {issuerURL: "%ISSUER%", clientID: bench, clientSecret: {fromSecret: client-secret}}
  tls: {trustedCAs: [%CERTIFICATE%]}
  admission: {matchAny: true}
  createUsers: true
