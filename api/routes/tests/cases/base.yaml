# What every case starts from. The team `pay` has the Kubernetes namespace `pay` and the hosts `*.pay.org`.
- {is: GatewayClass octelium, spec: {controllerName: octelium.com/gateway}}
- {is: Namespace shop, metadata: {labels: {tier: front}}}
- {is: Namespace other}
- is: Gateway shop/edge
  spec:
    gatewayClassName: octelium
    listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
- is: Service shop/web
  spec:
    ports:
    - {name: plain, port: 80}
    - {name: h2, port: 81, appProtocol: kubernetes.io/h2c}
    - {name: tls, port: 443, appProtocol: HTTPS}
    - {name: admin, port: 8443}
- {is: Service other/web, spec: {ports: [{port: 80}]}}
- {is: Service pay/web, spec: {ports: [{port: 80}]}}
- is: Secret shop/certificate
  stringData:
    # The key stands beside the chain too, as some tools write it.
    tls.crt: "-----BEGIN CERTIFICATE-----\nY2hhaW4=\n-----END CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----\na2V5\n-----END PRIVATE KEY-----\n"
    tls.key: "-----BEGIN PRIVATE KEY-----\na2V5\n-----END PRIVATE KEY-----\n"
- {is: ConfigMap shop/ca, data: {ca.crt: "-----BEGIN CERTIFICATE-----\nY2E=\n-----END CERTIFICATE-----\n"}}
