# estimated prices
kind: Service
metadata: {name: estimated-models}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {estimatePrices: true}}}
