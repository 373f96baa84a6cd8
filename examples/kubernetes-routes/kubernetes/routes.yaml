# Plain HTTP only redirects.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: to-https, namespace: store}
spec:
  parentRefs: [{name: store, sectionName: http}]
  rules:
  - filters:
    - {type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 301}}
---
# A route without a Policy is open to everyone.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: storefront, namespace: store}
spec:
  parentRefs: [{name: store, sectionName: https}]
  hostnames: [store.example.org]
  rules:
  - backendRefs: [{name: app, port: 80}]
---
# The filter puts /admin behind log-in. If the Policy is missing, /admin gets 500 and doesn't fall back to the open route.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: admin, namespace: store}
spec:
  parentRefs: [{name: store, sectionName: https}]
  hostnames: [store.example.org]
  rules:
  - matches: [{path: {type: PathPrefix, value: /admin}}]
    filters:
    - {type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: store-admin}}
    - {type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: store-keep-orders}}
    backendRefs: [{name: app, port: 80}]
