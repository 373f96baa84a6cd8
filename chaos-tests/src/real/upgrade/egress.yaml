# an egress Service
kind: Service
metadata: {name: registry}
spec: {egress: [registry.example.org], upstream: "http://%UPSTREAM%"}
