# shadows
kind: Policy
metadata: {name: shadow}
spec: {rules: [{effect: DENY, isShadow: true, condition: {matchAny: true}}]}
---
# `hostnames`
kind: Service
metadata: {name: named}
spec: {mode: HTTP, isPublic: true, hostnames: [named.example.test], config: {upstream: {url: "http://%UPSTREAM%"}}}
---
# `timeouts`
kind: Service
metadata: {name: timed}
spec: {mode: HTTP, config: {upstream: {url: "http://%UPSTREAM%"}, http: {timeouts: {total: 1m}}}}
---
# `weight`
kind: Service
metadata: {name: weighted}
spec: {mode: HTTP, config: {upstream: {loadbalance: {endpoints: [{url: "http://%UPSTREAM%", weight: 2}]}}}}
---
# `fromSecretEval`
kind: Service
metadata: {name: evaluated}
spec: {mode: HTTP, config: {upstream: {url: "http://%UPSTREAM%"}, http: {auth: {bearer: {fromSecretEval: '"site-2"'}}}}}
---
# `SMOOTH`
kind: Service
metadata: {name: smooth}
spec:
  mode: HTTP
  config:
    http:
      response: {direct: {inline: ok}}
      plugins: [{name: limit, condition: {matchAny: true}, rateLimit: {limit: 10, window: {seconds: 1}, mode: SMOOTH}}]
---
# API keys
kind: User
metadata: {name: agent}
spec: {type: WORKLOAD}
--- # the same change
kind: Credential
metadata: {name: agent-key}
spec: {type: API_KEY, user: agent, expiresAt: "%LATER%"}
