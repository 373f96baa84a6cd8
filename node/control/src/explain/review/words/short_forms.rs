//! Words for the rules that stand for an `allow` or a requirement. Nobody has written their expressions, or would know them.

use std::{collections::HashMap, mem::discriminant};

use octelium_api::{
    Object, allow,
    core::{
        Condition, Requirement, condition,
        service::{
            Spec,
            spec::{Allow, config::Type},
        },
    },
    long_form::routes::is_under,
    mcp, name, require,
};
use octelium_policy::Step;

use super::{AND, Formula, OR, SOURCE_BYTES_MAX, Writer, formula, joined};

/// A Service's `allow`s, by their paths.
pub type Parts<'s> = HashMap<String, Part<'s>>;

#[derive(Clone, Copy)]
pub struct Part<'s> {
    allow: &'s Allow,
    subject: Subject<'s>,
}

/// What has an `allow`.
#[derive(Clone, Copy)]
enum Subject<'s> {
    Service,
    Route(&'s str),
    Server(&'s str),
    Model(&'s str),
    Provider(&'s str),
}

fn parts(spec: &Spec) -> Parts<'_> {
    let block = spec.config.as_ref().and_then(|config| match &config.r#type {
        Some(Type::Mcp(block)) => Some(&**block),
        _ => mcp::block(config),
    });
    let servers = block.into_iter().flat_map(|block| &block.servers);
    let servers = servers.map(|server| (server.allow.as_ref(), Subject::Server(mcp::server_name(server))));
    let routes = spec.routes.iter().map(|route| (route.allow.as_ref(), Subject::Route(&route.path)));
    let models = allow::of_models(spec)
        .into_iter()
        .map(|it| (Some(it.allow), if it.is_provider { Subject::Provider(it.name) } else { Subject::Model(it.name) }));

    let all = servers.chain(routes).chain(models);
    let subjects: HashMap<_, _> =
        all.filter_map(|(allow, subject)| Some((std::ptr::from_ref(allow?), subject))).collect();
    let subject = |allow: &Allow| subjects.get(&std::ptr::from_ref(allow)).copied().unwrap_or(Subject::Service);
    allow::fields(spec).into_iter().map(|(path, allow)| (path, Part { allow, subject: subject(allow) })).collect()
}

impl<'a> Writer<'a> {
    fn service(&self, step: &Step<'_>) -> Option<&'a Spec> {
        if let Object::Service(service) = self.owner(step)? { service.spec.as_ref() } else { None }
    }

    fn part(&self, step: &Step<'_>) -> Option<Part<'a>> {
        let path = Some(step.policy.origin().inline_name()).filter(|name| allow::is_field(name))?;
        self.parts.get_or_init(|| self.service(step).map(parts).unwrap_or_default()).get(path).copied()
    }

    pub(super) fn requirement<'p>(&self, step: &Step<'p>) -> Option<&'p Requirement> {
        step.written_requirement().filter(|_| self.shows(step))
    }

    /// Whether it is known if the `allow` lists the caller. A provider's new User has a name that no list has, but any address.
    fn knows_caller(&self, part: &Part<'_>) -> bool {
        part.allow.logged_in
            || self
                .unknown
                .is_none_or(|unknown| unknown == "profile" && !part.allow.users.iter().any(|it| name::is_address(it)))
    }

    /// The requests that the rule of an `allow` is about. `None` for all of the outlook's.
    fn requests(&self, step: &Step<'_>) -> Option<String> {
        match self.part(step)?.subject {
            Subject::Route(path) => Some(joined(&format!("under {path}"), " but not ", &self.inner_routes(step, path))),
            Subject::Server(name) => Some(format!("server {name}")),
            Subject::Model(name) if !self.has_model => Some(format!("model {name}")),
            Subject::Provider(name) if !self.has_model => Some(format!("provider {name}")),
            _ => None,
        }
    }

    /// Those under `outer` whose own `allow` may decide otherwise than `step`.
    fn inner_routes(&self, step: &Step<'_>, outer: &str) -> String {
        let is_inner = |path: &str| path != outer && is_under(&path.to_ascii_lowercase(), &outer.to_ascii_lowercase());
        let decides_alike = |field: &str| {
            self.outlook.all_steps().any(|it| it.effect == step.effect && it.policy.origin().inline_name() == field)
        };
        let inner = self.parts.get().into_iter().flatten().filter_map(|(field, part)| match part.subject {
            Subject::Route(path) if is_inner(path) && !(self.knows_caller(part) && decides_alike(field)) => Some(path),
            _ => None,
        });

        let mut paths: Vec<_> = inner.collect();
        paths.sort_unstable();
        paths.join(" or ")
    }

    /// Whether [`Self::limits`] has words for it.
    pub(super) fn is_limit(&self, step: &Step<'_>) -> bool {
        let is_of_part = self.part(step).is_some_and(|part| self.knows_caller(&part)) || self.is_of_hidden_part(step);
        step.effect == "DENY" && (self.requirement(step).is_some() || is_of_part)
    }

    /// Whether it is of the `allow` of a part of a Service that the reader may not get.
    fn is_of_hidden_part(&self, step: &Step<'_>) -> bool {
        let path = step.policy.origin().inline_name();
        allow::is_field(path) && path != allow::OF_SERVICE && !self.shows(step)
    }

    /// Like `only under /admin`, if all these rules are of such `allow`s.
    pub(super) fn only(&self, allowing: &[&Step<'_>]) -> Option<String> {
        let requests =
            |step: &&Step<'_>| self.part(step).filter(|part| self.knows_caller(part)).and(self.requests(step));
        let all: Vec<_> = allowing.iter().map(requests).collect::<Option<_>>()?;
        (!all.is_empty()).then(|| format!("only {}", all.join(", ")))
    }

    /// Like `except server crm; read-only`, without what the rules of [`Self::only`] leave out anyway. `None` if nothing is left.
    pub(super) fn limits(&self, limiting: &[&Step<'_>], only: &[&Step<'_>]) -> Option<String> {
        let kind = |step: &Step<'_>| self.part(step).map(|part| discriminant(&part.subject));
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
        let part = self.part(step)?;
        let preposition = if matches!(part.subject, Subject::Route(_)) { "" } else { "for " };
        let term = |requests| Formula::term(format!("the request is {preposition}{requests}"));
        let requests = self.requests(step).map_or(Formula::Always(true), term);
        if self.knows_caller(&part) {
            return Some(requests);
        }

        let Allow { groups, users, teams, .. } = part.allow;
        let mut caller = Formula::Always(false);
        for (noun, names) in [("in Group", groups), ("User", users), ("in team", teams)] {
            if !names.is_empty() {
                caller = caller.join(OR, Formula::term(format!("the caller is {noun} \"{}\"", names.join("\" or \""))));
            }
        }
        Some(if step.effect == "ALLOW" { caller } else { caller.negated() }.join(AND, requests))
    }

    /// When a rule applies, like ` under /admin when marked private`. Empty for always.
    pub(super) fn occasion(&self, step: &Step<'_>) -> String {
        let after = |word: &str, text: &str| if text.is_empty() { String::new() } else { format!(" {word} {text}") };
        let Some(Requirement { when, marked, writes, .. }) = self.requirement(step) else {
            return after("when", &self.matches(step).text().unwrap_or_default());
        };

        let owner = step.policy.origin().inline_name().strip_suffix(".require");
        let field = self.service(step).and_then(|spec| require::fields(spec).find(|it| Some(&*it.owner) == owner));
        let mut applies = if field.is_some() { Formula::Always(true) } else { self.is_enforced(step) };
        if !when.is_empty() && step.result.is_err() {
            let written = Condition { r#type: Some(condition::Type::Match(when.clone())) };
            applies = applies.join(AND, formula(&written, SOURCE_BYTES_MAX));
        }

        let marked = after("marked", &marked.join(" and "));
        let when = joined(&applies.text().unwrap_or_default(), " and ", marked.trim_start());
        let requests = if *writes { " for writes" } else { "" };
        after("under", field.and_then(|field| field.under).unwrap_or_default()) + requests + &after("when", &when)
    }
}
