# estimated prices
kind: Service
metadata: {name: estimated-models}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {estimatePrices: true}}}
---
# events of prices
kind: Notifier
metadata: {name: prices}
spec: {webhook: {url: "http://%UPSTREAM%/alerts"}, events: [PRICES_OUTDATED, PRICES_HELD]}
