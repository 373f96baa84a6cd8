//! Validates a PolicyTest.

use std::net::IpAddr;

pub use octelium_wire::policy_test::Expectation;
use prost::Message;

use super::{Report, Violation, is_email, is_valid_timestamp, values};
use crate::{
    control::{
        PolicyTest,
        policy_test::{Caller, Request, request::Content},
    },
    core::user::spec::Type,
};

/// The most requests in the tests of one run.
pub const REQUESTS_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 200;
const ENTRIES_MAX: usize = 100;
const TARGET_BYTES_MAX: usize = 8 << 10;
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// All violations, at most a hundred. Whether names exist, and whether a request can be made, shows when it runs.
pub fn check(policy_test: &PolicyTest) -> Vec<Violation> {
    let mut report = Report::default();
    report.plain_name("metadata.name", policy_test.name());
    if policy_test.tests().is_empty() {
        report.add("spec.tests", "missing: list at least one caller with its requests");
    }
    for (index, test) in policy_test.tests().iter().enumerate() {
        let path = format!("spec.tests[{index}]");
        report.length(&format!("{path}.name"), &test.name, NAME_BYTES_MAX);
        caller(&format!("{path}.caller"), test.caller.as_ref().unwrap_or(&Caller::default()), &mut report);
        if test.allow.is_empty() && test.needs_approval.is_empty() && test.deny.is_empty() {
            report.add(&path, "has no request: list some under `allow` or `deny`");
        }
    }
    for Expectation { path, request: one, .. } in policy_test.expectations() {
        request(&path, one, &mut report);
    }
    report.finish()
}

fn caller(path: &str, caller: &Caller, report: &mut Report) {
    let forms = [!caller.user.is_empty(), !caller.key.is_empty(), caller.is_anonymous, caller.is_described()];
    if forms.into_iter().filter(|is_given| *is_given).count() != 1 {
        let message = "needs exactly one of `user`, `key`, `isAnonymous: true`, or a description by `groups`, `email`, \
                       `type` and `attrs`";
        report.add(path, message);
    }
    report.length(&format!("{path}.user"), &caller.user, NAME_BYTES_MAX);
    report.length(&format!("{path}.key"), &caller.key, NAME_BYTES_MAX);
    if report.count(&format!("{path}.groups"), caller.groups.len(), ENTRIES_MAX) {
        for (index, group) in caller.groups.iter().enumerate() {
            report.plain_name(&format!("{path}.groups[{index}]"), group);
        }
    }
    if Type::try_from(caller.r#type).is_err() {
        report.add(&format!("{path}.type"), "expected HUMAN or WORKLOAD");
    }
    if !caller.email.is_empty() && (caller.r#type() == Type::Workload || !is_email(&caller.email)) {
        report.add(&format!("{path}.email"), "expected the lower-case email address of a HUMAN User");
    }
    values::attrs(&format!("{path}.attrs"), caller.attrs.as_ref(), report);
    report.count(&format!("{path}.scopes"), caller.scopes.len(), ENTRIES_MAX);
    if !caller.scopes.is_empty() && (caller.is_anonymous || !caller.key.is_empty()) {
        report.add(&format!("{path}.scopes"), "only for a User: a key has its own, and an anonymous caller none");
    }
    report.length(&format!("{path}.task"), &caller.task, NAME_BYTES_MAX);
    if !caller.task.is_empty() && caller.is_anonymous {
        report.add(&format!("{path}.task"), "an anonymous caller starts none");
    }
    if caller.claims.is_some() && caller.is_anonymous {
        report.add(&format!("{path}.claims"), "an anonymous caller has none");
    }
    marks(&format!("{path}.marks"), &caller.marks, report);
    if !caller.marks.is_empty() && caller.is_anonymous {
        report.add(&format!("{path}.marks"), "an anonymous caller has none");
    }
    size(path, caller, 64 << 10, report);
}

fn request(path: &str, request: &Request, report: &mut Report) {
    let mut add = |member: &str, message: &str| report.add(&format!("{path}.{member}"), message);
    let is_method = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-');
    match request.method_and_url() {
        Some((method, url)) if is_method(method) && !is_method(url) && !url.starts_with('/') => {}
        _ => add("request", "expected a Service with its path, or a URL, after an optional method: `GET orders/items`"),
    }
    if request.headers.keys().any(|name| name.contains(':')) {
        add("headers", "a header's name has no colon");
    }
    let (has_model, has_tool) = (!request.model.is_empty(), !request.tool.is_empty());
    match &request.content {
        _ if has_model && has_tool => add("tool", "only one of `model` and `tool` can be given"),
        Some(Content::Arguments(_)) if !has_tool => add("arguments", "needs `tool`; a body is `json`"),
        Some(Content::Body(_) | Content::Json(_)) if has_tool => add("tool", "makes the body; give its `arguments`"),
        Some(_) if has_model => add("model", "makes the body; to write your own, name the model in `json`"),
        _ => {}
    }
    if request.annotations.is_some() && !has_tool {
        add("annotations", "needs `tool`");
    }
    if !request.address.is_empty() && request.address.parse::<IpAddr>().is_err() {
        add("address", "expected an IP address, such as `203.0.113.7`");
    }
    // Rules count the time in 64 bits of nanoseconds.
    if request.time.is_some_and(|time| !is_valid_timestamp(&time) || !(0..=9_214_646_399).contains(&time.seconds)) {
        add("time", "out of range; expected the years 1970 to 2261");
    }
    report.length(&format!("{path}.request"), &request.request, TARGET_BYTES_MAX);
    let Request { model, tool, rule, policy, reason, .. } = request;
    for (member, name) in [("model", model), ("tool", tool), ("rule", rule), ("policy", policy), ("reason", reason)] {
        report.length(&format!("{path}.{member}"), name, 256);
    }
    report.count(&format!("{path}.headers"), request.headers.len(), ENTRIES_MAX);
    marks(&format!("{path}.setsMarks"), &request.sets_marks, report);
    size(path, request, REQUEST_BYTES_MAX, report);
}

fn marks(path: &str, names: &[String], report: &mut Report) {
    if report.count(path, names.len(), ENTRIES_MAX) {
        for (index, name) in names.iter().enumerate() {
            report.owned_name(&format!("{path}[{index}]"), name);
        }
    }
}

fn size(path: &str, message: &impl Message, bytes_max: usize, report: &mut Report) {
    if message.encoded_len() > bytes_max {
        report.add(path, format!("takes {} bytes; at most {bytes_max}", message.encoded_len()));
    }
}
