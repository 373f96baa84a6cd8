apiVersion: core/v1
kind: Policy
metadata:
  name: allow-all
spec:
  rules:
  - name: main
    condition:
      matchAny: true
    effect: ALLOW
---
apiVersion: core/v1
kind: Policy
metadata:
  name: deny-all
spec:
  rules:
  - name: main
    condition:
      matchAny: true
    effect: DENY
---
apiVersion: core/v1
kind: Policy
metadata:
  name: octelium-api-full-access
spec:
  rules:
  - name: main
    condition:
      match: 'ctx.namespace.metadata.name == "octelium-api" && ctx.service.spec.mode == "GRPC"'
    effect: ALLOW
    priority: -1
---
apiVersion: core/v1
kind: Policy
metadata:
  name: octelium-api-read-only
spec:
  rules:
  - name: main
    condition:
      match: '["Get", "List", "Wait"].exists(verb, ctx.request.grpc.method.startsWith(verb))'
    effect: ALLOW
    priority: -1
  - name: others
    condition:
      matchAny: true
    effect: DENY
  enforcementRules:
  - condition:
      not: 'ctx.namespace.metadata.name == "octelium-api" && ctx.service.spec.mode == "GRPC"'
    effect: IGNORE
  - condition:
      match: 'ctx.request.grpc.package == "octelium.api.main.auth.v1" || ctx.request.grpc.package == "octelium.api.main.user.v1"'
    effect: IGNORE
  - condition:
      match: 'ctx.request.grpc.package in ["grpc.reflection.v1", "grpc.reflection.v1alpha", "grpc.health.v1"]'
    effect: IGNORE
---
apiVersion: core/v1
kind: Policy
metadata:
  name: http-read-only
spec:
  rules:
  - name: main
    condition:
      match: 'ctx.request.http.method in ["GET", "HEAD", "OPTIONS"]'
    effect: ALLOW
    priority: -1
  - name: others
    condition:
      matchAny: true
    effect: DENY
  enforcementRules:
  - condition:
      not: 'ctx.service.spec.mode == "HTTP" || ctx.service.spec.mode == "WEB"'
    effect: IGNORE
---
apiVersion: core/v1
kind: User
metadata:
  name: root
spec:
  type: WORKLOAD
---
apiVersion: core/v1
kind: Service
metadata:
  name: rules.default
spec:
  mode: HTTP
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - condition:
            matchAny: true
          effect: ALLOW
        - condition:
            match: 'ctx.request.http.path.matches(''(?x) ^ /cel $'')'
          effect: DENY
        - condition:
            opa:
              inline: |
                package octelium.condition
                match if regex.match(`^/rego$`, input.ctx.request.http.path)
          effect: DENY
    enableAnonymous: true
  config:
    http:
      response:
        direct:
          statusCode: 200
          inline: ok
      plugins:
      - name: script
        condition:
          matchAny: true
        lua:
          inline: |
            function onRequest(ctx)
              if ctx.request.http.path == "/lua" then octelium.req.exit(418) end
              if ctx.request.http.path == "/never" then unknownFunction() end
            end
  isPublic: true
  isAnonymous: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: my-api.default
spec:
  mode: HTTP
  config:
    upstream:
      url: https://api.example.com
    http:
      plugins:
      - name: minute-rate-limit
        condition:
          matchAny: true
        rateLimit:
          limit: '100'
          window:
            minutes: 2
      - name: hour-rate-limit
        condition:
          matchAny: true
        rateLimit:
          limit: '1000'
          window:
            hours: 6
      - name: rate-limit-sensitive
        condition:
          match: 'ctx.request.http.path.startsWith("/sensitive")'
        rateLimit:
          limit: '10'
          window:
            minutes: 1
      - name: validate-users
        condition:
          match: 'ctx.request.http.path == "/users" && ctx.request.http.method in ["POST", "PUT"]'
        jsonSchema:
          inline: '{"type":"object","required":["name"],"properties":{"name":{"type":"string","minLength":1}}}'
      - name: validate-groups
        condition:
          match: 'ctx.request.http.path == "/groups" && ctx.request.http.method in ["POST", "PUT"]'
        jsonSchema:
          inline: '{"type":"object","required":["members"],"properties":{"members":{"type":"array"}}}'
      - name: drop-php
        condition:
          match: 'ctx.request.http.path.toLower().endsWith(".php")'
        direct:
          statusCode: 400
          body:
            inline: '{"error": "invalid path"}'
  isPublic: true
---
apiVersion: core/v1
kind: Service
metadata:
  name: safe-api.default
spec:
  mode: HTTP
  config:
    upstream:
      url: https://api.example.com
    http:
      plugins:
      - name: main
        condition:
          matchAny: true
        lua:
          inline: |
            function onRequest(ctx)
              local body = json.decode(octelium.req.getRequestBody())

              if body.age > 100 or body.age < 18 then
                octelium.req.exit(400)
              end

              if strings.lenUnicode(body.user.name) > 100 then
                octelium.req.exit(400)
              end

              body.email = ctx.user.spec.email
              body.isBrowser = ctx.session.status.isBrowser

              if strings.toLower(body.action) == "create" then
                local c = http.client()
                c:setBaseURL("http://rate-limiting.default.svc")
                local req = c:request()
                local bodyReq = {}
                bodyReq.userUID = ctx.user.metadata.uid
                req:setBody(json.encode(bodyReq))
                local resp, err = req:post("/v1/check")
                if err then
                  octelium.req.exit(500)
                  return
                end

                if resp:code() == 200 then
                  local apiResp = json.decode(resp:body())
                  if not apiResp.isRateLimited then
                    octelium.req.exit(429)
                    return
                  end
                end
              end

              octelium.req.setRequestBody(json.encode(body))
            end

            function onResponse(ctx)
              octelium.req.deleteResponseHeader("X-Internal")
              octelium.req.setResponseHeader("X-User-Uid", ctx.user.metadata.uid)
            end
  isPublic: true
---
apiVersion: core/v1
kind: Credential
metadata:
  name: root-init
spec:
  type: AUTH_TOKEN
  user: root
  expiresAt: '2027-06-24T11:16:48.598757223Z'
  sessionType: CLIENT
  authorization:
    inlinePolicies:
    - name: allow-all
      spec:
        rules:
        - name: main
          condition:
            matchAny: true
          effect: ALLOW
---
apiVersion: core/v1
kind: ClusterConfig
metadata:
  name: default
spec: {}
