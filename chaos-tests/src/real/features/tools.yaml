kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  authorization: {policies: [allow-all]}
  config:
    upstream: {url: "http://%UPSTREAM%/mcp"}
    mcp: {endpoint: /mcp}
