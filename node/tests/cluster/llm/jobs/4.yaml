kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [ai-users]}
  config:
    llm:
      models:
      - {name: fast, targets: [{config: openai, model: gpt-5-mini, price: {input: "0.25", output: "2", cacheRead: "0.025"}}]}
      plugins:
      - name: red-month
        condition: {match: '"team-red" in ctx.user.spec.groups'}
        tokenRateLimit: {budget: "2000", calendar: {every: MONTH, zone: Europe/Berlin}, key: {eval: '"team-red"'},
                         estimate: BOUND, outputCap: FIT, warnAt: [50, 80, 100]}
      - name: key-day
        condition: {matchAny: true}
        tokenRateLimit: {budget: "20", calendar: {every: DAY}, key: {eval: ctx.session.status.credentialRef.name}}
      - name: user-minute
        condition: {matchAny: true}
        tokenRateLimit: {scope: TOTAL, limit: 200000, window: {minutes: 1}, key: {perUser: true}}
  dynamicConfig:
    configs:
    - {name: openai, upstream: {url: "https://api.openai.com"}, llm: {auth: {bearer: {fromSecret: openai-key}}}}
