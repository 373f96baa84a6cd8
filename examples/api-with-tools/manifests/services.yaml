# The API. The gateway rejects requests that don't match the document, and adds the API's token to the others.
kind: Service
metadata: {name: orders}
spec:
  upstream: http://127.0.0.1:8000
  allow: {groups: [finance, agents]}
  authorization: {policies: [orders]}
  config:
    http:
      openapi: {fromConfig: orders-openapi}
      auth: {bearer: {fromSecret: orders-token}}
---
# An MCP server with a tool for each operation. A call must be allowed by both Services.
kind: Service
metadata: {name: tools}
spec:
  allow: {groups: [agents]}
  config:
    mcp:
      endpoint: /mcp
      servers: [{service: orders}]
