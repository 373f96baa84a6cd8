kind: User
metadata: {name: ci-agent}
spec: {type: WORKLOAD, groups: [agents], session: {accessTokenDuration: {days: 90}}}
---
kind: Credential
metadata: {name: ci-agent}
spec:
  type: ACCESS_TOKEN
  user: ci-agent
  expiresAt: "2027-03-01T00:00:00Z"
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - name: only-fast
          effect: DENY
          condition: {not: 'ctx.service.metadata.name == "ai.default" && ctx.request.llm.model == "fast"'}
