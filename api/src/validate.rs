//! Validates a single resource: forms, lengths, ranges, and features that this version doesn't support.

use std::{fmt, time::SystemTime};

use prost_types::Timestamp;

use crate::{Object, name};

mod a2a;
mod access;
pub mod acme;
pub mod affinity;
mod allow;
mod archive;
mod budget;
mod compression;
mod config;
mod container;
mod cors;
mod defaults;
mod direct;
mod endpoints;
mod ext_proc;
mod guard;
mod headers;
mod hostnames;
mod identity;
mod kubernetes_service;
mod llm;
mod login;
mod mcp;
pub(crate) mod metadata;
mod notifier;
mod plugins;
pub mod policy_test;
mod provider;
mod references;
mod require;
mod responses;
mod retry;
mod rewrite;
mod route;
mod scope;
mod secret;
mod selector;
mod service;
mod short_form;
mod subrequests;
mod supported;
mod team;
pub mod telemetry;
mod timeouts;
mod upstream_auth;
pub mod url;
mod values;

pub use compression::is_media_range;
pub(crate) use headers::IDENTITY_GROUPS_MAX;
pub use headers::{host, is_key_header, is_passed_header, is_reserved_in_routes};
pub use identity::is_email;
pub use references::{OnDelete, Reference, TextClass, names, references, text_class};
pub use secret::{READABLE, holds_pem};
pub use supported::{not_served, unsupported, value_not_served};

/// The most violations that are reported.
const VIOLATIONS_MAX: usize = 100;

/// A rule that a resource breaks. Displays as `spec.config.upstream.url: …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The member, e.g. `spec.rules[0].condition`.
    pub path: String,
    /// What is wrong with it.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => f.write_str(&self.message),
            path => write!(f, "{path}: {}", self.message),
        }
    }
}

/// All violations in `object` at the time `now`, at most a hundred; empty if it is valid.
///
/// `status` and the members of `metadata` that the server sets aren't checked. Expressions aren't compiled.
pub fn check(object: &Object, now: SystemTime) -> Vec<Violation> {
    let mut report = Report::default();
    metadata::check(object, &mut report);
    if !object.has_spec() {
        report.add("spec", "missing: write `spec: {}` for an empty one");
    }
    values::check(object, &mut report);
    access::roles(object, &mut report);
    match object {
        Object::Namespace(namespace) => {
            if name::is_reserved_namespace(object.name()) {
                let prefixes = name::RESERVED_NAMESPACE_PREFIXES.join(", ");
                report.add("metadata.name", format!("names that start with {prefixes} belong to the cluster"));
            }
            if let Some(spec) = &namespace.spec {
                if let Some(list) = &spec.authorization {
                    access::authorization("spec.authorization", &list.policies, &list.inline_policies, &mut report);
                }
                values::attrs("spec.attrs", spec.attrs.as_ref(), &mut report);
                if let Some(block) = &spec.team {
                    team::check(object.name(), block, &mut report);
                }
                if let Some(block) = &spec.defaults {
                    defaults::check(block, &mut report);
                }
            }
        }
        Object::Group(group) => {
            if let Some(spec) = &group.spec {
                if let Some(list) = &spec.authorization {
                    access::authorization("spec.authorization", &list.policies, &list.inline_policies, &mut report);
                }
                values::attrs("spec.attrs", spec.attrs.as_ref(), &mut report);
            }
        }
        Object::Policy(policy) => {
            if let Some(spec) = &policy.spec {
                access::policy("spec", spec, &mut report);
            }
        }
        Object::Service(service) => {
            if let Some(spec) = &service.spec
                && a2a::check(spec, &mut report)
                && short_form::check(spec, &mut report)
                && responses::check_short(spec, &mut report)
                && allow::check(spec, &mut report)
            {
                require::of_service(spec, &mut report);
                let (expanded, earlier) = (crate::long_form::expanded(spec), report.list.len());
                llm::providers::check(spec, &mut report);
                // A faulty provider would be reported again, in terms of configurations that nobody wrote.
                if report.list.len() == earlier {
                    service::check(&expanded, spec, &mut report);
                    llm::check(&expanded, &mut report);
                }
                mcp::check(&expanded, &mut report);
                guard::check(&expanded, &mut report);
                subrequests::check(&expanded, &mut report);
                timeouts::check_targets(&expanded, &mut report);
                crate::long_form::as_written(spec, &mut report.list[earlier..]);
                if crate::long_form::adds_children(spec) {
                    let mut seen = std::collections::HashSet::new();
                    report.list.retain(|violation| seen.insert(violation.to_string()));
                }
                let spec = &*crate::long_form::written_out(spec);
                llm::check_blocks(spec, &mut report);
                mcp::check_blocks(spec, &mut report);
                container::count(spec, &mut report);
                hostnames::check(spec, &mut report);
                route::check(spec, &mut report);
                login::service(&expanded, &mut report);
            }
        }
        Object::User(user) => {
            if let Some(spec) = &user.spec {
                identity::user(spec, &mut report);
                login::user(spec, &mut report);
            }
        }
        Object::Credential(credential) => {
            if let Some(spec) = &credential.spec {
                identity::credential(spec, now, &mut report);
                scope::check(spec, &mut report);
            }
        }
        Object::Session(session) => {
            if let Some(spec) = &session.spec {
                identity::session(spec, now, &mut report);
            }
        }
        Object::ClusterConfig(config) => {
            if let Some(spec) = &config.spec {
                identity::cluster_config(spec, &mut report);
                login::cluster_config(spec, &mut report);
                if let Some(block) = &spec.telemetry {
                    telemetry::check(block, &mut report);
                }
                if let Some(block) = &spec.archive {
                    archive::check(block, &mut report);
                }
                if let Some(Err(message)) = spec.prices.as_ref().map(|block| crate::prices::url(&block.url)) {
                    report.add("spec.prices.url", message);
                }
                if let Some(block) = &spec.acme {
                    acme::check(block, &mut report);
                }
            }
        }
        Object::Secret(secret) => secret::check(secret, &mut report),
        Object::Config(config) => config::check(config, &mut report),
        Object::Device(device) => {
            if let Some(spec) = &device.spec {
                identity::device(spec, &mut report);
            }
        }
        Object::Authenticator(authenticator) => {
            if let Some(spec) = &authenticator.spec {
                identity::authenticator(spec, &mut report);
            }
        }
        Object::IdentityProvider(provider) => {
            if let Some(spec) = &provider.spec {
                provider::check(spec, &mut report);
            }
        }
        Object::Budget(resource) => {
            if let Some(spec) = &resource.spec {
                budget::check(spec, &mut report);
            }
        }
        Object::Notifier(resource) => {
            if let Some(spec) = &resource.spec {
                notifier::check(spec, &mut report);
            }
        }
        Object::Region(_) | Object::Gateway(_) => {}
    }
    report.finish()
}

