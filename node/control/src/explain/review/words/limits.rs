//! What the `allow`s and requirements of a Service leave open to a caller, such as `only under /admin; read-only`.

use std::mem::discriminant;

use octelium_api::{
    core::{Condition, Requirement, condition, service::spec::Allow},
    long_form::routes::is_under_in_any_case,
    name,
    selector::Selects,
    source::{Source, Subject},
};
use octelium_policy::Step;

use super::{AND, Formula, OR, SOURCE_BYTES_MAX, Writer, formula, joined};
use crate::{change::rules::service_spec, explain::short_forms};

impl Writer<'_> {
    /// What has the `allow` of this rule, and its lists, if the reader may get the Service.
    fn allow<'p>(&self, step: &Step<'p>) -> Option<(&'p Subject, &'p Allow)> {
        let Source::Allow { subject, callers } = step.policy.origin().source() else { return None };
        self.shows(step).then_some((subject, &**callers))
    }

    pub(super) fn requirement<'p>(&self, step: &Step<'p>) -> Option<&'p Requirement> {
        step.written_requirement().filter(|_| self.shows(step))
    }

    /// Whether it is known if the `allow` lists the caller. A provider's new User has a name that no list has, but any address.
    fn knows_caller(&self, allow: &Allow) -> bool {
        allow.logged_in
            || self
                .unknown
                .is_none_or(|unknown| unknown == "profile" && !allow.users.iter().any(|it| name::is_address(it)))
    }

    /// The requests that the rule of an `allow` is about. `None` for all of the outlook's.
    fn requests(&self, step: &Step<'_>) -> Option<String> {
        match self.allow(step)?.0 {
            Subject::Route(path) => Some(joined(&format!("under {path}"), " but not ", &self.inner_routes(step, path))),
            Subject::Model(_) | Subject::Provider(_) if self.has_model => None,
            subject => short_forms::part(subject),
        }
    }

    /// Those under `outer` whose own `allow` may decide otherwise than `step`.
    fn inner_routes(&self, step: &Step<'_>, outer: &str) -> String {
        let decides_alike = |inner: &str| {
            let alike = self.outlook.all_steps().filter(|it| it.effect == step.effect);
            let mut sources = alike.map(|it| it.policy.origin().source());
            sources.any(|it| matches!(it, Source::Allow { subject: Subject::Route(path), .. } if **path == *inner))
        };
        let routes = self.owner(step).and_then(service_spec).into_iter().flat_map(|spec| &spec.routes);
        let inner = routes.filter(|route| route.path != outer && is_under_in_any_case(&route.path, outer));
        let differing = inner.filter(|route| {
            route.allow.as_ref().is_some_and(|allow| !(self.knows_caller(allow) && decides_alike(&route.path)))
        });

        let mut paths: Vec<_> = differing.map(|route| route.path.as_str()).collect();
        paths.sort_unstable();
        paths.join(" or ")
    }

    /// Whether [`Self::limits`] has words for it.
    pub(super) fn is_limit(&self, step: &Step<'_>) -> bool {
        let is_of_part =
            self.allow(step).is_some_and(|(_, allow)| self.knows_caller(allow)) || self.is_of_hidden_part(step);
        step.effect == "DENY" && (self.requirement(step).is_some() || is_of_part)
    }

    /// Whether it is of the `allow` of a part of a Service that the reader may not get.
    fn is_of_hidden_part(&self, step: &Step<'_>) -> bool {
        let source = step.policy.origin().source();
        source.is_allow() && !source.is_service_allow() && !self.shows(step)
    }

    /// Like `only under /admin`, if all these rules are of such `allow`s.
    pub(super) fn only(&self, allowing: &[&Step<'_>]) -> Option<String> {
        let requests =
            |step: &&Step<'_>| self.allow(step).filter(|(_, allow)| self.knows_caller(allow)).and(self.requests(step));
        let all: Vec<_> = allowing.iter().map(requests).collect::<Option<_>>()?;
        (!all.is_empty()).then(|| format!("only {}", all.join(", ")))
    }

    /// Like `except server crm; read-only`, without what the rules of [`Self::only`] leave out anyway. `None` if nothing is left.
    pub(super) fn limits(&self, limiting: &[&Step<'_>], only: &[&Step<'_>]) -> Option<String> {
        let kind = |step: &Step<'_>| self.allow(step).map(|(subject, _)| discriminant(subject));
        let mut excepted = Vec::new();
        let mut limits = Vec::new();
        for step in limiting {
            if self.is_of_hidden_part(step) {
                limits.push("except restricted parts".to_owned());
            } else if kind(step).is_none() {
                limits.push(format!("read-only{}", self.occasion(step)));
            } else if only.is_empty() || only.iter().any(|allowing| kind(allowing) != kind(step)) {
                excepted.push(self.requests(step)?);
            }
        }

        limits.extend((!excepted.is_empty()).then(|| format!("except {}", excepted.join(", "))));
        limits.sort_unstable();
        limits.dedup();
        Some(limits.join("; "))
    }

    /// The rule of an `allow` as a term among others.
    pub(super) fn of_allow(&self, step: &Step<'_>) -> Option<Formula> {
        let (subject, allow) = self.allow(step)?;
        let preposition = if matches!(subject, Subject::Route(_)) { "" } else { "for " };
        let term = |requests| Formula::words(format!("the request is {preposition}{requests}"));
        let requests = self.requests(step).map_or(Formula::Always(true), term);
        if self.knows_caller(allow) {
            return Some(requests);
        }

        let terms = short_forms::caller_terms(allow).map(Formula::words);
        let caller = terms.fold(Formula::Always(false), |any, term| any.join(OR, term));
        Some(if step.effect == "ALLOW" { caller } else { caller.negated() }.join(AND, requests))
    }

    /// When a rule applies, like ` under /admin when marked private`. Empty for always.
    pub(super) fn occasion(&self, step: &Step<'_>) -> String {
        let Some(requirement @ Requirement { when, .. }) = self.requirement(step) else {
            return self.matches(step).phrase().map(|text| format!(" when {text}")).unwrap_or_default();
        };

        let source = step.policy.origin().source();
        // The enforcement rules of a `require` only say which route has it.
        let mut applies =
            if matches!(source, Source::Requirement(_)) { Formula::Always(true) } else { self.is_enforced(step) };
        if !requirement.selects_all() && step.result.is_err() {
            applies = applies.join(AND, Formula::words(requirement.words("")));
        }
        if !when.is_empty() && step.result.is_err() {
            let written = Condition { r#type: Some(condition::Type::Match(when.clone())) };
            applies = applies.join(AND, formula(&written, SOURCE_BYTES_MAX));
        }
        short_forms::occasion(requirement, source, applies.phrase())
    }
}
