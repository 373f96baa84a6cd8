//! Makes Services of a route's rules, for HTTPRoutes, GRPCRoutes and Ingresses alike.

use std::rc::Rc;

use octelium_api::text::prefix;
use serde_json::{Map, Value, json};

use crate::{
    Object,
    context::Context,
    filter::{Filter, is_pre_auth},
    names, regexes,
    status::MESSAGE_BYTES_MAX,
};

const REGEX_BYTES_MAX: usize = 4096;
const REGEX_COMPILED_BYTES_MAX: usize = 256 * 1024;

/// Rules that share their listeners and host names.
#[derive(Debug, Clone, Default)]
pub(crate) struct Draft {
    /// Tells the drafts of one object apart.
    pub part: String,
    pub parents: Vec<Parent>,
    pub hostnames: Vec<String>,
    pub rules: Vec<Rule>,
    /// What the class demands of all its routes.
    pub class: Filter,
    /// Closes all rules.
    pub error: Option<String>,
    pub is_grpc: bool,
    pub is_ingress: bool,
    pub is_default: bool,
}

/// Listeners of one Service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Parent {
    pub service: String,
    pub listeners: Vec<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Rule {
    pub index: usize,
    /// As in `spec.route`.
    pub matches: Vec<Value>,
    pub backends: Vec<Backend>,
    /// The `header` and `cookie` of each backend, if any has one.
    pub selectors: Vec<Value>,
    pub filter: Filter,
    /// The route's `callerCertificate`.
    pub certificate: Option<Rc<Value>>,
    /// The members of `http` that only `spec.config` can have.
    pub whole: Map<String, Value>,
    /// Further configurations, which the backends' call by their `name`.
    pub named: Vec<Value>,
}

#[derive(Debug, Clone)]
pub(crate) struct Backend {
    pub weight: u32,
    pub target: Target,
}

#[derive(Debug, Clone)]
pub(crate) enum Target {
    Config(Value),
    /// Another Service of the gateway, and the `http.path` with which it gets the request.
    Service {
        name: String,
        path: Option<Value>,
    },
    Error(String),
}

impl Rule {
    /// The same requests get 500, so that they fall to no other rule.
    pub(crate) fn closed(self, why: String) -> Self {
        let backends = vec![Backend { weight: 1, target: Target::Error(why) }];
        let filter = Filter { is_guarded: !self.filter.is_open(), ..Filter::default() };
        Self { index: self.index, matches: self.matches, backends, filter, ..Self::default() }
    }
}

/// The rules that agree on what only a whole Service can have.
#[derive(Default)]
struct Group {
    first_index: usize,
    certificate: Option<Rc<Value>>,
    filter: Filter,
    whole: Map<String, Value>,
    named: Vec<Value>,
    configs: Vec<Value>,
    rules: Vec<Value>,
}

impl Draft {
    /// One Service, or several if the rules differ in their filters or in `whole`. None without rules or parents.
    pub(crate) fn services(mut self, cx: &Context<'_>, object: &Object) -> Vec<Value> {
        if self.parents.is_empty() {
            return Vec::new();
        }
        let mut groups: Vec<Group> = Vec::new();
        for rule in std::mem::take(&mut self.rules) {
            let rule = match (&self.error, rule.filter.under(&self.class)) {
                (None, Ok(filter)) => Rule { filter, ..rule },
                (error, filter) => {
                    let mut rule = rule.closed(filter.err().unwrap_or_default());
                    rule.filter.is_guarded |= !self.class.is_open();
                    if error.is_some() {
                        rule.backends.clear();
                    }
                    rule
                }
            };
            let place = groups.iter().position(|group| group.fits(&rule)).unwrap_or_else(|| {
                let (filter, whole) = (rule.filter.clone(), rule.whole.clone());
                groups.push(Group {
                    first_index: rule.index,
                    certificate: rule.certificate.clone(),
                    filter,
                    whole,
                    ..Group::default()
                });
                groups.len() - 1
            });
            groups[place].add(rule);
        }
        let mut parts = Vec::new();
        let service = |group: Group| {
            // The first keeps its name, and so its history and counters, whatever becomes of the rules.
            let mut part =
                if parts.is_empty() { self.part.clone() } else { format!("{} {}", self.part, group.first_index) };
            while parts.contains(&part) {
                part.push('+');
            }
            let name = names::service(cx, &object.key, &part);
            parts.push(part);
            json!({"kind": "Service", "metadata": {"name": name}, "spec": self.spec(cx, object, group)})
        };
        groups.into_iter().map(service).collect()
    }

