# Resources whose every line matters for who may do what; tests/api/mutants.rs edits them, and the examples.
kind: Policy
metadata:
  name: office-hours.base
  annotations:
    owner: platform team
spec:
  attrs:
    maxAmount: 100
    regions:
      allowed: [eu, us]
  isDisabled: true
  enforcementRules:
  - condition:
      match: ctx.service.spec.attrs.internal
    effect: IGNORE
  - effect: ENFORCE
    condition:
      matchAny: true
  rules:
  - name: no-deletes
    condition:
      match: ctx.request.http.method == "DELETE"
    effect: DENY
    priority: -4
  - name: admins
    priority: 1
    effect: ALLOW
    condition:
      all:
        of:
        - match: '"admins" in ctx.user.spec.groups'
        - not: ctx.session.status.isBrowser
        - none:
            of:
            - match: ctx.request.ip == "192.0.2.1"
---
kind: User
metadata:
  name: linus
  description: |
    Works on the kernel.
    Has been here for long.
spec:
  type: HUMAN
  email: linus@example.com
  groups: [dev, ops]
  attrs:
    team: kernel
    level: 3
  isDisabled: true
  session:
    clientDuration:
      hours: 4
    maxPerUser: 2
    defaultState: PENDING
  authorization:
    policies:
    - no-secrets
    inlinePolicies:
    - name: night
      spec:
        rules:
        - effect: DENY
          priority: -1
          condition:
            any:
              of:
              - match: now().getHours() > 22
              - match: now().getHours() < 6
---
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
---
kind: ClusterConfig
spec:
  authorization:
    inlinePolicies:
    - name: lock-down
      spec:
        enforcementRules:
        - condition: {matchAny: true}
          effect: ENFORCE
        rules:
        - {effect: DENY, priority: -4, condition: {match: 'ctx.user.metadata.name == "mallory"'}}
        - {effect: ALLOW, priority: 4, condition: {matchAny: true}}
  session:
    human:
      accessTokenDuration: {minutes: 45}
      maxPerUser: 4
