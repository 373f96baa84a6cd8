- name: a Gateway becomes a Service with listeners, its Secrets, and a Kubernetes Service
  objects:
  - is: Gateway shop/edge
    spec:
      gatewayClassName: octelium
      infrastructure: {labels: {team: shop}, annotations: {cloud: internal}}
      addresses: [{type: IPAddress, value: 10.0.0.1}]
      listeners:
      - {name: http, port: 80, protocol: HTTP}
      - {name: https, port: 443, protocol: HTTPS, hostname: "*.example.org", tls: {certificateRefs: [{name: certificate}]}}
  expect:
    GatewayClass octelium: {problems: [], status: {conditions: [{type: Accepted, status: "True", observedGeneration: 1}]}}
    Gateway shop/edge:
      problems: []
      status:
        addresses: [{type: IPAddress, value: 10.0.0.1}]
        listeners: [{name: http, attachedRoutes: 0, supportedKinds: [{kind: HTTPRoute}, {kind: GRPCRoute}]}, {name: https}]
      resources:
      - {kind: Secret, spec: {data: {value: "-----BEGIN CERTIFICATE-----\nY2hhaW4=\n-----END CERTIFICATE-----\n"}}}
      - metadata: {name: edge-#.octelium-routes}
        spec:
          listeners:
          - {name: http, port: 80, isTLS: null}
          - {name: https, port: 443, hostname: "*.example.org", isTLS: true, certificates: [tls-edge-#.octelium-routes]}
      front:
        metadata:
          namespace: shop
          labels: {team: shop, gateway.networking.k8s.io/gateway-name: edge}
          annotations: {cloud: internal}
          ownerReferences: [{kind: Gateway, name: edge}]
        spec: {type: LoadBalancer, loadBalancerIP: 10.0.0.1, selector: null, ports: [{port: 80}, {port: 443}]}

- name: another controller's objects are left alone
  objects:
  - {is: GatewayClass foreign, spec: {controllerName: example.org/other}}
  - {is: Gateway shop/foreign, spec: {gatewayClassName: foreign, listeners: [{name: http, port: 80, protocol: HTTP}]}}
  - {is: HTTPRoute shop/web, spec: {parentRefs: [{name: foreign}, {name: absent}], rules: [{}]}}
  expect:
    GatewayClass foreign: {status: null}
    Gateway shop/foreign: {status: null, resources: [], front: null}
    HTTPRoute shop/web: {status: null, resources: []}

- name: other controllers' conditions and entries stay where they are, and our stale ones go
  objects:
  - is: Gateway shop/shared
    spec: {gatewayClassName: octelium, listeners: [{name: http, port: 80, protocol: HTTP}]}
    status:
      conditions: [{type: Accepted, status: Unknown, reason: Pending}, {type: Audited, status: "True", reason: Audited, observedGeneration: 0}]
      listeners: [{name: http, conditions: [{type: Audited, status: "True", reason: Audited}, {type: Conflicted, status: "True", reason: Old}]}]
  - is: HTTPRoute shop/shared
    spec: {parentRefs: [{name: shared}], rules: [{}]}
    status: {parents: [{controllerName: octelium.com/gateway, parentRef: {name: gone}}, {controllerName: example.org/other, parentRef: {name: shared}}]}
  expect:
    Gateway shop/shared:
      status:
        conditions: [{type: Accepted, status: "True"}, {type: Audited, observedGeneration: 0}, {type: Programmed}, {type: ResolvedRefs}]
        listeners: [{conditions: [{type: Audited}, {type: Accepted}, {type: Programmed}, {type: ResolvedRefs}]}]
    HTTPRoute shop/shared:
      status:
        parents:
        - {controllerName: example.org/other, conditions: null}
        - {controllerName: octelium.com/gateway, parentRef: {group: gateway.networking.k8s.io, kind: Gateway, name: shared, namespace: null}}

- name: an invalid listener spoils no other, and its requests go to no other
  objects:
  - is: Secret shop/mismatch
    stringData:
      tls.crt: "-----BEGIN CERTIFICATE-----\nY2hhaW4=\n-----END CERTIFICATE-----\n"
      tls.key: "-----BEGIN PRIVATE KEY-----\nb3RoZXI=\n-----END PRIVATE KEY-----\n"
  - is: Gateway shop/edge
    spec:
      gatewayClassName: octelium
      listeners:
      - {name: any, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: certificate}]}}
      - {name: mismatch, port: 443, protocol: HTTPS, hostname: a.org, tls: {certificateRefs: [{name: mismatch}]}}
      - {name: foreign, port: 444, protocol: HTTPS, tls: {certificateRefs: [{name: certificate, namespace: other}]}}
      - {name: options, port: 445, protocol: HTTPS, tls: {certificateRefs: [{name: certificate}], options: {example.org/ciphers: weak}}}
      - {name: filters, port: 81, protocol: HTTP, filters: {requests: []}}
      - {name: kinds, port: 80, protocol: HTTP, allowedRoutes: {kinds: [{kind: TCPRoute}, {kind: GRPCRoute}]}}
      - {name: tcp, port: 80, protocol: TCP}
  - {is: HTTPRoute shop/web, spec: {parentRefs: [{name: edge, sectionName: foreign}], rules: [{}]}}
  expect:
    Gateway shop/edge:
      problems:
      - Accepted=True ListenersNotValid
      - ResolvedRefs=False ListenersNotResolved
      - "mismatch: Programmed=False Invalid"
      - "mismatch: ResolvedRefs=False InvalidCertificateRef"
      - "foreign: Programmed=False Invalid"
      - "foreign: ResolvedRefs=False RefNotPermitted"
      - "options: Accepted=False UnsupportedValue"
      - "options: Programmed=False Invalid"
      - "filters: Accepted=False UnsupportedValue"
      - "filters: Programmed=False Invalid"
      - "kinds: ResolvedRefs=False InvalidRouteKinds"
      - "tcp: Accepted=False UnsupportedProtocol"
      - "tcp: Programmed=False Invalid"
      status: {listeners: [{}, {}, {attachedRoutes: 1}, {}, {}, {supportedKinds: [{kind: GRPCRoute}]}, {supportedKinds: []}]}
      resources: [{kind: Secret}, {spec: {listeners: [{name: kinds}, {name: any}, {name: mismatch (invalid), certificates: null}]}}]

