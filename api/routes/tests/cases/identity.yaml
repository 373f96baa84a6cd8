- name: a Policy or RouteFilter puts its rule behind log-in
  objects:
  - is: RouteFilter shop/strict
    spec:
      policies: [employees]
      authentication: {minAAL: AAL2}
      plugins:
      - {name: flood, phase: PRE_AUTH, condition: {matchAny: true}, rateLimit: {limit: 100, window: {seconds: 1}, key: {eval: ctx.request.ip}}}
      - {name: fair, condition: {matchAny: true}, rateLimit: {limit: 5, window: {seconds: 1}}}
  - is: HTTPRoute shop/web
    spec:
      parentRefs: [{name: edge}]
      rules:
      - backendRefs: [{name: web, port: 80}]
      - filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: employees}}]
        backendRefs: [{name: web, port: 80}]
      - filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: strict}}]
        backendRefs: [{name: web, port: 80}, {name: web, port: 81}]
  expect:
    HTTPRoute shop/web:
      problems: []
      resources:
      - spec: {isAnonymous: true, authorization: null}
      - spec: {isAnonymous: null, authorization: {policies: [employees]}, route: {rules: [{index: 1}]}}
      - spec:
          authentication: {minAAL: AAL2}
          config: {http: {plugins: [{name: flood}, {name: fair}]}}
          dynamicConfig: {configs: [{http: {plugins: [{name: fair}]}}]}

- name: a filter that doesn't resolve, or reaches too far, closes its rule
  objects:
  - {is: RouteFilter shop/misspelt, spec: {policy: [employees]}}
  - {is: RouteFilter shop/reaching, spec: {plugins: [{name: out, extProc: {address: "vault.vault:8200"}}]}}
  - {is: RouteFilter shop/early, spec: {plugins: [{name: page, phase: PRE_AUTH, direct: {statusCode: 200}}]}}
  - {is: RouteFilter shop/bearer, spec: {policies: [employees], authentication: {bearerProviders: [github]}}}
  - {is: RouteFilter shop/open, spec: {authentication: {minAAL: AAL2}}}
  - is: HTTPRoute shop/web
    spec:
      parentRefs: [{name: edge}]
      rules:
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.io, kind: Policy, name: employees}}], backendRefs: [{name: web, port: 80}]}
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: staff.pay}}], backendRefs: [{name: web, port: 80}]}
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: misspelt}}], backendRefs: [{name: web, port: 80}]}
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: reaching}}], backendRefs: [{name: web, port: 80}]}
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: early}}], backendRefs: [{name: web, port: 80}]}
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: bearer}}], backendRefs: [{name: web, port: 80}]}
  - is: HTTPRoute shop/misplaced
    spec:
      parentRefs: [{name: edge}]
      rules:
      - backendRefs: [{name: web, port: 80, filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: employees}}]}]
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: RouteFilter, name: open}}], backendRefs: [{name: web, port: 80}]}
  expect:
    HTTPRoute shop/web:
      problems: ["edge: ResolvedRefs=False InvalidKind"]
      resources: [{spec: {isAnonymous: null, config: null, route: {rules: [{}, {}, {}, {}, {}, {}]}}}]
    HTTPRoute shop/misplaced: {problems: ["edge: Accepted=False UnsupportedValue"], resources: [{spec: {config: null}}]}

- name: a class demands log-in of all its routes, and none widens that
  objects:
  - {is: RouteFilter octelium/internal, spec: {policies: [employees]}}
  - is: GatewayClass octelium
    spec: {controllerName: octelium.com/gateway, parametersRef: {group: octelium.com, kind: RouteFilter, name: internal, namespace: octelium}}
  - is: ReferenceGrant octelium/shop
    spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: octelium.com, kind: Service}]}
  - is: HTTPRoute shop/web
    spec:
      parentRefs: [{name: edge}]
      rules:
      - backendRefs: [{name: web, port: 80}, {group: octelium.com, kind: Service, name: demo, namespace: octelium}]
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: everybody}}], backendRefs: [{name: web, port: 80}]}
  expect:
    HTTPRoute shop/web:
      problems: ["edge: ResolvedRefs=False RefNotPermitted", "edge: PartiallyInvalid=True UnsupportedValue"]
      resources:
      - spec:
          isAnonymous: null
          authorization: {policies: [employees]}
          route: {rules: [{backends: [{error: null}, {error: "`demo` would skip the class's Policies and plugins"}]}]}
      - spec: {authorization: {policies: [employees]}, config: null}

