kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [ai-users]}
  config:
    llm:
      models:
      - name: fast
        choose: FASTEST                      # or ORDER, WEIGHT, CHEAPEST
        firstTokenTimeout: {seconds: 5}
        stickyTo: ctx.session.metadata.name  # keeps the provider's prompt cache warm
        fallbackOn: [CONNECT, TIMEOUT, RATE_LIMITED, OVERLOADED, SERVER_ERROR, CONTEXT_TOO_LONG]
        targets:
        - {config: anthropic, model: claude-sonnet-5}
        - {config: bedrock, model: anthropic.claude-sonnet-5, condition: {match: '"eu" in ctx.user.spec.groups'}}
        - {config: own, model: qwen3-32b}
  dynamicConfig:
    configs:
    - name: anthropic
      upstream: {url: "https://api.anthropic.com"}
      llm: {auth: {custom: {header: x-api-key, value: {fromSecret: anthropic-key}}}, translation: {upstreamProtocol: ANTHROPIC}}
    - name: bedrock
      upstream: {url: "https://bedrock-runtime.eu-central-1.amazonaws.com"}
      llm:
        auth: {sigv4: {accessKeyID: AKIAEXAMPLE, secretAccessKey: {fromSecret: aws-key}, region: eu-central-1, service: bedrock}}
        translation: {upstreamProtocol: BEDROCK}
    - {name: own, upstream: {loadbalance: {endpoints: [{url: "http://10.0.0.9:8000"}, {url: "http://10.0.0.10:8000"}]}}}