- name: a Gateway that can't be had as it is written isn't served
  objects:
  - is: Gateway shop/parameters
    spec: {gatewayClassName: octelium, infrastructure: {parametersRef: {kind: X, name: x}}, listeners: [{name: a, port: 80, protocol: HTTP}]}
  - is: Gateway shop/named
    spec: {gatewayClassName: octelium, addresses: [{type: NamedAddress, value: x}], listeners: [{name: a, port: 80, protocol: HTTP}]}
  - is: Gateway shop/two
    spec: {gatewayClassName: octelium, addresses: [{value: 10.0.0.1}, {value: 10.0.0.2}], listeners: [{name: a, port: 80, protocol: HTTP}]}
  - is: Gateway shop/clash
    spec: {gatewayClassName: octelium, listeners: [{name: a, port: 80, protocol: HTTP}, {name: b, port: 80, protocol: HTTP}]}
  expect:
    Gateway shop/parameters: {problems: [Accepted=False InvalidParameters, Programmed=False Invalid, "a: Programmed=False Invalid"], resources: [], front: null}
    Gateway shop/named: {status: {conditions: [{reason: UnsupportedAddress}, {}, {}], addresses: []}, front: null}
    Gateway shop/two: {status: {conditions: [{reason: Accepted}, {reason: AddressNotUsable}, {}]}, front: null}
    Gateway shop/clash:
      status: {conditions: [{status: "False", reason: ListenersNotValid}, {}, {}], listeners: [{conditions: [{reason: HostnameConflict}, {}, {}, {}]}, {}]}
      resources: []

