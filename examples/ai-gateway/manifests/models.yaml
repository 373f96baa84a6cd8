# One address for all models. Callers ask for `fast` or `smart`, and never see a provider's key.
kind: Service
metadata: {name: ai}
spec:
  # No Group is listed: the teams' members and programs get their models from `sharedServices` in teams.yaml.
  allow: {}
  authorization: {policies: [models]}
  config:
    llm:
      # The gateway tries a model's targets in order, and translates the request if the provider has another API.
      models:
      - name: fast
        targets:
        - {config: openai, model: gpt-5.4-mini}
        - {config: anthropic, model: claude-haiku-4-5}
      - name: smart
        targets:
        - {config: anthropic, model: claude-sonnet-5}
        - {config: openai, model: gpt-5.5}
      # Without `targetsOnly`, callers could also ask for any model as `openai/NAME` or `anthropic/NAME`.
      providers:
      - {type: OPENAI, fromSecret: openai-key, targetsOnly: true, estimatePrices: true}
      - {type: ANTHROPIC, fromSecret: anthropic-key, targetsOnly: true, estimatePrices: true}
---
kind: Policy
metadata: {name: models}
spec:
  rules:
  # Denies a request whose worst case exceeds $5. A DENY rule overrides a share.
  - name: no-expensive-requests
    effect: DENY
    condition: {match: ctx.request.llm.maxCost > 5.0}
