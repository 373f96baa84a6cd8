# a price
kind: Service
metadata: {name: priced}
spec: {upstream: "http://%UPSTREAM%", price: "0.002"}
---
# a standby
kind: Service
metadata: {name: with-standby}
spec: {upstream: "http://127.0.0.1:9", standby: ["http://%UPSTREAM%"]}
---
# a Budget in requests
kind: Budget
metadata: {name: requests}
spec: {services: [priced], every: MONTH, unit: REQUESTS, perUser: "10000"}
---
# a Namespace's defaults
kind: Namespace
metadata: {name: with-defaults}
spec: {defaults: {rateLimit: 100/minute}}
