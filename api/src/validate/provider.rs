//! IdentityProviders.

use super::{Report, access, hostnames, service, url};
use crate::{
    core::identity_provider::{
        Spec,
        spec::{Oidc, Type, group_rule},
    },
    login,
};

const RULES_MAX: usize = 128;
const GROUP_RULES_MAX: usize = 1000;
const DOMAINS_MAX: usize = 100;
const TEXT_BYTES_MAX: usize = 256;
const URL_BYTES_MAX: usize = 2048;
/// The gateway sets these in the authorization request, or relies on their defaults.
const OWN_PARAMETERS: [&str; 11] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

pub(super) fn check(spec: &Spec, report: &mut Report) {
    match &spec.r#type {
        None => report.add("spec", "needs one of github, oidc"),
        Some(Type::Oidc(block)) => {
            client("spec.oidc", spec, report);
            oidc(block, spec, report);
        }
        Some(Type::Github(block)) => {
            client("spec.github", spec, report);
            if !block.url.is_empty() {
                https_url("spec.github.url", &block.url, report);
            }
        }
        Some(Type::Saml(_) | Type::OidcIdentityToken(_)) => {}
    }
    report.length("spec.displayName", &spec.display_name, TEXT_BYTES_MAX);
    if spec.display_name.chars().any(char::is_control) {
        report.add("spec.displayName", "has a control character");
    }
    match &spec.admission {
        Some(admission) => access::condition("spec.admission", Some(admission), report),
        None if spec.create_users => {
            report.add("spec.createUsers", "needs `admission`, or anyone with an account at the provider gets a User");
        }
        None => {}
    }
    if report.count("spec.trustedEmailDomains", spec.trusted_email_domains.len(), DOMAINS_MAX) {
        for (index, domain) in spec.trusted_email_domains.iter().enumerate() {
            if !hostnames::is_dns_name(domain) {
                report.add(&format!("spec.trustedEmailDomains[{index}]"), "expected a domain like `example.com`");
            }
        }
    }
    if let Some(tls) = &spec.tls {
        service::check_tls("spec.tls", tls, report);
    }
    super::login::recheck_interval(spec, report);
    rules(spec, report);
}

fn client(path: &str, spec: &Spec, report: &mut Report) {
    let (id, secret) = login::client(spec);
    if id.is_empty() {
        report.add(&format!("{path}.clientID"), "missing");
    }
    report.length(&format!("{path}.clientID"), id, TEXT_BYTES_MAX);
    report.plain_name(&format!("{path}.clientSecret.fromSecret"), secret);
}

fn https_url(path: &str, text: &str, report: &mut Report) -> Option<::url::Url> {
    report.length(path, text, URL_BYTES_MAX);
    match url::strict(text) {
        Ok((url, _)) if url.scheme() == "https" && url.query().is_none() => return Some(url),
        Ok(_) => report.add(path, "expected an https URL without a query"),
        Err(_) if text.is_empty() => report.add(path, "missing"),
        Err(message) => report.add(path, message),
    }
    None
}

fn oidc(block: &Oidc, spec: &Spec, report: &mut Report) {
    if let Some(url) = https_url("spec.oidc.issuerURL", &block.issuer_url, report) {
        let tenant = url.path().split('/').nth(1).unwrap_or_default();
        let is_entra = url.host_str().is_some_and(|host| host.starts_with("login.microsoftonline."));
        if is_entra && matches!(tenant, "common" | "organizations" | "consumers") {
            let host = url.host_str().unwrap_or_default();
            let message =
                format!("`{tenant}` admits any organization; use your tenant's URL, https://{host}/TENANT-ID/v2.0");
            report.add("spec.oidc.issuerURL", message);
        }
        if url.path().contains("/.well-known/") {
            report.add("spec.oidc.issuerURL", "leave out `/.well-known/…`");
        }
    }
    if report.count("spec.oidc.scopes", block.scopes.len(), 32) {
        for (index, scope) in block.scopes.iter().enumerate() {
            if !(1..=128).contains(&scope.len()) || !scope.bytes().all(|byte| byte.is_ascii_graphic()) {
                report.add(&format!("spec.oidc.scopes[{index}]"), "expected one scope of at most 128 characters");
            }
        }
    }
    let claims =
        [("identifier", &block.identifier_claim), ("email", &block.email_claim), ("groups", &block.groups_claim)];
    for (name, claim) in claims {
        report.length(&format!("spec.oidc.{name}Claim"), claim, TEXT_BYTES_MAX);
    }
    if !matches!(block.email_claim.as_str(), "" | "email") && spec.trusted_email_domains.is_empty() {
        report.add("spec.oidc.emailClaim", "needs `spec.trustedEmailDomains`: providers verify only the claim `email`");
    }
    if report.count("spec.oidc.parameters", block.parameters.len(), 32) {
        for (name, value) in &block.parameters {
            let path = format!("spec.oidc.parameters.{name}");
            if OWN_PARAMETERS.contains(&name.as_str()) {
                report.add(&path, "the gateway sets this parameter itself");
            }
            report.length(&path, &format!("{name}{value}"), 512);
        }
    }
}

fn rules(spec: &Spec, report: &mut Report) {
    if report.count("spec.groupRules", spec.group_rules.len(), GROUP_RULES_MAX) {
        for (index, rule) in spec.group_rules.iter().enumerate() {
            let path = format!("spec.groupRules[{index}]");
            report.plain_name(&format!("{path}.group"), &rule.group);
            match &rule.r#type {
                Some(group_rule::Type::From(from)) => {
                    access::expression(&format!("{path}.from"), from, TEXT_BYTES_MAX, report);
                }
                Some(group_rule::Type::Condition(condition)) => {
                    access::condition(&format!("{path}.condition"), Some(condition), report);
                }
                None => report.add(&path, "needs one of from, condition"),
            }
        }
    }
    let levels = spec.aal_rules.iter().map(|rule| (rule.condition.as_ref(), rule.aal));
    super::login::rules("spec.aalRules", levels, RULES_MAX, ("aal", "AAL1, AAL2 or AAL3"), report);
    let last = spec.post_authentication_rules.iter().map(|rule| (rule.condition.as_ref(), rule.effect));
    super::login::rules("spec.postAuthenticationRules", last, RULES_MAX, ("effect", "ALLOW or DENY"), report);
}
