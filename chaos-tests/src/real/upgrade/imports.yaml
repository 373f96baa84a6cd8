# callers' own accounts
kind: Service
metadata: {name: from-caller}
spec:
  mode: LLM
  config: {llm: {providers: [{type: ANTHROPIC, url: "http://%UPSTREAM%", fromCaller: true}]}}
---
# LiteLLM's dialect
kind: Service
metadata: {name: in-dialect}
spec: {mode: LLM, config: {upstream: {url: "http://%UPSTREAM%"}, llm: {dialect: LITELLM}}}
