# `maxOutputTokens`
kind: Service
metadata: {name: short}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {models: [{name: any, targets: [{config: default, maxOutputTokens: 100}]}]}}}
---
# `providers`
kind: Service
metadata: {name: provided}
spec: {mode: LLM, config: {llm: {providers: [{name: gpus, type: VLLM, url: "http://%UPSTREAM%/v1"}]}}}
---
# Budgets
kind: User
metadata: {name: spender}
spec: {type: WORKLOAD}
--- # the same change
kind: Budget
metadata: {name: spender}
spec: {for: {user: spender}, every: DAY, total: 50}
---
# batches
kind: Service
metadata: {name: batched}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {passThrough: [BATCHES]}}}
---
# teams
kind: Namespace
metadata: {name: payments}
spec: {team: {allowAnonymous: true}}
---
# approvals
kind: Policy
metadata: {name: asking}
spec: {rules: [{effect: ALLOW, condition: {matchAny: true}, approval: {}}]}
---
# queues
kind: Service
metadata: {name: queued}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {callers: {maxConcurrent: 2}}}}
---
# `redirectToHTTPS`
kind: Service
metadata: {name: redirected}
spec: {mode: HTTP, config: {upstream: {url: "http://%UPSTREAM%"}, http: {redirectToHTTPS: true}}}
---
# Notifiers
kind: Notifier
metadata: {name: alerts}
spec: {webhook: {url: "http://%UPSTREAM%/alerts"}}
