# Services of the floods: one whose answers are large, one that reads what it is sent and says nothing.
kind: Service
metadata:
  name: large
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    upstream:
      url: http://BACKGROUND
    http:
      path:
        addPrefix: /large
---
kind: Service
metadata:
  name: silent
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    upstream:
      url: http://BACKGROUND
    http:
      path:
        addPrefix: /silent
