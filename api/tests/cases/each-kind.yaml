kind: Namespace
metadata:
  name: prod
spec: {}
---
kind: Group
metadata:
  name: staff
  description: Büro Zürich
spec: {}
---
kind: User
metadata:
  name: ann
spec:
  type: HUMAN
  email: ann@example.com
  groups:
  - developers
---
kind: Credential
metadata:
  name: bot-key
spec:
  type: AUTH_TOKEN
  user: build-bot
  maxAuthentications: 1000
  expiresAt: 2027-03-01T12:00:00Z
---
kind: Policy
metadata:
  name: readers
spec:
  rules:
  - effect: ALLOW
    condition:
      match: ctx.request.http.method == "GET"
---
kind: Secret
metadata:
  name: key
spec: {}
data:
  value: "sk-123"
---
kind: Config
metadata:
  name: settings
spec: {}
data:
  value: "hello"
---
kind: ClusterConfig
spec:
  session:
    human:
      accessTokenDuration: 1h30m
---
kind: Service
metadata:
  name: web
spec:
  mode: HTTP
  isPublic: true
  port: 8080
  config:
    upstream:
      url: "http://127.0.0.1:9000"
    http:
      plugins:
      - name: limit
        condition:
          matchAny: true
        rateLimit:
          limit: 1000
          window: 1m
  authorization:
    policies:
    - developers-may-call
