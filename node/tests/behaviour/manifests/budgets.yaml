# A call of `fast` costs $0.00012, and one of `dollar` $1, so one call of the latter spends a Budget of $1.
{kind: Budget, metadata: {name: everyone}, spec: {every: MONTH, total: 1000}}
---
kind: Budget
metadata: {name: eng}
spec:
  for: {group: eng}
  every: MONTH
  total: 100
  perUser: 1
  exceptions: [{user: ann, amount: 50, until: 2026-12-31}]
---
{kind: Budget, metadata: {name: finance}, spec: {for: {group: finance}, every: WEEK, zone: Europe/Berlin, total: 100}}
---
{kind: Budget, metadata: {name: staff-each}, spec: {for: {group: staff}, every: DAY, perUser: 50}}
---
{kind: Budget, metadata: {name: ann}, spec: {for: {user: ann}, every: MONTH, total: 50}}
---
{kind: Budget, metadata: {name: fay-shadow}, spec: {for: {user: fay}, every: DAY, total: 1, isShadow: true}}
---
{kind: Budget, metadata: {name: end-users}, spec: {for: {user: robot}, every: DAY, total: 50, perEndUser: 1}}
---
{kind: Budget, metadata: {name: alpha}, spec: {for: {team: alpha}, every: MONTH, total: 100}}
---
{kind: Budget, metadata: {name: zeta}, spec: {for: {team: zeta}, every: MONTH, total: 100}}
---
{kind: Budget, metadata: {name: paused}, spec: {for: {team: paused}, every: MONTH, total: 100}}
---
{kind: Budget, metadata: {name: member.alpha}, spec: {for: {user: two-teams}, every: MONTH, total: 10}}
---
{kind: Budget, metadata: {name: fast-only}, spec: {models: [fast], every: MONTH, total: 100}}
---
{kind: Budget, metadata: {name: by-prefix}, spec: {models: ["openai/*"], services: [ai], every: MONTH, total: 100}}
---
{kind: Budget, metadata: {name: bob-dollar}, spec: {for: {user: bob}, models: [dollar], every: MONTH, total: 1}}
---
{kind: Budget, metadata: {name: ceiling}, spec: {for: {key: key-ceiling}, every: MONTH, total: 5, isCeiling: true}}
