# Resources whose every line matters for who may do what; tests/mutants.rs edits them, and the examples.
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
