//! Ingresses and IngressClasses, read as ingress-nginx reads them.
//!
//! `spec` and `annotations` read one Ingress, `host` settles what several of them ask for, and `rules` makes the routes. An Ingress
//! that is refused keeps its paths, and they answer 500.

mod advice;
mod annotations;
mod auth;
mod check;
mod class;
mod host;
mod pattern;
mod rules;
mod spec;
mod values;

use std::{collections::BTreeSet, net::IpAddr};

use serde_json::{Value, json};

pub use self::check::{Report, check};
use self::{
    class::Classes,
    host::{Host, Member},
    rules::Builder,
};
pub(crate) use self::{
    class::{Class, translate_class},
    spec::Ingress,
};
use crate::{Event, Key, Kind, Output, context::Context, names, object::Object, status::shortened};

const REFUSED: &str = "Refused";
/// The reason for a backend or Secret that isn't there, which only a cluster can tell.
const MISSING: &str = "Missing";
const EVENTS_MAX: usize = 64;
/// The gateway stores at most 12 MiB for one object, and the routes must have room.
const SECRETS_BYTES_MAX: usize = 6 << 20;

/// What the author of an Ingress should know. In a cluster it becomes an Event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    reason: &'static str,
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
        Self { reason, subject: subject.to_owned(), text: text.into() }
    }

    /// Whether it closes the whole Ingress.
    pub fn is_refusal(&self) -> bool {
        self.reason == REFUSED
    }

    fn message(&self) -> String {
        shortened(&format!("{}: {}", self.subject, self.text)).to_owned()
    }

    fn of(event: &Event) -> Self {
        let (subject, text) = event.message.split_once(": ").unwrap_or(("", &event.message));
        Self::new(event.reason, subject, text)
    }
}

pub(crate) fn translate(cx: &Context<'_>, object: &Object, ingress: &Ingress) -> Output {
    let classes = Classes::read(cx);
    let Some(class) = classes.of(object, ingress) else { return Output::default() };
    cx.adopt();
    // Without any class its routes attach to nothing. They are stored all the same, so that the next leader knows it as ours.
    let oldest = classes.oldest().map_or_else(|| Key::new(Kind::IngressClass, "", "none"), |class| class.key.clone());
    let member = Member { object, ingress };
    let mut builder = Builder::new(cx, (&classes, class), class::parent(cx, &oldest), member);
    let mut secrets = BTreeSet::new();
    for name in ingress.hosts() {
        if !name.is_empty()
            && let Some(refusal) = cx.host_refusal(member.namespace(), name)
        {
            builder.findings.push(Finding::new("HostNotAllowed", name, refusal));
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
    resources.extend(services);
    let addresses = cx.exposure(&oldest).into_iter().flat_map(|exposure| &exposure.addresses);
    Output {
        resources,
        // A controller that needs no IngressClass may have taken it over.
        status: (!class.is_deleted()).then(|| status(addresses)),
        events: events(findings, cx.refusal.is_some()),
        front: None,
    }
}

/// The Ingress's Secret, if that is the host's certificate.
fn certificate<'a>(
    cx: &Context<'_>,
    host: &Host<'a>,
    member: Member<'a>,
    findings: &mut Vec<Finding>,
) -> Option<&'a str> {
    let own = member.ingress.secret(host.name)?;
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
            events.push(Event::warning(finding.reason, message));
        }
    }
    // Otherwise an old warning would stay the last word on an Ingress that was put right.
    if events.is_empty() && !is_refused {
        events.push(Event { is_warning: false, reason: "Accepted", message: "all its rules are served".into() });
    }
    events
}
