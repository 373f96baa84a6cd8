kind: User
metadata: {name: acme}
spec: {type: WORKLOAD, groups: [pro]}
---
kind: User
metadata: {name: globex}
spec: {type: WORKLOAD, groups: [free]}
