//! IngressClasses. All of ours share one pair of ports, whose Service belongs to the oldest.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    Ingress,
    host::{Host, Member},
    values::{self, Url},
};
use crate::{
    Event, Front, Key, Kind, Output,
    context::Context,
    draft::{self, Parent},
    filter::Filter,
    names,
    object::{Object, Spec},
};

/// The annotation that lists the servers which any Ingress of the class may name in `auth-url`.
pub(super) const AUTH_ORIGINS: &str = "octelium.com/auth-origins";
/// The hosts with a certificate of their own. One namespace gets half of them.
const CERTIFICATES_MAX: usize = 9_000;

#[derive(Debug)]
pub(crate) struct Class {
    controller: String,
    is_default: bool,
    pub(super) auth_origins: Vec<String>,
    parameters: Value,
}

/// Stands for the deleted class of an Ingress that was ours. Its paths stay closed, or they would fall to an open Ingress.
static DELETED: Class =
    Class { controller: String::new(), is_default: false, auth_origins: Vec::new(), parameters: Value::Bool(true) };

impl Class {
    pub(super) fn is_deleted(&self) -> bool {
        std::ptr::eq(self, &raw const DELETED)
    }

    pub(crate) fn read(json: &Value) -> Self {
        let annotations = &json["metadata"]["annotations"];
        let origins = values::items(annotations[AUTH_ORIGINS].as_str().unwrap_or_default());
        // With a path it would seem to allow less than it does.
        let origins = origins.filter_map(|text| Url::read(text).ok()).filter(|url| url.target.len() <= 1);
        Self {
            controller: json["spec"]["controller"].as_str().unwrap_or_default().to_owned(),
            is_default: annotations["ingressclass.kubernetes.io/is-default-class"] == "true",
            auth_origins: origins.map(|url| url.origin()).collect(),
            parameters: json["spec"]["parameters"].clone(),
        }
    }

    pub(super) fn has_parameters(&self) -> bool {
        !self.parameters.is_null()
    }

    /// What applies to all its Ingresses.
    pub(super) fn filter(&self, cx: &Context<'_>) -> Result<Filter, String> {
        if self.is_deleted() {
            return Err("it no longer exists; create it again, name another, or delete the Ingress".to_owned());
        }
        if !self.has_parameters() {
            return Ok(Filter::default());
        }
        let (named, release) = (&self.parameters, &*cx.cluster.release_namespace);
        let is_filter = named["apiGroup"] == "octelium.com" && named["kind"] == "RouteFilter";
        match named["name"].as_str() {
            Some(name) if is_filter && named["namespace"].as_str().is_none_or(|its| its == release) => {
                cx.class_filter(name)
            }
            _ => Err(format!("`parameters` must name a RouteFilter of `octelium.com` in the namespace {release}")),
        }
    }
}

pub(super) struct Classes<'a> {
    /// The oldest first.
    ours: Vec<(&'a Object, &'a Class)>,
    others: Vec<(&'a Object, &'a Class)>,
    adopted: &'a BTreeSet<Key>,
}

impl<'a> Classes<'a> {
    pub fn read(cx: &'a Context<'_>) -> Self {
        let class = |object: &'a Object| match &object.spec {
            Spec::IngressClass(class) => Some((object, &**class)),
            _ => None,
        };
        let mut all: Vec<_> = cx.all(Kind::IngressClass).filter_map(class).collect();
        all.sort_by_key(|&(object, _)| (&object.created_at, &object.key));
        let (ours, others) = all.into_iter().partition(|(_, class)| class.controller == cx.cluster.controller);
        Self { ours, others, adopted: cx.adopted() }
    }

    /// `None` if the Ingress is another controller's.
    pub fn of(&self, object: &Object, ingress: &Ingress) -> Option<&'a Class> {
        let is_meant = |&(object, class): &(&Object, &Class)| match &ingress.class {
            Some(name) => *object.key.name == **name,
            None => class.is_default,
        };
        // Of several defaults, Kubernetes takes the newest.
        match self.ours.iter().rfind(|entry| is_meant(entry)) {
            Some(&(_, class)) => Some(class),
            None => (self.adopted.contains(&object.key) && !self.others.iter().any(is_meant)).then_some(&DELETED),
        }
    }

    /// The class that has the ports.
    pub fn oldest(&self) -> Option<&'a Object> {
        self.ours.first().map(|(object, _)| *object)
    }
}