    fn spec(&self, cx: &Context<'_>, object: &Object, mut group: Group) -> Value {
        let parent = |parent: &Parent| json!({"service": parent.service, "listeners": parent.listeners});
        let mut route = json!({"parents": self.parents.iter().map(parent).collect::<Value>()});
        set(&mut route, "hostnames", self.hostnames.clone());
        set(&mut route, "rules", std::mem::take(&mut group.rules));
        set(&mut route, "createdAt", &*object.created_at);
        set(&mut route, "error", self.error.as_deref().map(|error| prefix(error, MESSAGE_BYTES_MAX)));
        set(&mut route, "callerCertificate", group.certificate.as_deref().cloned());
        set(&mut route, "isIngress", self.is_ingress);
        set(&mut route, "isDefault", self.is_default);

        let mut spec = json!({"mode": if self.is_grpc { "GRPC" } else { "HTTP" }, "isPublic": true});
        spec["route"] = route;
        if group.filter.is_open() {
            // A team must not need `allowAnonymous` for rules that only answer 500.
            let is_spared =
                group.configs.is_empty() && self.error.is_none() && cx.team(&object.key.namespace).is_some();
            set(&mut spec, "isAnonymous", !is_spared);
        } else if !group.filter.policies.is_empty() {
            spec["authorization"] = json!({"policies": group.filter.policies});
            set(&mut spec, "authentication", group.filter.authentication);
        }
        let mut named = Vec::new();
        for (place, mut config) in group.configs.into_iter().enumerate() {
            let plugins = group.filter.plugins.iter().filter(|plugin| place == 0 || !is_pre_auth(plugin));
            for plugin in plugins {
                push(&mut config["http"]["plugins"], plugin.clone());
            }
            if place == 0 {
                for (member, value) in &group.whole {
                    config["http"][member] = value.clone();
                }
                spec["config"] = config;
            } else {
                config["name"] = config_name(place).into();
                named.push(config);
            }
        }
        named.extend(group.named);
        if !named.is_empty() {
            spec["dynamicConfig"]["configs"] = named.into();
        }
        spec
    }
}

impl Group {
    fn fits(&self, rule: &Rule) -> bool {
        let clashes = |new: &Value| self.named.iter().any(|own| own["name"] == new["name"] && own != new);
        self.filter == rule.filter
            && self.certificate == rule.certificate
            && self.whole == rule.whole
            && !rule.named.iter().any(clashes)
    }

    fn add(&mut self, rule: Rule) {
        let mut backends: Vec<_> = rule.backends.into_iter().map(|backend| self.backend(backend)).collect();
        for (backend, selectors) in backends.iter_mut().zip(&rule.selectors) {
            set(backend, "header", selectors["header"].clone());
            set(backend, "cookie", selectors["cookie"].clone());
        }
        for config in rule.named {
            if !self.named.contains(&config) {
                self.named.push(config);
            }
        }
        let mut written = json!({"index": rule.index});
        set(&mut written, "matches", rule.matches);
        set(&mut written, "backends", backends);
        self.rules.push(written);
    }

