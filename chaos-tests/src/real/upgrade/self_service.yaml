# owners who manage members
kind: Namespace
metadata: {name: self-managed}
spec: {team: {owners: {users: [root]}, ownersManageMembers: true}}
