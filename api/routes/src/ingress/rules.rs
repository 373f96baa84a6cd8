//! Makes the routes of one Ingress.

use serde_json::{Value, json};

use super::{
    Finding, MISSING,
    annotations::{FILTER, NGINX, POLICIES},
    auth,
    class::{Class, Classes},
    host::{Claim, Host, Member},
    pattern::Pattern,
    spec::{Path, PathKind},
};
use crate::{
    context::Context,
    draft::{self, Backend, Draft, Parent, Rule, Target},
    filter::Filter,
};

/// With a canary for each, their configurations still fit into one Service.
const RULES_MAX: usize = 400;
/// Authorities ask for it over plain HTTP.
const ACME: &str = "/.well-known/acme-challenge";

pub(super) struct Builder<'a> {
    cx: &'a Context<'a>,
    classes: (&'a Classes<'a>, &'a Class),
    member: Member<'a>,
    /// What all its routes and rules have.
    draft: Draft,
    rule: Rule,
    drafts: Vec<Draft>,
    pub findings: Vec<Finding>,
}

impl<'a> Builder<'a> {
    pub fn new(cx: &'a Context<'a>, classes: (&'a Classes<'a>, &'a Class), parent: Parent, member: Member<'a>) -> Self {
        let annotations = &member.ingress.annotations;
        let mut findings = member.ingress.refusals.clone();
        if annotations.has_send_timeout {
            let text = "not applied: the node's `writeTimeout` limits a backend that stops reading; remove it";
            findings.push(Finding::new("NotApplied", "nginx.ingress.kubernetes.io/proxy-send-timeout", text));
        }
        let class = classes.1.filter(cx).unwrap_or_else(|error| {
            findings.push(Finding::refusal("its IngressClass", error));
            Filter::unresolved()
        });
        let is_grpc = annotations.scheme.starts_with("grpc");
        let draft = Draft { parents: vec![parent], class, is_grpc, is_ingress: true, ..Draft::default() };

        let mut rule = Rule::default();
        rule.whole.extend(annotations.cors.clone().map(|cors| ("cors".to_owned(), cors)));
        rule.filter.plugins.extend(annotations.denied_sources.iter().map(|denied| {
            let (condition, direct) = (json!({"match": denied}), json!({"statusCode": 403}));
            json!({"name": "source-ranges", "phase": "PRE_AUTH", "condition": condition, "direct": direct})
        }));
        let policies = annotations.policies.iter().map(|name| (POLICIES, cx.policy(member.namespace(), name)));
        let filter = annotations.filter.iter().map(|name| (FILTER, cx.route_filter(member.namespace(), name)));
        for (annotation, filter) in policies.chain(filter) {
            if let Err(error) = filter.and_then(|filter| rule.filter.add(filter)) {
                rule.filter.is_guarded = true;
                findings.push(Finding::refusal(annotation, error));
            }
        }
        findings.extend(rule.filter.under(&draft.class).err().map(|error| Finding::refusal("its IngressClass", error)));
        Self { cx, classes, member, draft, rule, drafts: Vec::new(), findings }
    }

    /// Adds the paths that it has of a host.
    pub fn add(&mut self, host: &Host<'a>) {
        let (member, annotations) = (self.member, &self.member.ingress.annotations);
        let mut common = self.rule.clone();
        if let Some(auth) = &annotations.auth {
            match auth::authorization(self.cx, self.classes, (member.namespace(), host.name), auth) {
                Ok((plugin, server)) => {
                    common.filter.plugins.push(plugin);
                    common.named.push(server);
                }
                Err(error) => self.findings.push(Finding::refusal(&format!("{NGINX}auth-url"), error)),
            }
        }
        let has_tls = host.has_tls() || !host.name.is_empty() && !member.ingress.tls.is_empty();
        let is_https_only = annotations.force_ssl_redirect || annotations.ssl_redirect && has_tls;
        let (claims, is_regex_its_own) = (host.claims(), member.ingress.wants_regex(host.name));
        let (mut listed, mut rest) = (Vec::new(), Vec::new());
        for (at, &claim) in claims.iter().enumerate().filter(|(_, claim)| claim.member.is(member)) {
            if let Some(holder) = host.holder(claim, &claims[..at]) {
                let text = format!("not served: {} was there first", holder.object.key);
                self.findings.push(Finding::new("PathTaken", &claim.path.subject(), text));
                continue;
            }
            if claim.pattern != Pattern::of(claim.path, false) && !is_regex_its_own {
                let text = "read as a regular expression, because another Ingress of the host has `use-regex` or \
                            `rewrite-target`";
                self.findings.push(Finding::new("RegularExpression", &claim.path.subject(), text));
            }
            let (index, matches, backends) = (claim.path.index, self.matches(claim), self.backends(host, claim));
            let mut rule = Rule { index, matches, backends, ..common.clone() };
            if is_https_only && !claim.path.text.starts_with(ACME) {
                rule.whole.insert("redirectToHTTPS".into(), true.into());
            }
            if claim.pattern == Pattern::Rest { rest.push(rule) } else { listed.push(rule) }
        }
        let parts =
            listed.chunks(RULES_MAX).map(|rules| (false, rules)).chain(rest.chunks(1).map(|rules| (true, rules)));
        for (at, (is_default, rules)) in parts.enumerate() {
            self.drafts.push(Draft {
                part: if is_default { format!("{} default", host.name) } else { format!("{} {at}", host.name) },
                hostnames: if host.name.is_empty() { Vec::new() } else { vec![host.name.to_owned()] },
                rules: rules.to_vec(),
                is_default,
                ..self.draft.clone()
            });
        }
    }

    /// A canary has no routes. Its backends are in those of the main Ingress.
    pub fn check_canary(&mut self, host: &Host<'a>) {
        let member = self.member;
        if !member.ingress.refusals.is_empty() {
            return;
        }
        let claims = host.claims();
        let shared = claims.iter().filter_map(|&claim| host.canary(claim)).filter(|(canary, ..)| canary.is(member));
        let shared: Vec<_> = shared.map(|(_, path, _)| path).collect();
        for path in member.ingress.paths.iter().filter(|path| path.host == host.name && path.kind != PathKind::AppRoot)
        {
            if shared.iter().any(|one| std::ptr::eq(*one, path)) {
                let finding = self.backend_finding(path);
                self.findings.extend(finding);
            } else {
                let text = "this canary gets no requests: its namespace needs an Ingress with the same class, host, path, \
                            `pathType` and Policies, and no older canary";
                self.findings.push(Finding::new("CanaryNotUsed", &path.subject(), text));
            }
        }
    }

    /// Its Services, closed if anything refuses the Ingress, and all findings.
    pub fn finish(self) -> (Vec<Value>, Vec<Finding>) {
        let error = self.findings.iter().find(|finding| finding.is_refusal()).map(Finding::message);
        let services = |draft: Draft| Draft { error: error.clone(), ..draft }.services(self.cx, self.member.object);
        (self.drafts.into_iter().flat_map(services).collect(), self.findings)
    }

    fn matches(&mut self, claim: Claim<'_>) -> Vec<Value> {
        let Some((error, wider)) = claim.pattern.error() else { return claim.pattern.matches() };
        let text = format!("{error}; write it in the syntax of RE2");
        self.findings.push(Finding::refusal(&claim.path.subject(), text));
        vec![wider]
    }

    fn backends(&mut self, host: &Host<'a>, claim: Claim<'a>) -> Vec<Backend> {
        let annotations = &self.member.ingress.annotations;
        let redirect = match &annotations.app_root {
            Some(root) if claim.path.kind == PathKind::AppRoot => Some(json!({"statusCode": 302, "url": root})),
            _ => annotations.redirect.clone(),
        };
        if let Some(redirect) = redirect {
            let config = json!({"http": {"response": {"redirect": redirect}}});
            return vec![Backend { weight: 1, target: Target::Config(config) }];
        }
        let finding = self.backend_finding(claim.path);
        self.findings.extend(finding);
        let shares = match host.canary(claim) {
            Some((_, path, canary)) => vec![(canary.total - canary.weight, claim.path), (canary.weight, path)],
            None => vec![(1, claim.path)],
        };
        let shares = shares.into_iter().filter(|(weight, _)| *weight > 0);
        shares.map(|(weight, path)| Backend { weight, target: self.target(path) }).collect()
    }

    /// A canary's backend has the settings of the main Ingress too.
    fn target(&self, path: &Path) -> Target {
        let Some(backend) = &path.backend else { return Target::Error("the backend isn't a Service".into()) };
        let annotations = &self.member.ingress.annotations;
        let mut config = draft::config(self.member.namespace(), &backend.name, &backend.port, annotations.scheme);
        if annotations.scheme.ends_with('s') {
            // ingress-nginx doesn't verify backends, and so most have a certificate that nobody has signed.
            config["tls"] = json!({"insecureSkipVerify": true});
        }
        for (member, value) in &annotations.limits {
            config["http"][member] = value.clone();
        }
        if let Some(target) = self.member.ingress.rewrite_target(path) {
            config["http"]["path"]["replace"] = target.into();
            if target.contains('$') {
                config["http"]["path"]["regex"] = format!("(?i)^(?:{})", path.text).into();
            }
        }
        Target::Config(config)
    }

    fn backend_finding(&self, path: &Path) -> Option<Finding> {
        let unsupported = |text: &str| Some(Finding::new("BackendNotSupported", &path.subject(), text));
        let missing = |text: String| Some(Finding::new(MISSING, &path.subject(), text));
        let Some(backend) = &path.backend else {
            return unsupported("not served: the backend needs `service` with a name and a port");
        };
        let (name, port) = (&backend.name, &backend.port);
        match self.cx.service(self.member.namespace(), name) {
            None => missing(format!("there is no Service {name}")),
            Some(service) if service.is_external_name => {
                unsupported("not served: ExternalName isn't supported; use a Service with an EndpointSlice")
            }
            Some(service) if service.ports.iter().any(|its| its.name == *port || its.port.to_string() == *port) => None,
            Some(_) => missing(format!("the Service {name} has no port {port}")),
        }
    }
}
