# `apply` skips this file. `octeliumctl test` runs it against the routes that the cluster serves.
kind: PolicyTest
metadata: {name: store}
spec:
  tests:
  - caller: {isAnonymous: true}
    allow: ["GET https://store.example.org/"]
    deny: ["GET https://store.example.org/admin"]
  - name: staff
    caller: {groups: [store-staff]}
    allow: [{request: "GET https://store.example.org/admin/orders", rule: staff-read}]
    deny: ["POST https://store.example.org/admin/products"]
  - name: an admin
    caller: {groups: [store-admins]}
    allow: [{request: "POST https://store.example.org/admin/products", rule: admins}]
    deny: [{request: "DELETE https://store.example.org/admin/orders/7", rule: keep-orders}]
  - name: a person in neither Group
    caller: {email: guest@example.com}
    deny: ["GET https://store.example.org/admin"]
