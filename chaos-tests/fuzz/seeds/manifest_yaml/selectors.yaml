kind: Service
metadata: {name: geo}
spec:
  upstream: http://geo.example.com
  allow: {loggedIn: true}
  rateLimit: 10/second
  groupRateLimits:
  - {group: pro, rate: 100/30d}
  routes:
  - {path: /search, rateLimit: 5/10s}
---
kind: Policy
metadata: {name: small}
spec:
  rules:
  - effect: DENY
    condition: {select: {models: [big*], tools: [send], hosts: [example.com], paths: [/admin], methods: [POST]}}
