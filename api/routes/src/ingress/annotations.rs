//! The annotations of an Ingress: ours, and those of ingress-nginx with the meaning that they have there.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{
    Finding, advice,
    values::{self, Url},
};
use crate::draft;

pub(super) const NGINX: &str = "nginx.ingress.kubernetes.io/";
pub(super) const POLICIES: &str = "octelium.com/policies";
pub(super) const FILTER: &str = "octelium.com/filter";

const TARGET_BYTES_MAX: usize = 1024;
const WEIGHT_MAX: u32 = 1_000_000;
const CORS_METHODS: &str = "GET, PUT, POST, DELETE, PATCH, OPTIONS";
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";
const CORS_AGE_SECONDS: u32 = 1_728_000;

/// What they say. One that is invalid counts as absent, and refuses the Ingress.
#[derive(Debug)]
pub(super) struct Annotations {
    pub policies: Vec<String>,
    pub filter: Option<String>,
    pub ssl_redirect: bool,
    pub force_ssl_redirect: bool,
    /// The `redirect` that answers in place of the backends.
    pub redirect: Option<Value>,
    pub app_root: Option<String>,
    pub rewrite_target: Option<String>,
    pub use_regex: bool,
    /// Members of `http` for each backend's configuration.
    pub limits: Map<String, Value>,
    /// It can't be followed, but nearly always comes with `proxy-read-timeout`, and ignoring it opens nothing.
    pub has_send_timeout: bool,
    pub scheme: &'static str,
    /// In CEL: whether the caller's address is refused.
    pub denied_sources: Option<String>,
    pub cors: Option<Value>,
    pub canary: Option<Canary>,
    pub auth: Option<Box<Auth>>,
}

/// It gets `weight` of every `total` requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Canary {
    pub weight: u32,
    pub total: u32,
}

#[derive(Debug)]
pub(super) struct Auth {
    pub url: Url,
    pub sign_in: Option<String>,
    pub headers: Vec<String>,
}

impl Annotations {
    pub fn read(all: &Value, refusals: &mut Vec<Finding>) -> Self {
        let all = all.as_object().into_iter().flatten();
        let unread = all.filter(|(name, _)| name.starts_with(NGINX) || name.starts_with("octelium.com/"));
        let mut reader = Reader { unread: unread.map(|(name, value)| (name.as_str(), value)).collect(), refusals };
        let annotations = Self {
            policies: reader.take(POLICIES, policies).unwrap_or_default(),
            filter: reader.take(FILTER, filter),
            ssl_redirect: reader.nginx("ssl-redirect", values::boolean).unwrap_or(true),
            force_ssl_redirect: reader.is_on("force-ssl-redirect"),
            redirect: reader.redirect("temporal-redirect", 302).or(reader.redirect("permanent-redirect", 301)),
            app_root: reader.nginx("app-root", values::local_target),
            rewrite_target: reader.nginx("rewrite-target", rewrite_target),
            use_regex: reader.is_on("use-regex"),
            limits: reader.limits(),
            has_send_timeout: reader.nginx("proxy-send-timeout", values::seconds).is_some(),
            scheme: reader.nginx("backend-protocol", scheme).unwrap_or("http"),
            denied_sources: reader.denied_sources(),
            cors: reader.cors(),
            canary: reader.canary(),
            auth: reader.auth(),
        };
        for name in reader.unread.keys() {
            // A misspelt one of ours must not leave the Ingress open.
            let ours = || format!("unknown: write `{POLICIES}` or `{FILTER}`");
            reader.refusals.push(Finding::refusal(name, name.strip_prefix(NGINX).map_or_else(ours, advice::about)));
        }
        annotations
    }

    /// Whether anybody's request reaches the backend as it was sent.
    pub fn is_plain(&self) -> bool {
        let is_open = self.policies.is_empty() && self.filter.is_none() && self.auth.is_none();
        is_open && self.denied_sources.is_none() && self.redirect.is_none() && self.rewrite_target.is_none()
    }
}

struct Reader<'a> {
    unread: BTreeMap<&'a str, &'a Value>,
    refusals: &'a mut Vec<Finding>,
}