/// Whether a timestamp lies in the years 1 to 9999, as RFC 3339 can write it.
pub fn is_valid_timestamp(time: &Timestamp) -> bool {
    (-62_135_596_800..=253_402_300_799).contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos)
}

/// Collects violations.
#[derive(Default)]
struct Report {
    list: Vec<Violation>,
    more: bool,
}

impl Report {
    fn add(&mut self, path: &str, message: impl Into<String>) {
        if self.list.len() < VIOLATIONS_MAX {
            self.list.push(Violation { path: path.to_owned(), message: message.into() });
        } else {
            self.more = true;
        }
    }

    /// Checks that the text has at most `bytes_max` bytes.
    fn length(&mut self, path: &str, text: &str, bytes_max: usize) {
        if text.len() > bytes_max {
            self.add(path, format!("has {} bytes; at most {bytes_max}", text.len()));
        }
    }

    /// Checks that a list has at most `max` entries. Returns false if it has more: they should not be checked then.
    fn count(&mut self, path: &str, count: usize, max: usize) -> bool {
        if count > max {
            self.add(path, format!("has {count} entries; at most {max}"));
        }
        count <= max
    }

    /// Checks a plain name that is required.
    fn plain_name(&mut self, path: &str, name: &str) {
        if name.is_empty() {
            self.add(path, "missing");
        } else if !name::is_plain(name) {
            self.add(path, name::NOT_PLAIN);
        }
    }

    /// Checks a required name that may be that of a team's resource.
    fn owned_name(&mut self, path: &str, name: &str) {
        if name.is_empty() {
            self.add(path, "missing");
        } else if !name::is_dotted(name, 1) {
            self.add(path, name::NOT_OWNED);
        }
    }

    fn finish(mut self) -> Vec<Violation> {
        if self.more {
            self.list.push(Violation { path: String::new(), message: "and more violations".to_owned() });
        }
        self.list
    }
}
