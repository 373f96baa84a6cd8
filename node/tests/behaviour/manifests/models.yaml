{kind: Secret, metadata: {name: provider-key}, spec: {}, data: {value: provider-secret}}
---
{kind: Secret, metadata: {name: provider-key.alpha}, spec: {}, data: {value: alpha-secret}}
---
# The models have prices of their own, so that a new catalog changes no row.
kind: Config
metadata: {name: prices}
spec: {}
data:
  value: |
    {
      "small-1": {"input_cost_per_token": 1e-6, "output_cost_per_token": 2e-6},
      "large-1": {"input_cost_per_token": 1e-5, "output_cost_per_token": 2e-5},
      "dollar-1": {"input_cost_per_token": 0, "output_cost_per_token": 0.1},
      "zeta-1": {"input_cost_per_token": 2e-6, "output_cost_per_token": 4e-6},
      "other-1": {"input_cost_per_token": 3e-6, "output_cost_per_token": 6e-6, "cache_read_input_token_cost": 3e-7},
      "status-400": {"input_cost_per_token": 1e-6, "output_cost_per_token": 2e-6},
      "status-500": {"input_cost_per_token": 1e-6, "output_cost_per_token": 2e-6}
    }
---
kind: Service
metadata: {name: ai}
spec:
  allow: {groups: [staff]}
  config:
    llm:
      prices: {fromConfig: prices}
      passThrough: [BATCHES]
      providers:
      - {type: OPENAI, url: "http://openai.test", fromSecret: provider-key}
      - {type: OPENAI_COMPATIBLE, name: own, url: "http://own.test", allow: {groups: [eng]}}
      models:
      - {name: fast, targets: [{config: openai, model: small-1}]}
      - {name: quick, targets: [{config: openai, model: small-1}]}
      - {name: dollar, targets: [{config: openai, model: dollar-1}]}
      - {name: smart, targets: [{config: openai, model: large-1}], allow: {groups: [finance]}}
      - {name: for-zeta, targets: [{config: openai, model: zeta-1}], allow: {teams: [zeta]}}
      - {name: falls-back, targets: [{config: openai, model: status-500}, {config: own, model: other-1}]}
      - {name: refuses, targets: [{config: openai, model: status-400}, {config: own, model: other-1}]}
---
kind: Service
metadata: {name: providers}
spec:
  allow: {groups: [support]}
  config:
    llm:
      prices: {fromConfig: prices}
      providers:
      - {type: OPENAI, url: "http://openai.test", fromSecret: provider-key}
      - {type: ANTHROPIC, url: "http://anthropic.test", fromSecret: provider-key}
      - {type: GEMINI, url: "http://gemini.test", fromSecret: provider-key}
      - {type: BEDROCK, url: "http://bedrock.test", fromSecret: provider-key}
      - {type: AZURE, url: "http://azure.test", fromSecret: provider-key}
      - {type: MISTRAL, url: "http://mistral.test", fromSecret: provider-key}
      - {type: VLLM, url: "http://own.test"}
      - {type: OPENAI_COMPATIBLE, name: proxy, url: "http://own.test", targetsOnly: true}
      models:
      - {name: proxied, targets: [{config: proxy, model: gpt-5-mini, price: {input: 1, output: 2}}]}
      - {name: adjusted, targets: [{config: openai, model: other-1, maxOutputTokens: 20, omit: [seed], defaults: {temperature: 0.5}}]}
---
kind: Service
metadata: {name: guarded}
spec:
  mode: LLM
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {effect: ALLOW, condition: {match: '"staff" in ctx.user.spec.groups'}}
        - {effect: DENY, condition: {match: ctx.request.llm.model == "large-1"}}
  config:
    upstream: {url: "http://own.test"}
    llm:
      prices: {fromConfig: prices}
      auth: {bearer: {fromSecret: provider-key}}
      plugins:
      - {name: rules, condition: {matchAny: true}, prompt: {system: {content: {value: Be brief.}}}}
      - {name: guard, condition: {matchAny: true}, guardrail: {patterns: [{type: EMAIL, action: REDACT}, {regex: "PRJ-[0-9]+"}]}}
      - {name: tokens, condition: {matchAny: true}, tokenRateLimit: {limit: 1000000, window: 1h, key: {perUser: true}}}
      - {name: repeats, condition: {matchAny: true}, semanticCache: {ttl: 1h}}
---
kind: Service
metadata: {name: open-ai}
spec:
  mode: LLM
  upstream: http://own.test/v1
  isAnonymous: true
  config: {llm: {prices: {fromConfig: prices}}}
---
kind: Service
metadata: {name: ai.alpha}
spec:
  allow: {teams: [alpha], users: [ann]}
  config:
    llm:
      providers: [{type: OPENAI_COMPATIBLE, name: own, url: "http://own.test", fromSecret: provider-key.alpha, targetsOnly: true}]
      models: [{name: fast, targets: [{config: own, model: small-1, price: {input: 5, output: 5}}]}]
