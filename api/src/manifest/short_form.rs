//! The short fields of a Service as text: `upstream` as a list, and mistakes that only the text shows.

use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor};

use super::{
    scalar::{self, Scalar},
    tree::{Content, Node},
};

const SERVICE: &str = "octelium.api.main.core.v1.Service.";

/// Why `isPublic: false` is refused. Once it is read, it can't be told from the default.
pub(super) const NOT_PRIVATE: &str = "a Service in the short form has a URL, and its callers still log in; for one that only \
                                      tunnels reach, write `mode`, and `config.upstream.url` in place of `upstream` or `routes`";

/// For a text field that may also be written as a list, the field that then holds it.
pub fn list_form(field: &FieldDescriptor) -> Option<FieldDescriptor> {
    let is_upstream = matches!(field.full_name().strip_prefix(SERVICE)?, "Spec.upstream" | "Spec.PathRoute.upstream");
    is_upstream.then(|| field.parent_message().get_field_by_name("upstreams"))?
}

/// The key under which a field of `message` is written.
pub(super) fn key<'f>(message: &DynamicMessage, field: &'f FieldDescriptor) -> &'f str {
    let is_list_form = field.name() == "upstreams" && field.full_name().starts_with(SERVICE);
    if is_list_form && !message.has_field_by_name("upstream") { "upstream" } else { field.name() }
}

/// What to write instead, if the value of a short field has the wrong shape.
pub(super) fn wrong_shape(field: &FieldDescriptor, node: &Node<'_>) -> Option<&'static str> {
    let is_mapping = matches!(node.content, Content::Mapping(_));
    let is_list = matches!(node.content, Content::List(_));
    // An empty text, as an unset variable leaves it, would send a route's requests to another upstream.
    let is_text = || matches!(scalar::scalar(node), Some(Scalar::Text(text)) if !text.is_empty());
    let is_allow = || field.kind().as_message().is_some_and(|it| it.full_name().ends_with(".Service.Spec.Allow"));
    Some(match field.full_name().strip_prefix(SERVICE)? {
        "Spec.upstream" if is_mapping => {
            "expected one URL, like `upstream: http://10.0.0.5:8080`, or a list of them; `url`, `loadbalance` and the \
             like belong in `spec.config.upstream`"
        }
        "Spec.upstream" | "Spec.PathRoute.upstream" if !is_text() => {
            "expected one URL, like `upstream: http://10.0.0.5:8080`, or a list of them"
        }
        "Spec.rateLimit" | "Spec.PathRoute.rateLimit" if !is_text() => crate::long_form::rate_limit::EXPECTED,
        "Spec.standby" | "Spec.PathRoute.standby" if !is_list => {
            "expected a list of URLs in brackets, like `[\"http://10.1.0.5:8080\"]`"
        }
        "Spec.egress" if !is_list => "expected a list of hosts in brackets, like `[github.com, api.github.com]`",
        "Spec.EgressOverride.upstream" if !is_text() => {
            "expected one URL, like `upstream: https://mirror.example.com/npm`"
        }
        "Spec.upstreamAuth" | "Spec.EgressOverride.upstreamAuth" | "Spec.PathRoute.upstreamAuth" if !is_mapping => {
            "expected the name of a Secret, like `upstreamAuth: {fromSecret: api-key}`"
        }
        "Spec.routes" if !is_list => "expected a list, like `[{path: /api, upstream: \"http://10.0.0.5:8080\"}]`",
        "Spec.route" if is_list => "only Kubernetes' routes write this; did you mean `routes`?",
        "Spec.Allow.groups" | "Spec.Allow.users" | "Spec.Allow.teams" if !is_list => {
            "expected a list of names in brackets, like `[one, another]`"
        }
        _ if !is_mapping && is_allow() => {
            "expected `groups`, `users` or `teams`, like `allow: {groups: [developers]}`, or `{loggedIn: true}`; \
             `{}` admits nobody"
        }
        _ => return None,
    })
}

/// The end of the error message for an unknown key that other proxies have.
pub(super) fn hint(message: &MessageDescriptor, key: &str) -> Option<&'static str> {
    Some(match (message.full_name().strip_prefix(SERVICE)?, key) {
        ("Spec" | "Spec.PathRoute", "url" | "to" | "target" | "backend") => "; did you mean `upstream`?",
        ("Spec" | "Spec.PathRoute", "basePath") => "; it is part of `upstream`, like `http://10.0.0.5:8080/api/v2`",
        ("Spec.Config.LLM.ModelRoute.Target", "provider") => "; `config` takes the name of the provider",
        ("Spec.Config.LLM.ModelRoute", "fallback" | "fallbacks") => {
            "; list fallbacks in `targets`, after the first choice"
        }
        ("Spec", "paths" | "locations") => "; did you mean `routes`?",
        ("Spec.PathRoute", "prefix" | "pathPrefix" | "match" | "location") => "; did you mean `path`?",
        ("Spec.PathRoute", "stripPrefix" | "removePrefix" | "addPrefix" | "rewrite") => {
            "; a path in `upstream` replaces the prefix, so `http://10.0.0.5:8080/` removes it"
        }
        ("Spec" | "Spec.PathRoute", "auth" | "credential" | "apiKey" | "secret" | "token") => {
            "; did you mean `upstreamAuth`?"
        }
        ("Spec.PathRoute", "public" | "isPublic" | "open" | "anonymous") => "; did you mean `isAnonymous`?",
        ("Spec.Allow", "all" | "any" | "anyone" | "everyone" | "authenticated") => {
            "; `loggedIn: true` admits everyone who is logged in, and `isAnonymous: true` in place of `allow` anybody"
        }
        ("Spec.Allow", "email" | "emails" | "domain" | "domains" | "methods" | "roles") => {
            "; `allow` has `groups`, `users` and `teams`, and other conditions need a Policy"
        }
        _ => return None,
    })
}
