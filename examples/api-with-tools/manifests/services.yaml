# The API. The gateway rejects requests that don't match the document, and adds the API's token to the others.
kind: Service
metadata: {name: orders}
spec:
  mode: HTTP
  isPublic: true
  authorization: {policies: [orders]}
  config:
    upstream: {url: "http://127.0.0.1:8000"}
    http:
      openapi: {fromConfig: orders-openapi}
      auth: {bearer: {fromSecret: orders-token}}
---
# An MCP server with a tool for each operation. A call must pass the Policies of both Services.
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  authorization: {policies: [tools]}
  config:
    mcp:
      endpoint: /mcp
      servers: [{service: orders}]
