//! Ingresses and IngressClasses, read as ingress-nginx reads them.
//!
//! `spec` and `annotations` read one Ingress, `host` settles what several of them ask for, and `rules` makes the routes. An Ingress
//! that is refused keeps its paths, and they answer 500.

mod address;
mod affinity;
mod aliases;
mod annotations;
mod auth;
mod auth_tls;
mod balance;
mod canary;
mod class;
mod client_address;
mod closing;
mod compression;
mod cors;
mod directives;
mod error_pages;
mod header_maps;
mod headers;
mod host;
mod https;
mod locations;
pub mod migration;
mod pattern;
mod proxy_ssl;
mod rate_limits;
mod reader;
mod redirects;
mod responses;
mod retry;
mod returns;
mod rules;
mod server;
mod settings;
mod shared;
mod snippet;
mod sources;
mod spec;
pub mod table;
mod tuning;
mod values;
mod variables;

use std::{collections::BTreeSet, net::IpAddr};

use octelium_api::text::prefix;
use serde_json::{Value, json};

use self::{
    class::Classes,
    host::{Host, Member},
    rules::Builder,
};
pub(crate) use self::{
    class::{Class, add_listeners, translate_class},
    spec::Ingress,
};
use crate::{
    Event, Kind, Output,
    context::Context,
    foreign, names,
    object::{Object, Spec},
    status::MESSAGE_BYTES_MAX,
};

const REFUSED: &str = "Refused";
/// The reason for a backend or Secret that isn't there, which only a cluster can tell.
const MISSING: &str = "Missing";
const EVENTS_MAX: usize = 64;
/// The gateway stores at most 12 MiB for one object, and the routes must have room.
const SECRETS_BYTES_MAX: usize = 6 << 20;

/// An item in one of the lists by which a class lets Ingresses reach beyond their namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Permission {
    pub annotation: &'static str,
    pub item: String,
}

/// What the author of an Ingress should know. In a cluster it becomes an Event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    reason: &'static str,
    is_unserved: bool,
    /// An annotation, a field, a host or a path.
    pub subject: String,
    /// What is the matter, and what to do.
    pub text: String,
}

impl Finding {
    /// One that closes the whole Ingress.
    pub fn refusal(subject: &str, text: impl Into<String>) -> Self {
        Self::new(REFUSED, subject, text)
    }

    fn new(reason: &'static str, subject: &str, text: impl Into<String>) -> Self {
        Self { reason, is_unserved: false, subject: subject.to_owned(), text: text.into() }
    }

    fn unserved(reason: &'static str, subject: &str, text: impl Into<String>) -> Self {
        Self { is_unserved: true, ..Self::new(reason, subject, text) }
    }

    /// Whether it closes the whole Ingress.
    pub fn is_refusal(&self) -> bool {
        self.reason == REFUSED
    }

    /// Whether a path or a host isn't served at all.
    pub fn is_unserved(&self) -> bool {
        self.is_unserved
    }

    fn message(&self) -> String {
        prefix(&format!("{}: {}", self.subject, self.text), MESSAGE_BYTES_MAX).to_owned()
    }

    fn of(event: &Event) -> Self {
        let (subject, text) = event.message.split_once(": ").unwrap_or(("", &event.message));
        Self { is_unserved: event.is_unserved, ..Self::new(event.reason, subject, text) }
    }
}

