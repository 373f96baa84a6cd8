# The Services of the bench: one open, one behind identity with three rules.
kind: Group
metadata:
  name: dev
spec: {}
---
kind: User
metadata:
  name: caller
spec:
  type: WORKLOAD
  groups:
  - dev
---
kind: Credential
metadata:
  name: caller-oauth2
spec:
  type: OAUTH2
  user: caller
---
kind: Service
metadata:
  name: open
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    upstream:
      url: http://UPSTREAM
---
kind: Service
metadata:
  name: guarded
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
  authorization:
    inlinePolicies:
    - name: three-rules
      spec:
        rules:
        - name: no-writes-by-others
          effect: DENY
          condition:
            match: '!("dev" in ctx.user.spec.groups) && ctx.request.http.method != "GET"'
        - name: no-internals
          effect: DENY
          condition:
            match: ctx.request.http.path.startsWith("/internal/")
        - name: developers
          effect: ALLOW
          condition:
            match: ctx.request.http.method in ["GET", "HEAD"] && ctx.request.http.path.startsWith("/api/") && "dev" in ctx.user.spec.groups