- name: callers' certificates are checked port by port, and never less than was asked
  objects:
  - is: Gateway shop/edge
    spec:
      gatewayClassName: octelium
      tls:
        frontend:
          default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}], mode: AllowInsecureFallback}}
          perPort:
          - {port: 444, tls: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: absent}]}}}
          - {port: 445, tls: {}}
      listeners:
      - {name: checked, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: certificate}]}}
      - {name: broken, port: 444, protocol: HTTPS, tls: {certificateRefs: [{name: certificate}]}}
      - {name: wide, port: 445, protocol: HTTPS, hostname: "*.a.org", tls: {certificateRefs: [{name: certificate}]}}
      - {name: narrow, port: 445, protocol: HTTPS, hostname: x.y.a.org, tls: {certificateRefs: [{name: certificate}]}}
      - {name: apart, port: 445, protocol: HTTPS, hostname: a.org, tls: {certificateRefs: [{name: certificate}]}}
  expect:
    Gateway shop/edge:
      problems:
      - Accepted=True ListenersNotValid
      - ResolvedRefs=False ListenersNotResolved
      - InsecureFrontendValidationMode=True ConfigurationChanged
      - "broken: Accepted=False NoValidCACertificate"
      - "broken: Programmed=False Invalid"
      - "broken: ResolvedRefs=False InvalidCACertificateRef"
      - "wide: OverlappingTLSConfig=True OverlappingHostnames"
      - "narrow: OverlappingTLSConfig=True OverlappingHostnames"
      resources:
      - {kind: Secret}
      - spec: {listeners: [{name: checked, clientValidation: {isOptional: true}}, {name: wide, clientValidation: null}, {name: apart}, {name: narrow}]}

- name: ListenerSets join their Gateway if it allows them, and the older one wins a conflict
  objects:
  - is: Gateway shop/edge
    spec:
      gatewayClassName: octelium
      allowedListeners: {namespaces: {from: Selector, selector: {matchExpressions: [{key: tier, operator: In, values: [front]}]}}}
      listeners: [{name: http, port: 80, protocol: HTTP}]
  - is: ListenerSet shop/older
    metadata: {creationTimestamp: "2025-01-01T00:00:00Z"}
    spec: {parentRef: {name: edge}, listeners: [{name: http, port: 80, protocol: HTTP, hostname: a.org}, {name: tcp, port: 80, protocol: TCP}]}
  - {is: ListenerSet shop/newer, spec: {parentRef: {name: edge}, listeners: [{name: http, port: 80, protocol: HTTP, hostname: a.org}]}}
  - {is: ListenerSet other/stranger, spec: {parentRef: {name: edge, namespace: shop}, listeners: [{name: http, port: 81, protocol: HTTP}]}}
  - {is: HTTPRoute shop/web, spec: {parentRefs: [{kind: ListenerSet, name: older}], rules: [{}]}}
  - {is: HTTPRoute other/web, spec: {parentRefs: [{kind: ListenerSet, name: stranger}], rules: [{}]}}
  expect:
    Gateway shop/edge:
      problems: []
      status: {attachedListenerSets: 1, listeners: [{attachedRoutes: 0}]}
      resources: [{spec: {listeners: [{name: http}, {name: shop/older/http, hostname: a.org}]}}]
    ListenerSet shop/older:
      problems:
      - Accepted=True ListenersNotValid
      - "tcp: Accepted=False ProtocolConflict"
      - "tcp: Programmed=False ProtocolConflict"
      - "tcp: Conflicted=True ProtocolConflict"
      status: {listeners: [{attachedRoutes: 1}, {attachedRoutes: 0}]}
    ListenerSet shop/newer:
      problems:
      - Accepted=False ListenersNotValid
      - Programmed=False ListenersNotValid
      - "http: Accepted=False HostnameConflict"
      - "http: Programmed=False HostnameConflict"
      - "http: Conflicted=True HostnameConflict"
    ListenerSet other/stranger: {problems: [Accepted=False NotAllowed, Programmed=False NotAllowed]}
    HTTPRoute shop/web: {resources: [{spec: {route: {parents: [{service: edge-#.octelium-routes, listeners: [shop/older/http]}]}}}]}
    HTTPRoute other/web: {problems: ["stranger: Accepted=False NoMatchingParent"], resources: []}