    fn backend(&mut self, backend: Backend) -> Value {
        let mut written = json!({"weight": backend.weight});
        let config = match backend.target {
            Target::Config(config) => config,
            Target::Service { name, path } => {
                written["service"] = name.into();
                // Even without a path it has a configuration of its own, or it would get the path of `spec.config`.
                path.map_or_else(|| json!({"http": {}}), |path| json!({"http": {"path": path}}))
            }
            Target::Error(why) => {
                written["error"] = prefix(&why, MESSAGE_BYTES_MAX).into();
                return written;
            }
        };
        let place = self.configs.iter().position(|own| *own == config).unwrap_or_else(|| {
            self.configs.push(config);
            self.configs.len() - 1
        });
        if place > 0 {
            written["config"] = config_name(place).into();
        }
        written
    }
}

fn config_name(place: usize) -> String {
    format!("backend-{place}")
}

/// Sets a member of an object, unless the value is null, false or empty.
pub(crate) fn set(object: &mut Value, member: &str, value: impl Into<Value>) {
    match value.into() {
        Value::Null | Value::Bool(false) => {}
        Value::String(text) if text.is_empty() => {}
        Value::Array(items) if items.is_empty() => {}
        Value::Object(members) if members.is_empty() => {}
        value => object[member] = value,
    }
}

/// Appends to a list, which null becomes.
pub(crate) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = Value::Array(vec![item]),
    }
}

/// The Service of a Gateway or of the Ingress class.
pub(crate) fn listeners(name: &str, listeners: Vec<Value>) -> Value {
    let mut spec = json!({"mode": "HTTP", "isPublic": true, "isAnonymous": true});
    spec["listeners"] = listeners.into();
    json!({"kind": "Service", "metadata": {"name": name}, "spec": spec})
}

/// The configuration for a Kubernetes Service, which gets requests as it would from any other ingress controller.
pub(crate) fn config(namespace: &str, name: &str, port: &str, scheme: &str) -> Value {
    json!({
        "upstream": {"kubernetesService": {"namespace": namespace, "name": name, "port": port, "scheme": scheme}},
        "http": {"header": {
            "host": {"preserve": true},
            "authorizationMode": "PASS",
            "forwardedMode": "SET",
            "keepUpstreamAddresses": true,
        }},
    })
}

/// Why a route can't match by this regular expression.
pub(crate) fn regex_error(pattern: &str) -> Option<String> {
    if pattern.len() > REGEX_BYTES_MAX {
        return Some(format!("a regular expression has more than {REGEX_BYTES_MAX} bytes"));
    }
    if let Some(cause) = regexes::re2_error(pattern) {
        return Some(format!("`{pattern}` isn't a usable regular expression: {cause}"));
    }
    // Matches have the syntax of RE2, where these classes are ASCII, and so compile a hundred times smaller.
    let classes = ["\\w", "\\W", "\\d", "\\D", "\\s", "\\S"];
    let ascii = classes.iter().fold(pattern.to_owned(), |pattern, class| pattern.replace(class, "[[:word:]]"));
    let error = regex::RegexBuilder::new(&ascii).size_limit(REGEX_COMPILED_BYTES_MAX).build().err()?.to_string();
    let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
    Some(format!("`{pattern}` isn't a usable regular expression: {cause}"))
}

/// Why `http.path` can't have this text.
pub(crate) fn path_error(path: &str, bytes_max: usize) -> Option<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%".contains(&byte);
    let is_escape = |rest: &str| {
        let digits = rest.get(..2).filter(|digits| !digits.starts_with('+'));
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        byte.is_some_and(|byte| !byte.is_ascii_control() && !b"/\\%".contains(&byte))
    };
    let is_dots = |segment: &str| matches!(segment.to_ascii_lowercase().replace("%2e", ".").as_str(), "." | "..");
    let why = if path.len() > bytes_max {
        return Some(format!("a path to rewrite has more than {bytes_max} bytes"));
    } else if !path.starts_with('/') {
        "doesn't start with `/`"
    } else if !path.bytes().all(is_plain) || !path.split('%').skip(1).all(is_escape) {
        "has a character that a rewritten path can't have"
    } else if path.contains("//") || path.split('/').any(is_dots) {
        "has `//`, or a segment `.` or `..`"
    } else {
        return None;
    };
    Some(format!("the path `{path}` {why}"))
}
