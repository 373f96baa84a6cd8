# What changes each second.
kind: Service
metadata:
  name: changing
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    http:
      response:
        direct:
          inline: "number NUMBER"
