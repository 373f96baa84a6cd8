- id: P-01 no policy anywhere
  policies: []
  expect: {effect: NONE}
- id: P-02
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: 1 == 1}}]}}]
  expect: {effect: ALLOW, by: svc}
- id: P-03 a disabled policy contributes nothing
  policies: [{owner: svc, spec: {isDisabled: true, rules: [{effect: ALLOW, condition: {match: 1 == 1}}]}}]
  expect: {effect: NONE}
- id: P-04
  policies: [{owner: svc, spec: {isDisabled: false, rules: [{effect: ALLOW, condition: {match: 1 == 1}}]}}]
  expect: {effect: ALLOW}
- id: P-05
  policies:
  - owner: svc
    spec:
      rules:
      - effect: ALLOW
        condition: {all: {of: [{match: ctx.user.metadata.name == "john"}, {match: ctx.user.metadata.uid == "u-1"}]}}
  expect: {effect: ALLOW}
- id: P-06
  policies:
  - owner: svc
    spec:
      attrs: {k1: v1, k2: v2}
      rules:
      - effect: ALLOW
        condition: {all: {of: [{match: attrs.k1 == "v1"}, {match: 'attrs.k2 in ["v2", "v3"]'}]}}
  expect: {effect: ALLOW}
- id: P-07
  policies:
  - owner: svc
    spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}, {effect: DENY, condition: {matchAny: true}}]}
  expect: {effect: DENY, by: svc}
- id: P-08 P-14 P-18 a DENY of one source beats the ALLOW of another
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {matchAny: true}}]}}
  - {owner: group, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc}
- id: P-09 P-12 P-13 P-17 P-19 an ALLOW of any source is enough
  policies: [{owner: group, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}]
  expect: {effect: ALLOW, by: group}
- id: P-11
  policies:
  - {owner: group, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {owner: user, spec: {rules: [{effect: DENY, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: user}
- id: P-15
  policies: [{name: pol, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}]
  expect: {effect: ALLOW, by: pol}
- id: P-16
  policies:
  - {name: pol, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc}
- id: P-20
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, condition: {matchAny: true}}
      - {effect: DENY, condition: {matchAny: true}}
  expect: {effect: DENY, priority: 0}
- id: P-21
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, condition: {matchAny: true}}
      - {effect: DENY, condition: {matchAny: true}}
      - {effect: ALLOW, priority: -1, condition: {matchAny: true}}
  expect: {effect: ALLOW, priority: -1}
- id: P-22
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, condition: {matchAny: true}}
      - {effect: DENY, condition: {matchAny: true}}
      - {effect: ALLOW, priority: -1, condition: {matchAny: true}}
      - {effect: DENY, priority: -1, condition: {matchAny: true}}
  expect: {effect: DENY, priority: -1}
- id: P-23
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, priority: 2, condition: {matchAny: true}}
      - {effect: ALLOW, priority: -1, condition: {matchAny: true}}
      - {effect: DENY, priority: -1, condition: {matchAny: true}}
  expect: {effect: DENY, priority: -1}
