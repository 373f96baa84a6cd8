kind: Service
metadata: {name: geo}
spec:
  upstream: http://127.0.0.1:9000
  allow: {groups: [free, pro]}
  # US dollars for each request. Refusals and the upstream's 5xx are free.
  price: "0.002"
  metering: {freeStatuses: ["404"]}
  rateLimit: 10/second
  groupRateLimits:
  - {group: pro, rate: 100/second}
  routes:
  - path: /v1
    price: "0.01"
    deprecation: {since: "2027-01-01", sunset: "2027-07-01"}
  config:
    upstream: {circuitBreaker: {}}
