# A stand-in for your application. It responds with the request that it received.
apiVersion: apps/v1
kind: Deployment
metadata: {name: app, namespace: store}
spec:
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      containers:
      - name: app
        image: traefik/whoami:v1.10
        args: [--port, "8080"]
        ports: [{name: http, containerPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: store}
spec:
  selector: {app: store}
  ports: [{name: http, port: 80, targetPort: http}]