- id: P-24
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, priority: 2, condition: {matchAny: true}}
      - {effect: DENY, priority: -1, condition: {matchAny: true}}
  - {owner: other, spec: {rules: [{effect: ALLOW, priority: -2, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, priority: -2, by: other}
- id: P-25 the same policy twice
  policies:
  - {name: pol, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {name: pol, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, by: pol}
- id: P-27
  policies: [{name: pol, spec: {rules: [{name: main, priority: -1, effect: ALLOW, condition: {matchAny: true}}]}}]
  expect: {effect: ALLOW, rule: main, priority: -1}
- id: the ends of the priorities
  policies:
  - owner: svc
    spec:
      rules:
      - {name: weakest, effect: DENY, priority: 4, condition: {matchAny: true}}
      - {name: strongest, effect: ALLOW, priority: -4, condition: {matchAny: true}}
  expect: {effect: ALLOW, rule: strongest}
- id: a priority beyond the ends
  policies: [{owner: svc, spec: {rules: [{effect: DENY, priority: 5, condition: {matchAny: true}}]}}]
  expect: {refused: "spec.rules[0].priority: the priority must be from -4 to 4"}
- id: an effect must be set
  policies: [{owner: svc, spec: {rules: [{condition: {matchAny: true}}]}}]
  expect: {refused: "spec.rules[0].effect: the effect must be ALLOW or DENY"}

- id: E-01 a parent's rule decides
  policies:
  - {name: p2.p1, spec: {}}
  - {name: p1, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, by: p1}
- id: E-02 a parent has its own attrs
  policies:
  - {name: p2.p1, spec: {attrs: {k1: other}}}
  - {name: p1, spec: {attrs: {k1: v11}, rules: [{effect: ALLOW, condition: {match: attrs.k1 == "v11"}}]}}
  expect: {effect: ALLOW, by: p1}
- id: E-03
  policies:
  - name: p1
    spec:
      enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}]
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: NONE}
- id: E-04
  policies:
  - name: p1
    spec:
      attrs: {k1: v12}
      enforcementRules: [{effect: IGNORE, condition: {match: attrs.k1 == "v12"}}]
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: NONE}
- id: E-05
  policies:
  - name: p1
    spec:
      enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}, {effect: ENFORCE, condition: {matchAny: true}}]
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: ALLOW}
- id: E-06
  policies:
  - name: p2.p1
    spec: {enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}], rules: [{effect: DENY, condition: {matchAny: true}}]}
  - {name: p1, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, by: p1}
- id: E-07
  policies:
  - {name: p2.p1, spec: {enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}]}}
  - name: p1
    spec: {enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}], rules: [{effect: ALLOW, condition: {matchAny: true}}]}
  expect: {effect: NONE}
- id: E-08
  policies:
  - name: p1
    spec: {enforcementRules: [{effect: ENFORCE, condition: {matchAny: false}}], rules: [{effect: ALLOW, condition: {matchAny: true}}]}
  expect: {effect: ALLOW}
- id: an IGNORE rule that fails doesn't lose a DENY
  policies:
  - name: p1
    spec:
      enforcementRules: [{effect: IGNORE, condition: {match: attrs.n / 0 == 1}}]
      attrs: {n: text}
      rules: [{effect: DENY, condition: {matchAny: true}}]
  - {owner: svc, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: p1}
- id: an ENFORCE rule that fails enforces
  policies:
  - name: p1
    spec:
      enforcementRules:
      - {effect: IGNORE, condition: {matchAny: true}}
      - {effect: ENFORCE, condition: {match: 1 / 0 == 1}}
      rules: [{effect: DENY, condition: {matchAny: true}}]
  - {owner: svc, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: p1}
- id: an ENFORCE rule that fails opens nothing
  policies:
  - name: p1
    spec:
      enforcementRules:
      - {effect: IGNORE, condition: {matchAny: true}}
      - {effect: ENFORCE, condition: {match: 1 / 0 == 1}}
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: NONE}
- id: an ENFORCE rule that fails takes nothing from the next one
  policies:
  - name: p1
    spec:
      enforcementRules:
      - {effect: ENFORCE, condition: {match: 1 / 0 == 1}}
      - {effect: IGNORE, condition: {matchAny: true}}
      - {effect: ENFORCE, condition: {matchAny: true}}
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: ALLOW}
- id: an ENFORCE rule with a missing key doesn't enforce
  policies:
  - name: p1
    spec:
      enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}, {effect: ENFORCE, condition: {match: attrs.nothing}}]
      rules: [{effect: ALLOW, condition: {matchAny: true}}]
  expect: {effect: NONE}
- id: an enforcement effect must be set
  policies: [{name: p1, spec: {enforcementRules: [{condition: {matchAny: true}}]}}]
  expect: {refused: "spec.enforcementRules[0].effect: the effect must be ENFORCE or IGNORE"}

- id: C-01 a rule without a condition never matches
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW}, {effect: DENY, condition: {}}]}}]
  expect: {effect: NONE}
- id: C-02
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {matchAny: false}}]}}]
  expect: {effect: NONE}
- id: C-03
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: 2 > 1}}]}}]
  expect: {effect: ALLOW}
- id: C-03 literal
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: "true"}}]}}]
  expect: {effect: ALLOW}
- id: C-04
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: "  "}}]}}]
  expect: {refused: "spec.rules[0].condition.match:1:1: the expression is empty"}
