{
  "clusters": [
    {
      "address": "127.0.0.1:8443",
      "authTokenFile": "octelium-data/root.token",
      "caFile": "octelium-data/ca.pem",
      "domain": "octelium.localhost",
      "serviceURLs": {
        "ai.default": "http://127.0.0.1:4000",
        "tools.default": "http://127.0.0.1:4001"
      }
    }
  ],
  "currentDomain": "octelium.localhost"
}