kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [ai-users]}
  config:
    upstream: {url: "https://api.openai.com"}
    llm:
      auth: {bearer: {fromSecret: openai-key}}
      plugins:
      - name: no-keys-out
        condition: {matchAny: true}
        guardrail: {leg: REQUEST, scopes: [ALL], patterns: [{secrets: {}, action: DENY}], denyMessage: This request holds a credential.}
      - name: no-cards
        condition: {matchAny: true}
        guardrail: {leg: BOTH, scopes: [CONTENT], patterns: [{type: CREDIT_CARD, action: REDACT}, {regex: "PRJ-[0-9]{6}", action: REDACT}]}
      - name: moderation
        condition: {match: '!("red-team" in ctx.user.spec.groups)'}
        guardrail: {leg: BOTH, external: {config: moderation, format: OPENAI_MODERATION, timeout: {seconds: 1}, onError: DENY}}
  dynamicConfig:
    configs:
    - {name: moderation, upstream: {url: "http://10.0.0.12:8000"}}