- id: C-05 not true
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {not: 2 > 1}}]}}]
  expect: {effect: NONE}
- id: C-05 not false
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {not: 2 < 1}}]}}]
  expect: {effect: ALLOW}
- id: C-06 all true
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {all: {of: [{match: "true"}, {matchAny: true}]}}}]}}]
  expect: {effect: ALLOW}
- id: C-06 one false
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {all: {of: [{match: "true"}, {match: "false"}]}}}]}}]
  expect: {effect: NONE}
- id: C-07 empty
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {all: {of: []}}}]}}]
  expect: {effect: NONE}
- id: C-07 C-15 an empty child
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {all: {of: [{matchAny: true}, {}]}}}]}}]
  expect: {effect: NONE}
- id: C-08 one true
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {any: {of: [{match: "false"}, {match: "true"}]}}}]}}]
  expect: {effect: ALLOW}
- id: C-08 none true
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {any: {of: [{match: "false"}, {match: "false"}]}}}]}}]
  expect: {effect: NONE}
- id: C-08 empty
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {any: {}}}]}}]
  expect: {effect: NONE}
- id: C-09 all false
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {none: {of: [{match: "false"}, {match: "false"}]}}}]}}]
  expect: {effect: ALLOW}
- id: C-09 one true
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {none: {of: [{match: "false"}, {match: "true"}]}}}]}}]
  expect: {effect: NONE}
- id: C-09 empty
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {none: {}}}]}}]
  expect: {effect: NONE}
- id: C-10
  policies:
  - owner: svc
    spec:
      rules:
      - effect: ALLOW
        condition: {all: {of: [{matchAny: true}, {matchAny: true}, {any: {of: [{match: "false"}, {match: "false"}]}}]}}
  expect: {effect: NONE}
- id: C-11
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {all: {of: [{match: "true"}, {not: 2 > 3}]}}}]}}]
  expect: {effect: ALLOW}
- id: C-12
  policies:
  - owner: svc
    spec:
      rules:
      - effect: ALLOW
        condition: {none: {of: [{match: "false"}, {all: {of: [{match: "false"}, {match: "true"}]}}]}}
  expect: {effect: ALLOW}
- id: C-16
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: '"g1" in ctx.user.spec.groups'}}]}}]
  expect: {effect: ALLOW}
- id: C-17
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: ctx.service.metadata.name == "my-api.default"}}]}}]
  expect: {effect: ALLOW}
- id: opa without a module is refused
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {opa: {}}}]}}]
  expect: {refused: "spec.rules[0].condition.opa: needs `inline`"}

- id: L-01 a missing key is false
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: ctx.user.spec.attrs.none.deep == 1}}]}}]
  expect: {effect: NONE}
- id: a missing key under not is true
  policies: [{owner: svc, spec: {rules: [{effect: DENY, condition: {not: ctx.user.spec.attrs.none == 1}}]}}]
  expect: {effect: DENY}
- id: a missing key in a DENY rule is false
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: ctx.user.spec.attrs.none == 1}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, by: user}
- id: L-22 a failing rule behind a stronger DENY is never reached
  policies:
  - owner: svc
    spec:
      rules:
      - {name: stop, effect: DENY, priority: -1, condition: {matchAny: true}}
      - {effect: ALLOW, condition: {match: 1 / 0 == 1}}
  expect: {effect: DENY, rule: stop}
- id: L-23
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: DENY, condition: {match: 1 / 0 == 1}}
      - {effect: ALLOW, priority: -1, condition: {matchAny: true}}
  expect: {effect: ALLOW, priority: -1}
- id: L-24 an ALLOW rule that fails doesn't match, and is reported
  policies: [{owner: svc, spec: {rules: [{name: bad, effect: ALLOW, condition: {match: 1 / 0 == 1}}]}}]
  expect: {effect: NONE, failure: division by zero}
- id: L-24 a DENY rule that fails denies
  policies:
  - {owner: svc, spec: {rules: [{name: bad, effect: DENY, condition: {match: ctx.user.spec.attrs.nested > 1}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, rule: bad, error: "not defined for values of these types"}
- id: a DENY rule that fails under not denies
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {not: 1 / 0 == 1}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: division by zero}
- id: a DENY rule that isn't a bool denies
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: ctx.user.spec.attrs.level}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: not a bool}
- id: an error outweighs a missing key
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: attrs.none || 1 / 0 == 1}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: division by zero}
- id: an absorbed error is none
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: 1 / 0 == 1 || 1 == 1}}]}}]
  expect: {effect: ALLOW}
