# `apply` skips this file. `octelium-node test` and `octeliumctl test` run it.
kind: PolicyTest
metadata: {name: models}
spec:
  tests:
  - name: the support chatbot
    caller: {user: chatbot.support}
    allow: [{request: ai, model: fast}]
    deny: [{request: ai, model: smart}]
  - name: the research agent
    caller: {user: agent.research}
    allow: [{request: ai, model: fast}, {request: ai, model: smart}]
    deny:
    - request: ai/v1/chat/completions
      headers: {content-type: application/json}
      body: '{"model": "smart", "n": 16, "max_tokens": 60000, "messages": [{"role": "user", "content": "Hello"}]}'
      rule: no-expensive-requests
  - name: a person in support
    caller: {groups: [support]}
    allow: [{request: ai, model: fast}]
    deny: [{request: ai, model: smart}]
  - name: a person in research
    caller: {groups: [research]}
    allow: [{request: ai, model: smart}]
  - name: a person in neither team
    caller: {email: guest@example.com}
    deny: [{request: ai, model: fast}]
  - caller: {isAnonymous: true}
    deny: [{request: ai, model: fast}]
