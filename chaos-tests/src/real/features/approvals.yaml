# An approval outlasts a run, also by a clock that is off.
kind: Service
metadata: {name: orders}
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream: {url: "http://%UPSTREAM%"}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {effect: ALLOW, condition: {matchAny: true}, approval: {group: finance, expiresIn: 24h}}
