# Applied by voice.py, on top of llm.yaml.
kind: Service
metadata: {name: voice}
spec:
  mode: LLM
  isPublic: true
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: voice, effect: ALLOW, condition: {match: '"dev" in ctx.user.spec.groups && ctx.request.llm.model == "voice"'}}
  config:
    llm:
      passThrough: [REALTIME]
      models:
      - {name: voice, targets: [{config: provider, model: gpt-realtime}]}
      providers:
      - {type: OPENAI, name: provider, url: "https://UPSTREAM", fromSecret: provider-key}
