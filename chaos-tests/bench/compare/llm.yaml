# The same provider through mode LLM and through plain HTTP. The Group `dev` must exist.
kind: Secret
metadata: {name: provider-key}
spec: {}
data: {value: key-of-the-provider}
---
kind: Service
metadata: {name: plain}
spec:
  mode: HTTP
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: chat, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.http.path == "/v1/chat/completions"'}}
  config:
    upstream: {url: "http://UPSTREAM"}
    http: {auth: {bearer: {fromSecret: provider-key}}}
---
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: small-ones, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.llm.model in ["fast", "translated"]'}}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: provider, model: small, price: {input: "1", output: "2"}}]}
      - {name: translated, targets: [{config: anthropic, model: small, price: {input: "1", output: "2"}}]}
      plugins:
      - name: key-day
        condition: {matchAny: true}
        tokenRateLimit: {budget: "100000", calendar: {every: DAY}, mode: STRICT, key: {eval: ctx.session.status.credentialRef.name}}
  dynamicConfig:
    configs:
    - {name: provider, upstream: {url: "http://UPSTREAM"}, llm: {auth: {bearer: {fromSecret: provider-key}}}}
    - name: anthropic
      upstream: {url: "http://UPSTREAM"}
      llm: {auth: {custom: {header: x-api-key, value: {fromSecret: provider-key}}}, translation: {upstreamProtocol: ANTHROPIC}}
