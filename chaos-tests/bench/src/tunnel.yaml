# The upstream once more for each way to it.
kind: User
metadata: {name: udp}
spec: {type: WORKLOAD, session: {maxPerUser: 2000}}
---
kind: User
metadata: {name: tls}
spec: {type: WORKLOAD}
---
kind: Service
metadata: {name: udp}
spec: {mode: HTTP, isPublic: true, isAnonymous: true, config: {upstream: {url: 'http://UPSTREAM', user: udp}}}
---
kind: Service
metadata: {name: tls}
spec: {mode: HTTP, isPublic: true, isAnonymous: true, config: {upstream: {url: 'http://UPSTREAM', user: tls}}}
---
kind: Service
metadata: {name: ssh}
spec: {mode: HTTP, isPublic: true, isAnonymous: true, config: {upstream: {url: 'http://FORWARDED'}}}
