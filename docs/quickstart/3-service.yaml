# The demo upstream asks for a token of its own. The gateway knows it; callers never see it.
kind: Secret
metadata:
  name: demo-upstream-token
spec: {}
data:
  value: let-the-gateway-in
---
# https://demo.<domain> leads to the demo upstream that `octelium-node quickstart` runs.
kind: Service
metadata: {name: demo}
spec:
  upstream: http://demo-upstream.internal
  config:
    http:
      auth:
        bearer:
          fromSecret: demo-upstream-token
  authorization:
    policies:
    - developers-may-call
