# estimated prices
kind: Service
metadata: {name: estimated-models}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {estimatePrices: true}}}
---
# events of prices
kind: Notifier
metadata: {name: prices}
spec: {webhook: {url: "http://%UPSTREAM%/alerts"}, events: [PRICES_OUTDATED, PRICES_HELD]}
---
# passed routes and betas
kind: Service
metadata: {name: passing-models}
spec: {mode: LLM, config: {llm: {providers: [{type: BEDROCK, url: "http://%UPSTREAM%", passRoutes: [POST /async-invoke], passBetas: [timing-2026-09-09]}]}}}
