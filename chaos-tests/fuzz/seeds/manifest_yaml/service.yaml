kind: Service
metadata:
  name: files.prod
  labels:
    tier: front
spec:
  mode: WEB
  port: 8080
  isPublic: true
  isAnonymous: true
  attrs:
    internal: true
  config:
    upstream:
      url: https://files.example.com
    http:
      auth:
        basic:
          username: reader
          password:
            fromSecret: files-password
      path:
        addPrefix: /v1
      enableRequestBuffering: true
      body:
        mode: JSON
        maxRequestSize: 1048576
  authorization:
    enableAnonymous: true
    policies: [readers, writers.base]
    inlinePolicies:
    - spec:
        isDisabled: false
        rules:
        - effect: DENY
          condition:
            not: ctx.request.http.method == "GET"
