# It is anonymous, so that a node that is cut off ends its calls because of their lease, and not because of `viewAgeMax`.
kind: Service
metadata: {name: scarce}
spec:
  mode: LLM
  isPublic: true
  isAnonymous: true
  config:
    llm:
      queue: {size: %CAP%, timeout: {seconds: 5}}
      models:
      - {name: scarce, targets: [{config: gpu, maxConcurrent: %CAP%}]}
  dynamicConfig:
    configs:
    - {name: gpu, upstream: {url: "http://%UPSTREAM%"}}
