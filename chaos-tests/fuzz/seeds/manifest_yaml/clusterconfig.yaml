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
