kind: Policy
metadata: {name: ai-users}
spec:
  rules:
  - {name: all-small-ones, effect: ALLOW, condition: {match: 'ctx.request.llm.model in ["fast", "embed"]'}}
  - {name: engineers-claude, effect: ALLOW, condition: {match: '"engineers" in ctx.user.spec.groups && ctx.request.llm.model.startsWith("claude-")'}}
  - name: bots-without-web-tools-and-cheap
    effect: DENY
    condition: {match: 'ctx.user.spec.type == "WORKLOAD" && (ctx.request.llm.toolNames.exists(t, t.startsWith("web_")) || ctx.request.llm.maxCost > 0.5)'}
