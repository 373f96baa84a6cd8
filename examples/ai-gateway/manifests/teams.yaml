# A team's members use the shared models, and the team pays. Its owners also manage its programs, keys and Budgets.
kind: Group
metadata: {name: support}
spec: {}
---
kind: Group
metadata: {name: support-leads}
spec: {}
---
kind: Namespace
metadata: {name: support}
spec:
  team:
    owners: {groups: [support-leads]}
    members: {groups: [support]}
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
kind: Group
metadata: {name: research-leads}
spec: {}
---
kind: Namespace
metadata: {name: research}
spec:
  team:
    owners: {groups: [research-leads]}
    members: {groups: [research]}
    sharedServices: [{name: ai, models: [fast, smart]}]
---
kind: User
metadata: {name: agent.research}
spec: {type: WORKLOAD}
