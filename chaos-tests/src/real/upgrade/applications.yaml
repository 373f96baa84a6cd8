# edits of responses
kind: Service
metadata: {name: edited}
spec: {upstream: "http://%UPSTREAM%", replace: [{from: inner, to: outer}], expires: 1h, compress: true}
---
# a list of upstreams
kind: Service
metadata: {name: listed}
spec: {upstreams: ["http://%UPSTREAM%"], allow: {loggedIn: true}}
