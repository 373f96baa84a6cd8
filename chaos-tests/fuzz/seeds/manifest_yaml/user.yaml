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
