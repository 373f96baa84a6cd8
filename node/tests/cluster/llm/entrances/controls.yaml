# The rows of entrances.txt. `Control` in controls.rs describes the fields.

none: {}

policy-header:
  rule: {effect: DENY, condition: &header {match: 'ctx.request.http.headers["user-agent"].startsWith("swordfish")'}}
policy-model:
  rule: {effect: DENY, condition: &model {match: ctx.request.llm.model == "large"}}
policy-texts:
  rule: {effect: DENY, condition: &texts {match: 'ctx.request.llm.texts.exists(text, text.contains("swordfish"))'}}
policy-body:
  rule: {effect: DENY, condition: {match: ctx.request.http.bodyMap.model == "large"}}
approval-header:
  rule: {effect: ALLOW, condition: *header, approval: {group: interns}}
approval-texts:
  rule: {effect: ALLOW, condition: *texts, approval: {group: interns}}
mark-header:
  overmarked: *header
mark-model:
  overmarked: *model
mark-computed:
  overmarked: {match: ctx.request.llm.model == "computed"}
  llm: {plugins: [{name: it, condition: *model, model: {eval: '"computed"'}}]}

pre-auth:
  plugin: {name: it, phase: PRE_AUTH, condition: *header, direct: {statusCode: 403}}
pre-auth-path:
  plugin:
    name: it
    phase: PRE_AUTH
    condition:
      match: >-
        ctx.request.http.headers["user-agent"].startsWith("swordfish")
        && ctx.request.http.path.matches("^/v1/(chat/completions|responses.*|messages)$")
    direct: {statusCode: 403}
rate-header:
  isRepeated: true
  plugin: {name: by-header, condition: *header, rateLimit: &once {mode: LOCAL, limit: 1, window: {days: 1}}}
rate-model:
  isRepeated: true
  plugin: {name: by-model, condition: *model, rateLimit: *once}
authorizer:
  plugin: {name: it, condition: &all {matchAny: true}, externalAuthorization: {config: judge}}
authorizer-prompt:
  plugin:
    name: it
    condition: &prompts {match: 'ctx.request.llm.operation in ["GENERATE", "COUNT_TOKENS"]'}
    externalAuthorization: {config: judge}
schema-prompt:
  plugin:
    name: it
    condition: *prompts
    jsonSchema:
      inline: '{"additionalProperties": {"items": {"properties": {"content": {"not": {"pattern": "swordfish"}}}}}}'
direct-texts:
  plugin: {name: it, condition: *texts, direct: {statusCode: 403}}
lua-texts:
  plugin:
    name: it
    condition: *all
    lua:
      inline: |
        function onRequest(ctx)
          for _, text in ipairs(ctx.request.llm and ctx.request.llm.texts or {}) do
            if string.find(text, "swordfish") then return octelium.req.exit(403) end
          end
        end
lua-body:
  plugin:
    name: it
    condition: &bodies {match: '!ctx.request.http.path.matches("/(files|batches)$")'}
    lua: &filter
      inline: |
        function onRequest(ctx)
          if string.find(octelium.req.getRequestBody(), "swordfish") then octelium.req.exit(403) end
        end
lua-prompt:
  plugin: {name: it, condition: *prompts, lua: *filter}
lua-edit-body:
  plugin:
    name: it
    condition: *bodies
    lua: &edit
      inline: |
        function onRequest(ctx)
          local body = string.gsub(octelium.req.getRequestBody(), "swordfish", "swordfish EDITED")
          octelium.req.setRequestBody(body)
        end
lua-edit-prompt:
  plugin: {name: it, condition: *prompts, lua: *edit}
ext-proc-prompt:
  plugin:
    name: it
    condition: *prompts
    extProc: {address: "$PROCESSOR", messageTimeout: {seconds: 6}, processingMode: {requestBodyMode: BUFFERED}}

limit-bytes:
  llm: {limits: {maxRequestBytes: 400}}
limit-input:
  llm: {limits: {maxEstimatedInputTokens: 80}}
limit-output:
  llm: {limits: {maxOutputTokens: 1000}}
limit-tools:
  llm: {limits: {maxTools: 1}}
limit-tool-bytes:
  llm: {limits: {maxToolSchemaBytes: 10}}
owned-ids:
  needsRawId: true
  llm: {ownedIDsOnly: true}

guard-deny:
  llm: &guarded {plugins: [{name: it, condition: *all, guardrail: &deny {patterns: [{regex: swordfish}]}}]}
guard-model:
  llm: {plugins: [{name: it, condition: *model, guardrail: *deny}]}
guard-chosen:
  chosen: *guarded
guard-redact:
  mark: "Say [REDACTED"
  llm: {plugins: [{name: it, condition: *all, guardrail: {patterns: [{regex: swordfish, action: REDACT}]}}]}
guard-webhook:
  llm:
    plugins:
    - {name: it, condition: *all, guardrail: {external: {config: judge, format: WEBHOOK, timeout: {seconds: 20}}}}
guard-shadow:
  trace: Shadow
  llm: {plugins: [{name: it, isShadow: true, condition: *all, guardrail: *deny}]}
record-content:
  trace: Content
  llm: {recordContent: true}

edit-prompt:
  llm: {plugins: [{name: it, condition: *header, prompt: {system: {content: {value: EDITED}}}}]}
edit-tools:
  llm: {plugins: [{name: it, condition: *header, tools: {filters: [{name: write, decision: DENY}]}}]}
edit-model:
  llm:
    models:
    - {name: small, targets: [{config: oai, model: gpt-small}, {config: ant, model: claude-small}]}
    - {name: large, targets: [{config: oai, model: gpt-large}, {config: ant, model: claude-large}]}
    - {name: other, targets: [{config: oai, model: gpt-EDITED}, {config: ant, model: claude-EDITED}]}
    plugins: [{name: it, condition: *header, model: {value: other}}]
edit-reasoning:
  mark: '"low"'
  llm: {plugins: [{name: it, condition: *header, reasoning: {level: LOW}}]}

cache:
  isRepeated: true
  llm: {plugins: [{name: it, condition: *header, semanticCache: {}}]}
token-limit:
  llm: {plugins: [{name: it, condition: *model, tokenRateLimit: {limit: 10, window: {days: 1}, estimate: BOUND}}]}
budget:
  budget: {for: {group: staff}, models: [large], every: DAY, total: "0.00001", isCeiling: true}

task-model:
  task: {models: [small]}
task-budget:
  task: {budget: "1", isCeiling: true}
  llm:
    models:
    - name: small
      targets: [{config: oai, model: gpt-small, price: &cheap {request: "0.01"}}, {config: ant, model: claude-small, price: *cheap}]
    - name: large
      targets: [{config: oai, model: gpt-large, price: &dear {request: "5"}}, {config: ant, model: claude-large, price: *dear}]
