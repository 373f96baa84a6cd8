# Who may do what. Nothing is allowed that no rule allows; at equal priority a DENY wins.
kind: Policy
metadata:
  name: developers-may-call
spec:
  rules:
  - name: developers
    effect: ALLOW
    condition:
      # Without the second term, listing this Policy on a User, Group or key would make developers administrators.
      match: '"developers" in ctx.user.spec.groups && ctx.namespace.metadata.name != "octelium-api"'
  - name: nobody-deletes
    effect: DENY
    condition:
      match: ctx.request.http.method == "DELETE"
