//! Services with the `defaults` of their Namespace.

use std::borrow::Cow;

use octelium_api::{
    Object,
    core::{Service, namespace::spec::Defaults, service::spec::config::http::Header},
    long_form::namespace,
    validate::Violation,
};

use super::{HeaderRules, anonymous::reads_caller};

/// Compiles the expressions in a Namespace's defaults, and returns what is wrong with them.
pub fn check(object: &Object) -> Vec<Violation> {
    let mut violations = Vec::new();
    if let Some(block) = namespace::defaults(object).and_then(|defaults| defaults.header.as_ref()) {
        HeaderRules::compile(block, "spec.defaults.header", &mut violations);
    }
    violations
}

/// A Service as if it had written what it inherits. It is borrowed if that is nothing.
pub fn applied<'s>(service: &'s Service, owner: Option<&Object>) -> Cow<'s, Service> {
    let Some(defaults) = inherited(service, owner) else { return Cow::Borrowed(service) };
    let mut service = service.clone();
    namespace::apply(service.spec.get_or_insert_default(), defaults);
    Cow::Owned(service)
}

/// `owner` is the Service's Namespace.
pub(super) fn inherited(service: &Service, owner: Option<&Object>) -> Option<Defaults> {
    let written = service.spec.as_ref()?;
    let mut defaults = namespace::inherited(written, owner?)?;
    if let Some(header) = defaults.header.as_mut().filter(|_| written.is_anonymous) {
        remove_identities(header);
    }
    Some(defaults)
}

/// Without a caller, a rule that names one would fail each request. Its header is removed instead, so that nobody can forge it.
fn remove_identities(header: &mut Header) {
    let compiled = HeaderRules::compile(header, "", &mut Vec::new());
    for (edits, added, removed) in [
        (&compiled.request, &mut header.add_request_headers, &mut header.remove_request_headers),
        (&compiled.response, &mut header.add_response_headers, &mut header.remove_response_headers),
    ] {
        for rule in edits.add.iter().filter(|rule| reads_caller(rule)) {
            added.retain(|written| !written.key.eq_ignore_ascii_case(rule.name()));
            removed.push(rule.name().to_owned());
        }
    }
}
