# owners who manage members
kind: Namespace
metadata: {name: self-managed}
spec: {team: {owners: {users: [root]}, ownersManageMembers: true}}
---
# an administrator's role that is no Policy
kind: Group
metadata: {name: help-desk}
spec: {authorization: {policies: [role/people]}}