pub(crate) fn translate(cx: &Context<'_>, object: &Object, ingress: &Ingress) -> Output {
    let mut classes = Classes::read(cx);
    let Some(class) = classes.of(object, ingress) else { return Output::default() };
    let parent = classes.narrow(object, class);
    cx.adopt(&parent.service);
    let address = classes.address(class);
    let exposure = address.and_then(|address| cx.exposure(&address.owner));
    let member = Member { object, ingress };
    let mut builder = Builder::new(cx, (&classes, class), parent, member);
    builder.findings.extend(address.and_then(|address| address.refusal(cx.cluster, class)));
    builder.findings.extend(foreign_protection(cx, member, class));
    let mut secrets = BTreeSet::new();
    for name in ingress.hosts() {
        if !name.is_empty()
            && let Some(refusal) = cx.host_refusal(member.namespace(), name)
        {
            builder.findings.push(Finding::unserved("HostNotAllowed", name, refusal));
            continue;
        }
        let host = Host::read(cx, &classes, name);
        if ingress.annotations.canary.is_some() {
            builder.check_canary(&host);
        } else {
            builder.add(&host);
            secrets.extend(certificate(cx, &host, member, &mut builder.findings));
        }
    }
    if class.has_ranges() || !ingress.annotations.sources.is_empty() || builder.reads_address {
        builder.findings.extend(client_address::of_ranges(cx.cluster, &class.settings, address, exposure));
    }
    let (mut resources, mut bytes) = (Vec::new(), 0);
    for name in secrets {
        let Ok(pair) = cx.key_pair(member.namespace(), name) else { continue };
        bytes += pair.bytes();
        if bytes <= SECRETS_BYTES_MAX {
            resources.push(pair.manifest(&names::secret(&object.key, name)));
        } else {
            let text = format!("its Secrets have more than {} MiB; divide the Ingress", SECRETS_BYTES_MAX >> 20);
            builder.findings.push(Finding::new("CertificateNotUsed", name, text));
        }
    }
    let (services, findings) = builder.finish();
    resources.extend(ingress.annotations.auth.secret(cx, class, &object.key));
    resources.extend(services);
    let addresses = exposure.into_iter().flat_map(|exposure| &exposure.addresses);
    Output {
        resources,
        // A controller that needs no IngressClass may have taken it over.
        status: (!class.is_deleted() && !classes.is_on_trial(ingress, class)).then(|| status(addresses)),
        events: events(findings, cx.refusal.is_some()),
        front: None,
        keeps_front: false,
    }
}

/// The Ingress's Secret, if that is the host's certificate.
fn certificate<'a>(
    cx: &Context<'_>,
    host: &Host<'a>,
    member: Member<'a>,
    findings: &mut Vec<Finding>,
) -> Option<&'a str> {
    let own = member.ingress.secret(cx, member.namespace(), host.name)?;
    if host.owner() != Some(member.namespace()) {
        let text = match host.owner() {
            Some(owner) => {
                format!("the Secret {own} isn't used: the host's oldest Ingress is in the namespace {owner}")
            }
            None => format!("the Secret {own} isn't used for a rule without `host`; name the host"),
        };
        findings.push(Finding::new("CertificateNotUsed", if host.name.is_empty() { "*" } else { host.name }, text));
    } else if let Err(error) = cx.key_pair(member.namespace(), own) {
        findings.push(Finding::new(MISSING, host.name, error));
    }
    host.certificate(cx).filter(|(chosen, _)| chosen.is(member)).map(|(_, secret)| secret)
}

/// A canary has the protection of its main Ingress.
fn foreign_protection(cx: &Context<'_>, member: Member<'_>, class: &Class) -> Vec<Finding> {
    if member.ingress.annotations.canary.is_some() {
        return Vec::new();
    }
    let is_class = |object: &&Object| matches!(&object.spec, Spec::IngressClass(its) if std::ptr::eq(&**its, class));
    let services = member.ingress.paths.iter().filter_map(|path| Some(&*path.backend.as_ref()?.name));
    foreign::of_ingress(cx, member.object, cx.all(Kind::IngressClass).find(is_class), services)
}

fn status<'a>(addresses: impl Iterator<Item = &'a String>) -> Value {
    let entry = |address: &String| match address.parse::<IpAddr>() {
        Ok(_) => json!({"ip": address}),
        Err(_) => json!({"hostname": address}),
    };
    let entries: Vec<_> = addresses.map(entry).collect();
    // The API server leaves out an empty list, and the status must compare equal to what it stores.
    if entries.is_empty() { json!({"loadBalancer": {}}) } else { json!({"loadBalancer": {"ingress": entries}}) }
}

fn events(mut findings: Vec<Finding>, is_refused: bool) -> Vec<Event> {
    findings.sort_by_key(|finding| !finding.is_refusal());
    let mut events = Vec::new();
    for finding in &findings {
        let message = finding.message();
        if events.len() < EVENTS_MAX && events.iter().all(|event: &Event| event.message != message) {
            events.push(Event { is_unserved: finding.is_unserved, ..Event::warning(finding.reason, message) });
        }
    }
    // Otherwise an old warning would stay the last word on an Ingress that was put right.
    if events.is_empty() && !is_refused {
        let message = "all its rules are served".to_owned();
        events.push(Event { is_warning: false, reason: "Accepted", message, is_unserved: false });
    }
    events
}
