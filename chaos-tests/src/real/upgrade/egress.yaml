# an egress Service
kind: Service
metadata: {name: registry}
spec: {egress: [registry.example.org], upstream: "http://%UPSTREAM%"}
---
# requirements for writes
kind: Policy
metadata: {name: approved-writes}
spec: {require: [{writes: true, approval: {}}]}
---
# voice
kind: Service
metadata: {name: speaking}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {passThrough: [REALTIME]}}}
---
# A2A
kind: Service
metadata: {name: travel}
spec: {upstream: "http://%UPSTREAM%", config: {http: {a2a: {}}}}
---
# a rule about A2A
kind: Policy
metadata: {name: no-cancelling}
spec: {rules: [{effect: DENY, condition: {match: ctx.request.a2a.method == "CancelTask"}}]}