/// Where routes attach. The listeners of single hosts only choose certificates.
pub(super) fn parent(cx: &Context<'_>, class: &Key) -> Parent {
    Parent { service: names::service(cx, class, ""), listeners: vec!["http".into(), "https".into()] }
}

pub(crate) fn translate_class(cx: &Context<'_>, object: &Object, class: &Class) -> Output {
    let mut output = Output::default();
    if class.controller != cx.cluster.controller {
        return output;
    }
    output.events.extend(class.filter(cx).err().map(|error| Event::warning("InvalidParameters", error)));
    let classes = Classes::read(cx);
    if classes.oldest().is_none_or(|oldest| oldest.key != object.key) {
        return output;
    }
    let (Some(http), Some(https)) = (cx.local_port(80), cx.local_port(443)) else {
        output.events.push(Event::warning("NoPort", "the gateway has no free port; delete a Gateway".to_owned()));
        return output;
    };
    let tls = |name: &str| json!({"name": name, "port": 443, "localPort": https, "isTLS": true});
    let mut listeners = vec![json!({"name": "http", "port": 80, "localPort": http}), tls("https")];
    let (certificates, left_out) = certificates(cx, &classes);
    for (host, secret) in certificates {
        let mut listener = tls(&format!("https-{host}"));
        listener["hostname"] = host.into();
        listener["certificates"] = json!([secret]);
        listeners.push(listener);
    }
    if left_out > 0 {
        let message = format!("the {left_out} newest hosts get the gateway's own certificate; use wildcard hosts");
        output.events.push(Event::warning("TooManyCertificates", message));
    }
    output.resources.push(draft::listeners(&parent(cx, &object.key).service, listeners));
    let problem = cx.exposure(&object.key).and_then(|exposure| exposure.problem.clone());
    output.events.extend(problem.map(|problem| Event::warning("NotReachable", problem)));
    let name = format!("{}-ingress", cx.cluster.release);
    output.front = Some(Front::new(cx.cluster, &cx.cluster.release_namespace, &name, [(80, http), (443, https)]));
    output
}

/// Each host's Secret of the gateway, which its Ingress owns, and the number of hosts beyond the limits.
fn certificates<'a>(cx: &'a Context<'_>, classes: &Classes<'_>) -> (BTreeMap<&'a str, String>, usize) {
    let mut hosts = BTreeMap::<_, Vec<_>>::new();
    for member in Member::among(cx.all(Kind::Ingress), classes) {
        for host in member.ingress.hosts() {
            hosts.entry(host).or_default().push(member);
        }
    }
    hosts.retain(|_, members| members.iter().any(|member| !member.ingress.tls.is_empty()));
    let chosen = hosts.into_iter().filter_map(|(name, all)| Some((name, Host::new(cx, name, all).certificate(cx)?)));
    let mut chosen: Vec<_> = chosen.collect();
    chosen.sort_by_key(|&(_, (member, _))| &member.object.created_at);
    let (mut kept, mut counts) = (BTreeMap::new(), BTreeMap::<&str, usize>::new());
    for &(host, (member, secret)) in &chosen {
        let count = counts.entry(member.namespace()).or_default();
        if *count < CERTIFICATES_MAX / 2 && kept.len() < CERTIFICATES_MAX {
            *count += 1;
            kept.insert(host, names::secret(&member.object.key, secret));
        }
    }
    let left_out = chosen.len() - kept.len();
    (kept, left_out)
}
