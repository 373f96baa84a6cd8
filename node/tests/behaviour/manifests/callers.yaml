{kind: Group, metadata: {name: staff}, spec: {}}
---
{kind: Group, metadata: {name: eng}, spec: {}}
---
{kind: Group, metadata: {name: finance}, spec: {}}
---
{kind: Group, metadata: {name: support}, spec: {}}
---
# Its members are administrators by accident.
{kind: Group, metadata: {name: everything}, spec: {authorization: {policies: [allow-all]}}}
---
{kind: User, metadata: {name: ann}, spec: {type: HUMAN, groups: [staff, eng], email: ann@example.com}}
---
{kind: User, metadata: {name: bob}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: fay}, spec: {type: HUMAN, groups: [staff, finance], email: fay@example.com}}
---
{kind: User, metadata: {name: sam}, spec: {type: HUMAN, groups: [support]}}
---
{kind: User, metadata: {name: owner}, spec: {type: HUMAN, groups: [staff, eng]}}
---
{kind: User, metadata: {name: two-teams}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: in-beta}, spec: {type: HUMAN, groups: [eng]}}
---
{kind: User, metadata: {name: in-paused}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: viewer}, spec: {type: HUMAN}}
---
{kind: User, metadata: {name: stranger}, spec: {type: HUMAN}}
---
{kind: User, metadata: {name: leaver}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: two-groups}, spec: {type: HUMAN, groups: [staff, eng, finance], payer: eng}}
---
{kind: User, metadata: {name: capped}, spec: {type: HUMAN, groups: [staff, eng]}}
---
{kind: User, metadata: {name: capped-owner}, spec: {type: HUMAN, groups: [staff, eng]}}
---
{kind: User, metadata: {name: admin}, spec: {type: HUMAN, groups: [staff], authorization: {policies: [octelium-api-full-access]}}}
---
{kind: User, metadata: {name: auditor}, spec: {type: HUMAN, authorization: {policies: [octelium-api-read-only]}}}
---
{kind: User, metadata: {name: allow-all}, spec: {type: HUMAN, groups: [everything]}}
---
{kind: User, metadata: {name: disabled}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: locked}, spec: {type: HUMAN, groups: [staff], email: locked@example.com}}
---
{kind: User, metadata: {name: deleted}, spec: {type: HUMAN, groups: [staff]}}
---
{kind: User, metadata: {name: revoked}, spec: {type: HUMAN, groups: [staff]}}
---
kind: User
metadata: {name: no-claude}
spec:
  type: HUMAN
  groups: [support]
  authorization:
    inlinePolicies:
    - spec: {rules: [{effect: DENY, condition: {match: 'ctx.request.llm.route in ["CHAT_COMPLETIONS", "MESSAGES", "RESPONSES"]'}}]}
---
{kind: User, metadata: {name: robot}, spec: {type: WORKLOAD, groups: [staff]}}
---
{kind: User, metadata: {name: bot.alpha}, spec: {type: WORKLOAD}}
---
{kind: User, metadata: {name: bot.zeta}, spec: {type: WORKLOAD}}
---
{kind: User, metadata: {name: bot.paused}, spec: {type: WORKLOAD}}
---
kind: Namespace
metadata: {name: alpha}
spec:
  team:
    owners: {users: [owner]}
    members: {users: [two-teams]}
    viewers: {users: [viewer]}
    upstreams: [app.test, own.test]
    sharedServices: [{name: ai}, {name: orders, operations: [getOrder]}, {name: tools, tools: ["web_*"]}]
---
kind: Namespace
metadata: {name: zeta}
spec:
  team:
    members: {users: [two-teams]}
    sharedServices: [{name: ai, models: [fast, for-zeta]}, {name: short}]
---
# A team without a Budget.
{kind: Namespace, metadata: {name: beta}, spec: {team: {members: {users: [in-beta]}, sharedServices: [{name: ai}]}}}
---
{kind: Namespace, metadata: {name: paused}, spec: {team: {members: {users: [in-paused]}, sharedServices: [{name: ai}]}}}
