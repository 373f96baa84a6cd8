# A batch costs half the price, so a token of output costs a millionth of a dollar.
kind: Service
metadata: {name: jobs}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [allow-all]}
  config:
    llm:
      passThrough: [BATCHES]
      models:
      - {name: nightly, targets: [{config: own, model: mock, price: {input: "0", output: "2"}}]}
      plugins:
      - name: ceiling
        condition: {matchAny: true}
        tokenRateLimit:
          budget: "0.001"
          window: {days: 2}
          key: {eval: 'ctx.request.http.headers["x-budget"]'}
          estimate: BOUND
          outputCap: CAP
  dynamicConfig:
    configs:
    - {name: own, upstream: {url: "http://%UPSTREAM%"}}
