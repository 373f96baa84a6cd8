kind: Group
metadata: {name: free}
spec: {}
---
kind: Group
metadata: {name: pro}
spec: {}
---
kind: Budget
metadata: {name: free}
spec:
  for: {group: free}
  services: [geo]
  unit: REQUESTS
  every: MONTH
  perUser: "1000"
  # Not even a crash or a partition lets a customer exceed it.
  isCeiling: true
---
kind: Budget
metadata: {name: pro}
spec:
  for: {group: pro}
  services: [geo]
  unit: REQUESTS
  every: MONTH
  perUser: "1000000"
  warnAt: [80]
