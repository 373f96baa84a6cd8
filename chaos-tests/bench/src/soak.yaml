# Services of the long run beside those of the bench.
kind: Service
metadata:
  name: socket
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /socket
  authorization:
    policies: [allow-all]
---
kind: Service
metadata:
  name: sluggish
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /sluggish
  authorization:
    policies: [allow-all]
---
kind: Service
metadata:
  name: broken
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://UPSTREAM
    http:
      path:
        addPrefix: /broken
  authorization:
    policies: [allow-all]