impl Reader<'_> {
    fn take<T>(&mut self, name: &str, read: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        let text = self.unread.remove(name)?.as_str().ok_or_else(|| "write the value in quotes".to_owned());
        let read = text.and_then(|text| read(text.trim()));
        read.map_err(|text| self.refusals.push(Finding::refusal(name, text))).ok()
    }

    fn nginx<T>(&mut self, name: &str, read: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        self.take(&format!("{NGINX}{name}"), read)
    }

    fn is_on(&mut self, name: &str) -> bool {
        self.nginx(name, values::boolean).unwrap_or(false)
    }

    fn refuse(&mut self, name: &str, text: &str) {
        self.refusals.push(Finding::refusal(&format!("{NGINX}{name}"), text));
    }

    fn redirect(&mut self, name: &str, usual_status: u32) -> Option<Value> {
        let status = self.nginx(&format!("{name}-code"), values::status);
        let mut redirect = self.nginx(name, values::redirect)?;
        redirect["statusCode"] = status.unwrap_or(usual_status).into();
        Some(redirect)
    }

    fn limits(&mut self) -> Map<String, Value> {
        let (mut limits, mut timeouts) = (Map::new(), Map::new());
        if let Some(bytes) = self.nginx("proxy-body-size", values::bytes).filter(|bytes| *bytes > 0) {
            limits.insert("maxBodySize".into(), bytes.into());
        }
        if let Some(time) = self.nginx("proxy-connect-timeout", values::seconds) {
            timeouts.insert("connect".into(), time);
        }
        // nginx limits each pause between two reads, not the whole response.
        if let Some(time) = self.nginx("proxy-read-timeout", values::seconds) {
            timeouts.insert("responseHead".into(), time.clone());
            timeouts.insert("idle".into(), time);
        }
        if !timeouts.is_empty() {
            limits.insert("timeouts".into(), timeouts.into());
        }
        limits
    }

    fn denied_sources(&mut self) -> Option<String> {
        let has_caller = |list: String| format!("{list}.exists(r, net.isIPInRange(ctx.request.ip, r))");
        let older = self.nginx("whitelist-source-range", values::ranges);
        let allowed = self.nginx("allowlist-source-range", values::ranges).or(older);
        let denied = self.nginx("denylist-source-range", values::ranges);
        let terms = [allowed.map(|list| format!("!{}", has_caller(list))), denied.map(has_caller)];
        terms.into_iter().flatten().reduce(|first, second| format!("{first} || {second}"))
    }

    fn cors(&mut self) -> Option<Value> {
        let list = |text: &str| values::tokens(text).map(|tokens| tokens.join(", "));
        let or = |list: Option<String>, usual: &str| list.filter(|list| !list.is_empty()).unwrap_or(usual.to_owned());
        let origins = self.nginx("cors-allow-origin", values::origins).unwrap_or_else(|| vec!["*".into()]);
        // nginx answers `*` literally, with which browsers send no credentials. The gateway names the origin, with which they would.
        let credentials = self.nginx("cors-allow-credentials", values::boolean).unwrap_or(true) && origins != ["*"];
        let (patterns, exact): (Vec<_>, Vec<_>) = origins.into_iter().partition(|origin| origin.contains("://*"));
        let age = self.nginx("cors-max-age", |text| values::number(text, 999_999_999));
        let cors = json!({
            "allowOriginStringMatch": exact,
            "allowOriginPatterns": patterns,
            "allowMethods": or(self.nginx("cors-allow-methods", list), CORS_METHODS),
            "allowHeaders": or(self.nginx("cors-allow-headers", list), CORS_HEADERS),
            "exposeHeaders": or(self.nginx("cors-expose-headers", list), ""),
            "maxAge": age.unwrap_or(CORS_AGE_SECONDS).to_string(),
            "allowCredentials": credentials,
        });
        self.is_on("enable-cors").then_some(cors)
    }

    fn canary(&mut self) -> Option<Canary> {
        let weight = self.nginx("canary-weight", |text| values::number(text, WEIGHT_MAX)).unwrap_or(0);
        // ingress-nginx takes no total below 100.
        let total = self.nginx("canary-weight-total", |text| values::number(text, WEIGHT_MAX)).unwrap_or(0).max(100);
        let is_canary = self.is_on("canary");
        if !is_canary && weight > 0 {
            self.refuse("canary-weight", "needs the annotation `canary: \"true\"`");
        }
        is_canary.then_some(Canary { weight: weight.min(total), total })
    }

    fn auth(&mut self) -> Option<Box<Auth>> {
        let has_url = self.unread.contains_key(&*format!("{NGINX}auth-url"));
        let sign_in = self.nginx("auth-signin", values::sign_in);
        let headers = self.nginx("auth-response-headers", values::tokens).unwrap_or_default();
        if !has_url && (sign_in.is_some() || !headers.is_empty()) {
            // It relies on ingress-nginx's `global-auth-url`, and would be open here.
            let name = if sign_in.is_some() { "auth-signin" } else { "auth-response-headers" };
            self.refuse(name, "needs the annotation `auth-url`");
        }
        Some(Box::new(Auth { url: self.nginx("auth-url", Url::read)?, sign_in, headers }))
    }
}

fn policies(text: &str) -> Result<Vec<String>, String> {
    let names: Vec<_> = values::items(text).map(str::to_owned).collect();
    if names.is_empty() { Err("expected names of Policies with commas between them".into()) } else { Ok(names) }
}

fn filter(text: &str) -> Result<String, String> {
    if values::is_host(text) { Ok(text.to_owned()) } else { Err("expected the name of one RouteFilter".into()) }
}

fn scheme(text: &str) -> Result<&'static str, String> {
    let known = ["http", "https", "grpc", "grpcs"].into_iter().find(|scheme| scheme.eq_ignore_ascii_case(text));
    known.ok_or_else(|| "expected HTTP, HTTPS, GRPC or GRPCS".into())
}

fn rewrite_target(text: &str) -> Result<String, String> {
    let is_group = |rest: &str| rest.starts_with(|first: char| ('1'..='9').contains(&first));
    if text.contains('?') || text.contains("://") || !text.split('$').skip(1).all(is_group) {
        return Err("expected a path without a query, and no variables but `$1` to `$9`".into());
    }
    let path = if text.starts_with('$') { format!("/{text}") } else { text.to_owned() };
    draft::path_error(&path, TARGET_BYTES_MAX).map_or_else(|| Ok(text.to_owned()), Err)
}
