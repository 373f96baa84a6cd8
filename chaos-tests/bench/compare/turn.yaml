# Replaces the Service `ai` of llm.yaml for an agent's turn: each person has a Budget, and the translated model has guards.
kind: Budget
metadata: {name: people}
spec: {every: MONTH, perUser: 100000}
---
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: small-ones, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.llm.model in ["fast", "translated", "messages"]'}}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: provider, model: small, baseModel: gpt-5-mini, price: {input: "1", output: "2"}}]}
      - {name: translated, targets: [{config: anthropic, model: small, baseModel: claude-sonnet-5, price: {input: "1", output: "2"}}]}
      - {name: messages, targets: [{config: anthropic, model: small, baseModel: claude-sonnet-5, price: {input: "1", output: "2"}}]}
      plugins:
      - name: no-secrets
        condition: {match: 'ctx.request.llm.model == "translated"'}
        guardrail: {leg: BOTH, scopes: [ALL], patterns: [{secrets: {}}]}
      providers:
      - {type: OPENAI, name: provider, url: "http://UPSTREAM", fromSecret: provider-key}
      - {type: ANTHROPIC, url: "http://UPSTREAM", fromSecret: provider-key}
