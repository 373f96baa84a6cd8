# Both providers have the key and the certificate in sso.pem.
kind: IdentityProvider
metadata: {name: company}
spec:
  oidc: {issuerURL: "https://sso.test", clientID: gateway, clientSecret: {fromSecret: app-key}}
  tls:
    trustedCAs:
    - |
      -----BEGIN CERTIFICATE-----
      MIIBSzCB/qADAgECAhQ6iF6YnPJjd24bG5LpU3I/4OHW6jAFBgMrZXAwEzERMA8G
      A1UEAwwIc3NvLnRlc3QwIBcNMjYwMTAxMDAwMDAwWhgPMjEyNTEyMDgwMDAwMDBa
      MBMxETAPBgNVBAMMCHNzby50ZXN0MCowBQYDK2VwAyEAx+gK8NNBISGNufxYPQ19
      24bHzrh7DvXqFQw+EwByUeijYjBgMB0GA1UdDgQWBBT31/tQ9EzawFLEA2IYhUEf
      sJj1PjAfBgNVHSMEGDAWgBT31/tQ9EzawFLEA2IYhUEfsJj1PjATBgNVHREEDDAK
      gghzc28udGVzdDAJBgNVHRMEAjAAMAUGAytlcANBADNB1fpTjwxatKqF3IXSG+Us
      jREu8jf5A+MGly8zLNlS+W+dIlbW+7OClXC2Iqq785V2zZ9XYKmLaghYg2/t4Qs=
      -----END CERTIFICATE-----
---
kind: IdentityProvider
metadata: {name: company-api}
spec:
  oidcIdentityToken:
    issuer: https://sso.test
    audience: apis
    isBearerOnly: true
    jwksContent: '{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": "x-gK8NNBISGNufxYPQ1924bHzrh7DvXqFQw-EwByUeg"}]}'
  userRules: [{emailEval: ctx.assertionMap.email, condition: {match: ctx.assertionMap.email_verified == true}}]
---
kind: Service
metadata: {name: claims}
spec:
  upstream: http://app.test
  allow: {groups: [staff]}
  authentication: {bearerProviders: [company-api]}
  require: [{when: '!("write" in ctx.claims.scope.split(" "))', readOnly: true}]
  config: {http: {header: {identityToken: {}}}}