- id: a failing child of a condition fails the DENY rule
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {all: {of: [{match: 1 / 0 == 1}, {matchAny: false}]}}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: division by zero}
- id: L-21 the limit of cost denies whatever stands behind
  policies:
  - owner: svc
    spec:
      attrs: {list: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40]}
      rules:
      - name: dear
        effect: ALLOW
        condition: {match: "attrs.list.all(a, attrs.list.all(b, attrs.list.all(c, attrs.list.all(d, a + b + c + d > 0.0))))"}
      - {effect: ALLOW, priority: 1, condition: {matchAny: true}}
  expect: {effect: DENY, rule: dear, error: costs too much}
- id: L-25 a number is no condition
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: 1 + 1}}]}}]
  expect: {refused: "spec.rules[0].condition.match:1:1: a condition must be a bool, and this is int"}
- id: gRPC requests have grpc and no http
  context:
    request: {ip: 192.0.2.1, method: POST, path: /p.v1.S/GetX, grpc: {service: S, serviceFullName: p.v1.S, method: GetX, package: p.v1}}
  policies:
  - owner: svc
    spec:
      rules:
      - effect: ALLOW
        condition:
          match: ctx.request.grpc.method.startsWith("Get") && ctx.request.grpc.http.method == "POST" && !has(ctx.request.http) && has(ctx.request.grpc)
      - {effect: DENY, priority: -1, condition: {match: ctx.request.http.method == "POST"}}
  expect: {effect: ALLOW}
- id: nothing is known of an anonymous caller
  context: {request: {method: GET}}
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: DENY, condition: {match: "true in ctx.user.spec.groups.map(g, g == 'x')"}}
      - {effect: ALLOW, condition: {match: "!has(ctx.user) && !has(ctx.session) && !has(ctx.device)"}}
  expect: {effect: ALLOW}
- id: a body that isn't shown is no missing body for a DENY rule
  context: {request: {method: POST, unread: true}}
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: ctx.request.http.bodyMap.role == "admin"}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: not shown to rules}
- id: nor for one that asks whether there is one
  context: {request: {method: POST, unread: true}}
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: has(ctx.request.http.body)}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: not shown to rules}
- id: nor for an ALLOW rule
  context: {request: {method: POST, unread: true}}
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {not: ctx.request.http.bodyMap.role == "admin"}}]}}]
  expect: {effect: NONE, failure: not shown to rules}
- id: nor for one that takes the whole request
  context: {request: {method: POST, unread: true}}
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: '!json.marshal(ctx.request.http).contains("admin")'}}]}}]
  expect: {effect: NONE, failure: not shown to rules}
- id: a length that isn't known isn't small
  context: {request: {method: POST}}
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: ctx.request.http.size > 1000}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: svc, error: not shown to rules}
- id: no body is a missing key
  context: {request: {method: GET, size: 0}}
  policies:
  - {owner: svc, spec: {rules: [{effect: DENY, condition: {match: ctx.request.http.bodyMap.role == "admin"}}]}}
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {match: "!has(ctx.request.http.body)"}}]}}
  expect: {effect: ALLOW, by: user}
- id: what stands before a dear term guards it
  policies:
  - owner: svc
    spec:
      attrs: {list: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40]}
      rules:
      - effect: DENY
        condition: {match: 'ctx.request.http.method == "PURGE" && attrs.list.all(a, attrs.list.all(b, attrs.list.all(c, attrs.list.all(d, a + b + c + d > 0.0))))'}
      - {effect: ALLOW, condition: {matchAny: true}}
  expect: {effect: ALLOW}
- id: what stands before a failing condition guards it
  policies:
  - owner: svc
    spec:
      rules:
      - effect: DENY
        condition: {all: {of: [{match: ctx.request.http.method == "DELETE"}, {match: ctx.user.spec.attrs.level.x == 1}]}}
      - {effect: ALLOW, condition: {matchAny: true}}
  expect: {effect: ALLOW}
