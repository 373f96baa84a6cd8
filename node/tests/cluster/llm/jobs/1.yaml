kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [ai-users]}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: openai, model: gpt-5-mini}]}
      - {name: "claude-*", targets: [{config: anthropic}]}
      - {name: embed, targets: [{config: own, model: all-MiniLM-L6-v2}]}
  dynamicConfig:
    configs:
    - name: openai
      upstream: {url: "https://api.openai.com"}        # a path in the URL stands in place of /v1
      llm: {auth: {bearer: {fromSecret: openai-key}}}
    - name: anthropic
      upstream: {url: "https://api.anthropic.com"}
      llm:
        auth: {custom: {header: x-api-key, value: {fromSecret: anthropic-key}}}
        translation: {upstreamProtocol: ANTHROPIC, defaultMaxOutputTokens: 4096}
    - name: own
      upstream: {url: "http://10.0.0.9:8000"}
