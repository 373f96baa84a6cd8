# selectors
kind: Policy
metadata: {name: approved-deletions}
spec: {require: [{methods: [DELETE], approval: {}}]}
---
# a closed provider
kind: Service
metadata: {name: guarded-models}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, notAfter: [private]}}
