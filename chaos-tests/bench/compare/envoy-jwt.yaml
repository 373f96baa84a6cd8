- name: envoy.filters.http.jwt_authn
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication
    providers:
      bench:
        issuer: https://issuer.bench.local
        audiences: [bench]
        payload_in_metadata: jwt
        local_jwks: {filename: "%KEYS%/jwks.json"}
        jwt_cache_config: {jwt_cache_size: 4000}
    rules: [{match: {prefix: /}, requires: {provider_name: bench}}]
- name: envoy.filters.http.rbac
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    rules:
      action: ALLOW
      policies:
        developers:
          principals:
          - metadata: {filter: envoy.filters.http.jwt_authn, path: [{key: jwt}, {key: role}], value: {string_match: {exact: dev}}}
          permissions:
          - and_rules:
              rules:
              - url_path: {path: {prefix: /api/}}
              - or_rules:
                  rules:
                  - header: {name: ":method", string_match: {exact: GET}}
                  - header: {name: ":method", string_match: {exact: HEAD}}
