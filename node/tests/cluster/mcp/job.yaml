kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  config:
    mcp:
      endpoint: /mcp
      servers:
      - {config: github}
      - {config: tickets, tools: ["search", "read_*", "comment"]}
      plugins:
      - name: comments-a-minute
        condition: {match: 'ctx.request.mcp.server == "tickets" && ctx.request.mcp.tool == "comment"'}
        rateLimit: {limit: 10, window: {minutes: 1}, key: {perUser: true}}
  dynamicConfig:
    configs:
    - {name: github, upstream: {url: "https://api.githubcopilot.com/mcp/"}, mcp: {auth: {bearer: {fromSecretEval: '"github-" + ctx.user.metadata.name'}}}}
    - {name: tickets, upstream: {url: "http://10.0.0.20:9000/mcp"}, mcp: {auth: {bearer: {fromSecret: tickets-key}}}}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: readers, effect: ALLOW, condition: {match: 'ctx.request.mcp.annotations.readOnlyHint == true || ctx.request.mcp.method != "tools/call"'}}
        - name: staff-writes
          effect: ALLOW
          condition: {match: '"staff" in ctx.user.spec.groups && (ctx.request.mcp.server == "tickets" || ctx.request.mcp.arguments.owner == "example-org")'}
        - {name: nobody-deletes, effect: DENY, condition: {match: ctx.request.mcp.tool.startsWith("delete_")}}
