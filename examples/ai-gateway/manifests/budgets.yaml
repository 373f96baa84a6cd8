# Amounts are in US dollars. A request must fit every Budget that covers it.
kind: Budget
metadata: {name: company}
spec: {every: MONTH, total: 3000, warnAt: [50, 80]}
---
# A team's Budget covers its members and programs. The team's owners can read it, but can't raise it.
kind: Budget
metadata: {name: support}
spec: {for: {team: support}, every: MONTH, total: 500}
---
kind: Budget
metadata: {name: research}
spec: {for: {team: research}, every: MONTH, total: 2000}
---
# People have a daily amount each.
kind: Budget
metadata: {name: support-people}
spec: {for: {group: support}, every: DAY, perUser: 5}
---
kind: Budget
metadata: {name: research-people}
spec: {for: {group: research}, every: DAY, perUser: 20}
---
# Posts to Slack when a Budget runs low or a provider fails, and again when that is over.
kind: Notifier
metadata: {name: ops}
spec:
  webhook: {fromSecret: slack-webhook}
  events: [BUDGET_WARNING, BUDGET_SPENT, PROVIDER_FAILING]
