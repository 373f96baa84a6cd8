kind: Group
metadata: {name: store-staff}
spec: {}
---
kind: Group
metadata: {name: store-admins}
spec: {}
---
# Staff may read the admin pages, and admins may also make changes. A request that no rule allows is denied.
kind: Policy
metadata: {name: store-admin}
spec:
  rules:
  - name: staff-read
    effect: ALLOW
    condition: {match: '"store-staff" in ctx.user.spec.groups && ctx.request.http.method == "GET"'}
  - name: admins
    effect: ALLOW
    condition: {match: '"store-admins" in ctx.user.spec.groups && ctx.service.spec.mode == "HTTP"'}
---
# DENY wins over ALLOW, so not even admins can delete an order.
kind: Policy
metadata: {name: store-keep-orders}
spec:
  rules:
  - name: keep-orders
    effect: DENY
    condition: {match: 'ctx.request.http.method == "DELETE" && ctx.request.http.path.startsWith("/admin/orders")'}
