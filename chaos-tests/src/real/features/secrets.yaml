# It needs a Session, so that a node whose view is too old doesn't answer.
kind: Service
metadata: {name: "%NAME%"}
spec:
  mode: HTTP
  isPublic: true
  authorization: {policies: [allow-all]}
  config:
    upstream: {url: "http://%UPSTREAM%"}
    http: {auth: {bearer: {fromSecret: "%NAME%"}}}