- name: a Service of the gateway is no way around the plugins of a class
  objects:
  - {is: RouteFilter octelium/internal, spec: {plugins: [{name: stop, condition: {matchAny: true}, direct: {statusCode: 403}}]}}
  - is: GatewayClass octelium
    spec: {controllerName: octelium.com/gateway, parametersRef: {group: octelium.com, kind: RouteFilter, name: internal, namespace: octelium}}
  - is: ReferenceGrant octelium/shop
    spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: octelium.com, kind: Service}]}
  - is: HTTPRoute shop/web
    spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{group: octelium.com, kind: Service, name: ai, namespace: octelium}]}]}
  expect:
    HTTPRoute shop/web:
      problems: ["edge: ResolvedRefs=False RefNotPermitted"]
      resources: [{spec: {route: {rules: [{backends: [{service: null}]}]}}}]

- name: a class whose parameters don't resolve closes its routes
  objects:
  - {is: RouteFilter shop/internal, spec: {}}
  - is: GatewayClass octelium
    spec: {controllerName: octelium.com/gateway, parametersRef: {group: octelium.com, kind: RouteFilter, name: internal, namespace: shop}}
  - {is: HTTPRoute shop/web, spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}}
  expect:
    GatewayClass octelium: {problems: [Accepted=False InvalidParameters]}
    HTTPRoute shop/web:
      problems: ["edge: Accepted=False InvalidParameters"]
      resources:
      - spec:
          config: null
          route:
            error: "the class's `parametersRef`: it must name a RouteFilter of the group `octelium.com` in `octelium`"
            rules: [{matches: [{prefix: /}], backends: null}]

- name: a Service of the gateway is a backend by grant, and takes only a new path
  objects:
  - is: ReferenceGrant octelium/shop
    spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: octelium.com, kind: Service, name: ai}]}
  - is: HTTPRoute shop/web
    spec:
      parentRefs: [{name: edge}]
      rules:
      - matches: [{path: {value: /ai}}]
        filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /v1}}}]
        backendRefs: [{group: octelium.com, kind: Service, name: ai, namespace: octelium}]
      - backendRefs: [{group: octelium.com, kind: Service, name: ai.default, namespace: octelium}]
      - backendRefs: [{group: octelium.com, kind: Service, name: demo, namespace: octelium}, {group: octelium.com, kind: Service, name: ai}]
      - {timeouts: {request: 1s}, backendRefs: [{group: octelium.com, kind: Service, name: ai, namespace: octelium}]}
  expect:
    HTTPRoute shop/web:
      problems: ["edge: ResolvedRefs=False RefNotPermitted", "edge: PartiallyInvalid=True UnsupportedValue"]
      resources:
      - spec:
          config: {http: {path: {removePrefix: /ai, addPrefix: /v1}}}
          dynamicConfig: {configs: [{name: backend-1, http: {path: null}}]}
          route:
            rules:
            - backends: [{service: ai.default, config: null}]
            - backends: [{service: ai.default, config: backend-1}]
            - backends: [{service: null}, {service: null}]
            - backends: [{service: null}]

- name: a team's route is in its Namespace, with its Policies and Services
  objects:
  - is: HTTPRoute pay/web
    spec:
      parentRefs: [{name: edge, namespace: shop}]
      hostnames: [www.pay.org, shop.example.org]
      rules:
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: staff}}], backendRefs: [{name: web, port: 80}]}
      - backendRefs: [{group: octelium.com, kind: Service, name: own.pay}]
      - {filters: [{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: employees}}], backendRefs: [{name: web, port: 80}]}
  expect:
    HTTPRoute pay/web:
      events: [HostnameNotPermitted]
      resources:
      - {metadata: {name: web-#.pay}, spec: {authorization: {policies: [staff.pay]}, route: {hostnames: [www.pay.org]}}}
      - {spec: {route: {rules: [{backends: [{service: own.pay}]}]}}}
      - {spec: {route: {rules: [{backends: [{error: "the gateway has no Policy `employees.pay`"}]}]}}}

- name: a route gets none of the cluster's or a team's hosts, and not all others instead
  objects:
  - is: HTTPRoute shop/web
    spec: {parentRefs: [{name: edge}], hostnames: [gateway.example.org, wiki.example.org, www.pay.org, 10.0.0.1], rules: [{}]}
  expect:
    HTTPRoute shop/web: {problems: ["edge: Accepted=False HostnameNotPermitted"], resources: []}