- id: a digit is one of ten
  context: {request: {method: GET, path: /, query: {id: ["\u0661"]}}}
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: 'ctx.request.http.queryParams.id.matches("^\\d+$")'}}]}}]
  expect: {effect: NONE}
- id: requests to models have llm and http
  context: &llm
    request:
      method: POST
      llm: {protocol: OPENAI, model: fast, stream: false, maxOutputTokens: 100, toolNames: [read, web_search], maxCost: 0.75}
  policies:
  - owner: svc
    spec:
      rules:
      - effect: ALLOW
        condition:
          match: ctx.request.llm.model in ["fast"] && ctx.request.llm.http.method == ctx.request.http.method && has(ctx.request.llm) && !has(ctx.request.llm.stream)
  expect: {effect: ALLOW}
- id: a rule reads the tools and the cost of a request to a model
  context: *llm
  policies:
  - owner: svc
    spec:
      rules:
      - {effect: ALLOW, condition: {matchAny: true}}
      - {name: dear, effect: DENY, condition: {match: 'ctx.request.llm.toolNames.exists(t, t.startsWith("web_")) && ctx.request.llm.maxCost > 0.5'}}
  expect: {effect: DENY, rule: dear}
- id: other requests have no llm
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: '!has(ctx.request.llm)'}}]}}]
  expect: {effect: ALLOW}
- id: a DENY rule on the model denies other requests
  policies: [{owner: svc, spec: {rules: [{effect: DENY, condition: {not: ctx.request.llm.model == "fast"}}]}}]
  expect: {effect: DENY}
- id: a misspelled member of llm is refused
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: ctx.request.llm.modle == "fast"}}]}}]
  expect: {refused: modle}
- id: a rule with approval asks, also beside one that allows everything
  policies:
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{name: ask, effect: ALLOW, approval: {}, condition: {match: ctx.user.metadata.name == "john"}}]}}
  expect: {effect: APPROVAL, rule: ask}
- id: a rule with approval that doesn't match asks nothing
  policies:
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{effect: ALLOW, approval: {}, condition: {match: ctx.user.metadata.name == "ann"}}]}}
  expect: {effect: ALLOW, by: user}
- id: every matching rule with approval of one priority asks
  policies:
  - {owner: user, spec: {rules: [{name: own, effect: ALLOW, approval: {}, condition: {matchAny: true}}]}}
  - owner: svc
    spec:
      rules:
      - {name: finance, effect: ALLOW, approval: {group: finance}, condition: {matchAny: true}}
      - {name: later, effect: ALLOW, priority: 1, approval: {group: board}, condition: {matchAny: true}}
  expect: {effect: APPROVAL, rule: finance own}
- id: an ALLOW rule with a lower priority exempts from approval
  policies:
  - {owner: user, spec: {rules: [{effect: ALLOW, priority: -1, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{effect: ALLOW, approval: {}, condition: {matchAny: true}}]}}
  expect: {effect: ALLOW, by: user}
- id: nobody can approve what is denied
  policies:
  - {owner: user, spec: {rules: [{effect: DENY, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{effect: ALLOW, approval: {}, condition: {matchAny: true}}]}}
  expect: {effect: DENY, by: user}
- id: a rule with approval that fails denies
  policies:
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - {owner: svc, spec: {rules: [{name: ask, effect: ALLOW, approval: {}, condition: {match: int(ctx.user.metadata.name) > 100}}]}}
  expect: {effect: DENY, rule: ask, error: ""}
- id: a policy that is ignored asks for no approval
  policies:
  - {owner: user, spec: {rules: [{effect: ALLOW, condition: {matchAny: true}}]}}
  - owner: svc
    spec:
      enforcementRules: [{effect: IGNORE, condition: {matchAny: true}}]
      rules: [{effect: ALLOW, approval: {}, condition: {matchAny: true}}]
  expect: {effect: ALLOW, by: user}
- id: a request without an operation has no openapi
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: '!has(ctx.request.openapi)'}}]}}]
  expect: {effect: ALLOW}
- id: a misspelled member of openapi is refused
  policies: [{owner: svc, spec: {rules: [{effect: ALLOW, condition: {match: ctx.request.openapi.operationId == "a"}}]}}]
  expect: {refused: operationId}
