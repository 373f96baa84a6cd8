//! Whom `auth-url` may make the gateway ask.
//!
//! The gateway can reach more than the author of an Ingress may: its own loopback, a cloud's metadata, and servers whose
//! NetworkPolicies admit it. So it looks up no name that only the author has chosen. The server is one that the class lists, a Service
//! of the Ingress's own namespace, or a backend that an Ingress of that namespace offers to everybody at that URL.

use serde_json::{Value, json};

use super::{
    annotations::Auth,
    class::{AUTH_ORIGINS, Class, Classes},
    host::{Claim, Host},
    pattern::Pattern,
    values::Url,
};
use crate::context::Context;

const CONFIG: &str = "auth";
const PATH_BYTES_MAX: usize = 1024;

/// The plugin and its server's configuration, for the requests of one host.
pub(super) fn authorization(
    cx: &Context<'_>,
    (classes, class): (&Classes<'_>, &Class),
    (namespace, host): (&str, &str),
    auth: &Auth,
) -> Result<(Value, Value), String> {
    let (url, mut path) = (&auth.url, auth.url.target.clone());
    let is_one_host = !host.is_empty() && !host.starts_with('*');
    if is_one_host {
        path = path.replace("$http_host", host).replace("$host", host);
    }
    if path.contains('$') || url.is_of_request() && !is_one_host || url.host.contains('*') {
        return Err("the only variable is `$host`, in rules with one host; the server gets `X-Original-URL`".into());
    }
    if !path.starts_with('/') {
        path.insert(0, '/');
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(format!("its path has more than {PATH_BYTES_MAX} bytes"));
    }
    let name = if url.is_of_request() { host } else { &url.host };
    let is_listed = class.auth_origins.contains(&url.origin()) && !url.is_of_request();
    let mut server = match service_of(url) {
        Some((service, of)) if of == namespace || is_listed => {
            let port = url.port.unwrap_or(if url.is_https { 443 } else { 80 });
            server(of, service, &port.to_string(), url.scheme())
        }
        None if is_listed => json!({"upstream": {"url": url.origin()}}),
        _ => published(cx, classes, namespace, name, &path).filter(|_| url.port.is_none()).ok_or_else(|| {
            let own = format!("name a Service of this namespace, as in `http://NAME.{namespace}.svc`");
            let origin = url.origin().replace(&url.host, name);
            format!("{own}, or have `{origin}` added to the IngressClass's annotation `{AUTH_ORIGINS}`")
        })?,
    };
    server["name"] = CONFIG.into();
    server["http"]["header"]["forwardedMode"] = "SET".into();
    let mut block = json!({"config": CONFIG, "path": path, "upstreamHeaders": auth.headers});
    if let Some(url) = &auth.sign_in {
        block["signInURL"] = url.as_str().into();
    }
    Ok((json!({"name": "auth-url", "condition": {"matchAny": true}, "externalAuthorization": block}), server))
}

/// The name and namespace of the Kubernetes Service that a URL names.
fn service_of(url: &Url) -> Option<(&str, &str)> {
    let name = url.host.strip_suffix(".cluster.local").unwrap_or(&url.host).strip_suffix(".svc")?;
    name.split_once('.').filter(|(_, namespace)| !namespace.contains('.'))
}

fn server(namespace: &str, name: &str, port: &str, scheme: &str) -> Value {
    let service = json!({"name": name, "namespace": namespace, "port": port, "scheme": scheme});
    let mut config = json!({"upstream": {"kubernetesService": service}});
    if scheme == "https" {
        // As in ingress-nginx. The pods' addresses come from the API server.
        config["tls"] = json!({"insecureSkipVerify": true});
    }
    config
}

/// The open backend at a host and path. Only the asking namespace counts, or any other could claim the host or a longer path
/// there, and decide who gets in.
fn published(cx: &Context<'_>, classes: &Classes<'_>, namespace: &str, name: &str, target: &str) -> Option<Value> {
    let path = target.split('?').next().unwrap_or(target);
    // Otherwise the backend could read it as a path that isn't open.
    if path.contains(['%', ';', '\\']) || path.contains("/.") || path.contains("//") {
        return None;
    }
    let host = Host::read(cx, classes, name);
    let claims = host.claims();
    let rank = |claim: &Claim<'_>| {
        let (text, literal) = claim.pattern.texts();
        let rest = path.get(literal.len()..).filter(|_| path[..literal.len()].eq_ignore_ascii_case(literal))?;
        let fits = match claim.pattern {
            Pattern::Exact(_) => return rest.is_empty().then_some(usize::MAX),
            Pattern::Prefix(_) => text == "/" || rest.is_empty() || rest.starts_with('/'),
            Pattern::Text(_) | Pattern::Regex { .. } => true,
            Pattern::Rest => false,
        };
        fits.then_some(text.len())
    };
    let trusted = claims.iter().filter(|claim| claim.member.namespace() == namespace);
    // Of equal ones this takes the last, which is the oldest.
    let (_, claim) = trusted.rev().filter_map(|claim| Some((rank(claim)?, claim))).max_by_key(|(rank, _)| *rank)?;
    let (ingress, backend) = (claim.member.ingress, claim.path.backend.as_ref()?);
    let (text, literal) = claim.pattern.texts();
    let class = classes.of(claim.member.object, ingress)?;
    let is_open = ingress.refusals.is_empty() && ingress.annotations.is_plain() && !class.has_parameters();
    if !is_open || text != literal || !path.starts_with(text) {
        return None;
    }
    let mut config = server(claim.member.namespace(), &backend.name, &backend.port, ingress.annotations.scheme);
    config["http"]["header"]["host"]["value"] = name.into();
    Some(config)
}
