# Each team has a Group for its people, and a Namespace in which they manage their own programs, keys and Budgets.
kind: Group
metadata: {name: support}
spec: {}
---
kind: Namespace
metadata: {name: support}
spec:
  team:
    owners: {groups: [support]}
    sharedServices: [{name: ai, models: [fast]}]
---
# A name that ends in `.support` belongs to that team.
kind: User
metadata: {name: chatbot.support}
spec: {type: WORKLOAD}
---
kind: Group
metadata: {name: research}
spec: {}
---
kind: Namespace
metadata: {name: research}
spec:
  team:
    owners: {groups: [research]}
    sharedServices: [{name: ai, models: [fast, smart]}]
---
kind: User
metadata: {name: agent.research}
spec: {type: WORKLOAD}
