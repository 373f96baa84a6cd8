# a team's members
kind: Namespace
metadata: {name: support}
spec: {team: {members: {users: [sam]}}}
---
# `keepContent`
kind: Service
metadata: {name: kept}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {recordContent: true, keepContent: 1d}}}
---
# `affinity`
kind: Service
metadata: {name: sticky}
spec: {mode: HTTP, config: {upstream: {url: "http://%UPSTREAM%", affinity: {cookie: {name: server}}}}}
---
# `llm.retries`
kind: Service
metadata: {name: repeated}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {retries: 2}}}
---
# short forms
kind: Service
metadata: {name: brief}
spec: {upstream: "http://%UPSTREAM%"}
---
# marks
kind: Policy
metadata: {name: marking}
spec: {rules: [{effect: ALLOW, condition: {matchAny: true}, mark: untrusted}]}
