//! Warns of rules that name an operation, a route or a tag that no OpenAPI document has. Such a DENY denies nothing.
//! Also of exceptions that name none, or that a change removes.

use std::{
    cell::LazyCell,
    collections::{BTreeSet, HashMap, HashSet},
    sync::LazyLock,
};

use octelium_actors::router::configs;
use octelium_api::{Kind, Object, core::service::spec::config::http::OpenApi, manifest, openapi, team};
use octelium_consensus::SealingKey;
use octelium_openapi::{Document, visible};
use octelium_tokens::seal;
use regex::Regex;
use serde_json::Value;

use super::{Plan, Put, Warnings};
use crate::change::rules;

/// The text of documents that one change reads for this. Names in further ones are taken to exist.
const READ_BYTES_MAX: usize = 8 << 20;
const LITERAL: &str = r#"(?:"[^"\\]+"|'[^'\\]+')"#;

/// A field of `ctx.request.openapi`, and a text with which a rule compares it.
type Name = (&'static str, String);

impl Plan {
    pub(super) fn warn_of_unknown_operations(&self, sealing: &SealingKey, warnings: &mut Warnings) {
        let apis = LazyCell::new(|| {
            self.services_concerned().into_iter().filter(|service| config_of(service).is_some()).collect::<Vec<_>>()
        });
        let mut documents = Documents::new(self, sealing);
        let mut checked = HashSet::new();
        for put in self.changed_documents().filter(|put| put.by_hand && !self.is_restore) {
            let object = &put.object;
            // A new document, or a Service's new Policy, concerns rules that don't change themselves.
            let mut holders = match object.kind() {
                Kind::Config => apis.iter().copied().filter(|api| config_of(api) == Some(object.name())).collect(),
                Kind::Policy => vec![object],
                _ if config_of(object).is_some() || !rules::policies(object).is_empty() => vec![object],
                _ => continue,
            };
            let of_exceptions =
                holders.iter().flat_map(|api| documents.idle_exceptions(api)).chain(lost_exceptions(put));
            for warning in of_exceptions.collect::<Vec<_>>() {
                warnings.entry((object.kind(), object.uid().to_owned())).or_default().push(warning);
            }
            let attached = holders.iter().filter(|it| config_of(it).is_some()).flat_map(|api| api.attached_policies());
            let attached: Vec<_> = attached.filter_map(|name| self.by_name(Kind::Policy, name)).collect();
            // A team mustn't learn what the Policies and documents of others have.
            let owner = self.team_of(object).map(|team| team.name);
            let is_readable = |other: &&Object| owner.is_none() || team::namespace_of(other) == owner;
            holders.extend(attached.into_iter().filter(is_readable));
            for holder in holders.into_iter().filter(|holder| checked.insert((holder.kind(), holder.uid()))) {
                let names = names_in(holder);
                if names.is_empty() {
                    continue;
                }
                let configs = configs_for(holder, &apis.iter().copied().filter(is_readable).collect::<Vec<_>>());
                // A Policy may be applied before its API, and a team's User may call the APIs of others.
                if holder.kind() != Kind::Service
                    && (configs.is_empty() || owner.is_some() && holder.kind() != Kind::Policy)
                {
                    continue;
                }
                for (field, text) in
                    names.iter().filter(|name| !configs.iter().any(|config| documents.has(config, name)))
                {
                    let warning = format!(
                        "a rule of {} `{}` names the {field} `{}`, which no OpenAPI document of its Services has",
                        holder.kind(),
                        holder.name(),
                        visible(text)
                    );
                    warnings.entry((object.kind(), object.uid().to_owned())).or_default().push(warning);
                }
            }
        }
    }
}

fn block_of(object: &Object) -> Option<&OpenApi> {
    let Object::Service(service) = object else { return None };
    openapi::block(service.spec.as_ref()?)
}

fn config_of(object: &Object) -> Option<&str> {
    Some(&block_of(object)?.from_config)
}

/// An import without a Session doesn't know them.
fn lost_exceptions(put: &Put) -> Option<String> {
    let (old, new) = (block_of(&put.before.as_ref()?.object)?, block_of(&put.object)?);
    let warning =
        "this removes all exceptions of `http.openapi`; an import keeps them after a log-in, or with --config-only";
    (new.exceptions.is_empty() && !old.exceptions.is_empty()).then(|| warning.to_owned())
}

/// The Configs with the documents for which its rules are meant: those of the Services that attach it, or else all.
fn configs_for<'a>(holder: &'a Object, apis: &[&'a Object]) -> BTreeSet<&'a str> {
    if holder.kind() == Kind::Service {
        return config_of(holder).into_iter().collect();
    }
    let attaches = |api: &Object| {
        holder.kind() == Kind::Policy && api.attached_policies().iter().any(|name| name == holder.name())
    };
    let is_attached = apis.iter().any(|api| attaches(api));
    apis.iter().copied().filter(|api| !is_attached || attaches(api)).filter_map(config_of).collect()
}

/// The documents as they will be, each read when it is first needed.
pub(super) struct Documents<'a> {
    plan: &'a Plan,
    sealing: &'a SealingKey,
    /// `None` for one that wasn't read.
    names: HashMap<String, Option<HashSet<Name>>>,
    bytes: usize,
}

impl<'a> Documents<'a> {
    pub fn new(plan: &'a Plan, sealing: &'a SealingKey) -> Self {
        Self { plan, sealing, names: HashMap::new(), bytes: 0 }
    }

    /// `None` if the Service has no document, or that wasn't read.
    pub fn operations_of(&mut self, service: &Object) -> Option<Vec<String>> {
        let names = self.names_of(config_of(service)?)?.iter();
        Some(names.filter(|(field, _)| *field == "operation").map(|(_, id)| id.clone()).collect())
    }

    fn idle_exceptions(&mut self, service: &Object) -> Vec<String> {
        let Some(block) = block_of(service) else { return Vec::new() };
        let ids = block.exceptions.iter().map(|exception| exception.operation.as_str());
        ids.filter(|id| *id != "*" && !self.has(&block.from_config, &("operation", (*id).to_owned())))
            .map(|id| {
                format!("an exception names the operation `{}`, which the OpenAPI document doesn't have", visible(id))
            })
            .collect()
    }

    fn has(&mut self, config: &str, name: &Name) -> bool {
        self.names_of(config).is_none_or(|all| all.contains(name))
    }

    fn names_of(&mut self, config: &str) -> Option<&HashSet<Name>> {
        if !self.names.contains_key(config) {
            let names = if self.bytes < READ_BYTES_MAX { self.read(config) } else { None };
            self.names.insert(config.to_owned(), names);
        }
        self.names[config].as_ref()
    }

    fn read(&mut self, config: &str) -> Option<HashSet<Name>> {
        let is_it = |put: &&Put| put.object.kind() == Kind::Config && put.object.name() == config;
        let new = self.plan.changed_documents().find(is_it).and_then(|put| put.secret.clone());
        let data = new.or_else(|| seal::open_data(self.sealing, self.plan.state.by_name(Kind::Config, config)?))?;
        self.bytes += data.len();
        let (document, mut all) = (Document::read(&configs::text_of(&data)?).ok()?, HashSet::new());
        for operation in document.operations() {
            all.extend([("operation", operation.id.to_string()), ("route", operation.path.to_string())]);
            all.extend(operation.tags.iter().map(|tag| ("tag", tag.to_string())));
        }
        Some(all)
    }
}

/// The literals that its CEL and Rego compare with `==`, `!=` or `in`.
fn names_in(object: &Object) -> BTreeSet<Name> {
    static COMPARISONS: LazyLock<[(&str, Regex); 3]> = LazyLock::new(|| {
        [("operation", "operation"), ("route", "route"), ("tag", "tags")].map(|(word, field)| {
            let field = format!(r"[a-z.]*request\.openapi\.{field}");
            let after = format!(r"{field}\s*(?:[=!]=\s*{LITERAL}|in\s*[\[{{](?:\s*{LITERAL}\s*,?)+)");
            (word, Regex::new(&format!(r"{after}|{LITERAL}\s*(?:[=!]=|in)\s*{field}")).expect("it is valid"))
        })
    });
    static LITERALS: LazyLock<Regex> = LazyLock::new(|| Regex::new(LITERAL).expect("it is valid"));
    let (json, mut found) = (manifest::to_json(object), BTreeSet::new());
    let mut pending = vec![&json["spec"]];
    while let Some(value) = pending.pop() {
        match value {
            Value::Array(items) => pending.extend(items),
            Value::Object(members) => pending.extend(members.values()),
            Value::String(text) if text.contains(".openapi.") => {
                for (word, pattern) in &*COMPARISONS {
                    // What goes on compares something else, as `operation.lowerAscii()` and `"get" + name` do.
                    let whole =
                        pattern.find_iter(text).filter(|it| !text[it.end()..].trim_start().starts_with(['.', '+']));
                    let literals = whole.flat_map(|it| LITERALS.find_iter(it.as_str()));
                    found.extend(literals.map(|it| (*word, it.as_str()[1..it.len() - 1].to_owned())));
                }
            }
            _ => {}
        }
    }
    found
}
