# The MCP gateway of the quickstart. After a change, run: octeliumctl apply FILE
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  config:
    mcp:
      endpoint: /mcp
      # Each server's tools get its name as a prefix.
      servers:
      - {config: demo}
      - {service: demo-shop, prefix: shop_}
  dynamicConfig:
    configs:
    - {name: demo, upstream: {url: "http://demo-tools.internal/mcp"}}
  authorization:
    inlinePolicies:
    - spec:
        rules:
        - {name: all-tools, effect: ALLOW, condition: {match: '"ai-users" in ctx.user.spec.groups'}}
