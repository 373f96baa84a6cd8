# The Gateway gets a load balancer of its own. Browsers can log in only at an HTTPS listener.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: store, namespace: store}
spec:
  gatewayClassName: octelium
  listeners:
  - {name: http, protocol: HTTP, port: 80, hostname: store.example.org}
  - name: https
    protocol: HTTPS
    port: 443
    hostname: store.example.org
    tls: {certificateRefs: [{name: store-tls}]}
