//! What to do about an annotation of ingress-nginx that isn't served.

/// By the beginning of the name. The first that fits counts.
const ADVICE: [(&[&str], &str); 14] = [
    (&["auth-tls-"], "use a Gateway, whose `tls.frontend` asks for client certificates"),
    (&["auth-type", "auth-secret", "auth-realm", "satisfy"], "use `octelium.com/policies` or `auth-url`"),
    (&["auth-cache-", "auth-keepalive", "enable-global-auth"], "remove it; the server is asked about each request"),
    (
        &["limit-"],
        "use the plugin `rateLimit` with `onUnavailable: LOCAL` in a RouteFilter, and name that in `octelium.com/filter`",
    ),
    (&["canary-by-"], "use an HTTPRoute with a header match, or `canary-weight`"),
    (&["affinity", "session-cookie-", "upstream-hash-by"], "remove it if any pod can answer any request"),
    (&["ssl-passthrough"], "give the Ingress a TLS Secret, and use `backend-protocol: HTTPS`"),
    (&["proxy-ssl-"], "use an HTTPRoute with a BackendTLSPolicy"),
    (&["mirror-"], "use an HTTPRoute with the filter RequestMirror"),
    (&["upstream-vhost", "x-forwarded-prefix", "custom-headers"], "use an HTTPRoute with a filter that sets it"),
    (&["server-alias", "from-to-www-redirect"], "add a rule for the other host, or an Ingress that redirects"),
    (&["default-backend", "custom-http-errors"], "use `spec.defaultBackend`; error pages aren't replaced"),
    (&["enable-modsecurity", "enable-owasp-", "modsecurity-"], "run such a firewall as an external processor"),
    (
        &[
            "client-body-buffer-size",
            "connection-proxy-header",
            "enable-access-log",
            "enable-opentelemetry",
            "enable-rewrite-log",
            "http2-push-preload",
            "load-balance",
            "opentelemetry-",
            "preserve-trailing-slash",
            "proxy-buffer",
            "proxy-busy-buffers-size",
            "proxy-http-version",
            "proxy-max-temp-file-size",
            "proxy-next-upstream",
            "proxy-request-buffering",
            "service-upstream",
        ],
        "remove it; it tunes nginx",
    ),
];

pub(super) fn about(name: &str) -> String {
    let listed = ADVICE.iter().find(|(starts, _)| starts.iter().any(|start| name.starts_with(start)));
    let advice = match listed {
        _ if name.ends_with("-snippet") => "use an HTTPRoute's filters, or plugins in a RouteFilter",
        Some((_, advice)) => advice,
        None => "check its spelling, and remove it if the application works without it",
    };
    format!("not supported: {advice}")
}
