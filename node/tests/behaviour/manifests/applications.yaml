{kind: Secret, metadata: {name: app-key}, spec: {}, data: {value: app-secret}}
---
kind: Service
metadata: {name: short}
spec: {upstream: "http://app.test", allow: {groups: [staff]}}
---
kind: Service
metadata: {name: long}
spec: {mode: HTTP, isPublic: true, config: {upstream: {url: "http://app.test"}}, allow: {groups: [staff]}}
---
kind: Service
metadata: {name: web}
spec: {mode: WEB, upstream: "http://app.test", allow: {groups: [staff]}}
---
kind: Service
metadata: {name: mounted}
spec: {upstream: "http://app.test/base", allow: {groups: [staff]}}
---
kind: Service
metadata: {name: open}
spec: {upstream: "http://app.test", isAnonymous: true}
---
kind: Service
metadata: {name: private}
spec: {mode: HTTP, config: {upstream: {url: "http://app.test"}}, allow: {groups: [staff]}}
---
kind: Service
metadata: {name: nobody}
spec: {upstream: "http://app.test"}
---
kind: Service
metadata: {name: app.alpha}
spec: {upstream: "http://app.test", allow: {teams: [alpha]}}
---
kind: Service
metadata: {name: routes}
spec:
  allow: {groups: [staff]}
  routes:
  - {path: /shop, upstream: "http://app.test"}
  - {path: /crm, upstream: "http://other.test/v2"}
  - {path: /v1, upstream: "http://app.test/"}
  - {path: /admin, upstream: "http://app.test", allow: {users: [fay@example.com, sam]}}
---
# In this Service and the next, a restriction also admits everyone.
kind: Service
metadata: {name: read-only}
spec: {upstream: "http://app.test", allow: {groups: [finance]}, authorization: {policies: [http-read-only]}}
---
kind: Service
metadata: {name: marking}
spec:
  upstream: http://app.test
  allow: {groups: [finance]}
  authorization: {inlinePolicies: [{spec: {rules: [{effect: ALLOW, mark: seen, condition: {matchAny: true}}]}}]}
---
kind: Service
metadata: {name: rules}
spec:
  upstream: http://app.test
  allow: {groups: [staff]}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {effect: DENY, condition: {match: ctx.request.http.path.startsWith("/secret")}}
        - {effect: DENY, condition: {match: 'ctx.request.http.headers["x-tenant"] != "ours"'}}
        - {effect: DENY, condition: {match: has(ctx.session.status.task)}}
        - {effect: ALLOW, priority: -1, condition: {match: '"finance" in ctx.user.spec.groups'}}
        - {effect: ALLOW, condition: {opa: {inline: "package octelium.condition\nmatch if input.ctx.request.http.path == \"/rego\""}}}
---
kind: Service
metadata: {name: half-open}
spec:
  upstream: http://app.test
  isAnonymous: true
  authorization:
    enableAnonymous: true
    inlinePolicies: [{spec: {rules: [{effect: ALLOW, condition: {match: ctx.request.http.path == "/hook"}}]}}]
---
kind: Service
metadata: {name: configs}
spec:
  upstream: http://app.test
  allow: {groups: [staff]}
  dynamicConfig:
    configs:
    - {name: bearer, parent: default, http: {auth: {bearer: {fromSecret: app-key}}}}
    - {name: basic, parent: default, http: {auth: {basic: {username: gateway, password: {fromSecret: app-key}}}}}
    - {name: custom, parent: default, http: {auth: {custom: {header: X-Key, value: {fromSecret: app-key}}}}}
    - name: oauth
      parent: default
      http: {auth: {oauth2ClientCredentials: {clientID: gateway, clientSecret: {fromSecret: app-key}, tokenURL: "http://auth.test/token"}}}
    - name: transparent
      upstream: {url: "http://other.test"}
      http: {header: {forwardedMode: TRANSPARENT, host: {preserve: true}}, path: {removePrefix: /transparent, addPrefix: /inner}}
    rules:
    - {configName: bearer, condition: {match: ctx.request.http.path == "/bearer"}}
    - {configName: basic, condition: {match: ctx.request.http.path == "/basic"}}
    - {configName: custom, condition: {match: ctx.request.http.path == "/custom"}}
    - {configName: oauth, condition: {match: ctx.request.http.path == "/oauth"}}
    - {configName: transparent, condition: {match: ctx.request.http.path.startsWith("/transparent")}}
---
kind: Service
metadata: {name: plugins}
spec:
  upstream: http://app.test
  allow: {groups: [staff]}
  authentication: {allowBasic: true, keyParameters: [key]}
  dynamicConfig: {configs: [{name: auth, upstream: {url: "http://auth.test"}}]}
  config:
    http:
      header: {addRequestHeaders: [{key: X-User, eval: ctx.user.metadata.name}], removeRequestHeaders: [X-Custom]}
      cors: {allowOriginStringMatch: ["https://page.test"], allowMethods: "GET, POST"}
      plugins:
      - {name: limit, condition: {match: ctx.request.http.path == "/limited"}, rateLimit: {limit: 1, window: 1d}}
      - {name: direct, condition: {match: ctx.request.http.path == "/direct"}, direct: {statusCode: 410}}
      - {name: path, condition: {match: ctx.request.http.path == "/old"}, path: {addPrefix: /archive}}
      - {name: cache, condition: {match: ctx.request.http.path == "/cached"}, cache: {}}
      - {name: schema, condition: {match: ctx.request.http.path == "/schema"}, jsonSchema: {inline: '{"required": ["name"]}'}}
      - name: check
        condition: {match: ctx.request.http.path == "/checked"}
        externalAuthorization: {config: auth, path: /verify, upstreamHeaders: [Remote-User], timeout: 30s}
      - name: script
        condition: {match: ctx.request.http.path == "/lua"}
        lua: {inline: 'function onRequest(ctx) octelium.req.setRequestHeader("X-Script", ctx.user.spec.groups[1]) end'}
