//! One description of each thing that people create. The flags of `create` and `set` and the console's forms are built from it.
//!
//! A [`Noun`] lists its [`Field`]s. A [`Draft`] reads their values from a stored resource, and turns an [`Input`] into the
//! resources to write. What no changed field stands for stays as it is. Nothing here does I/O.

mod a2a;
mod allow;
mod budget;
mod credential;
mod defaults;
mod draft;
mod egress;
mod endpoints;
mod field;
mod headers;
mod identity_provider;
mod json;
mod key;
mod model;
mod notifier;
mod outcome;
mod people;
mod plugin;
mod policy;
mod pricing;
mod provider;
mod requirement;
mod role;
mod route;
mod selector;
mod server;
mod service;
mod shares;
mod upstream_auth;

use octelium_api::{Kind, Object, core, manifest, team::Team};
use serde_json::Value;

pub use self::{
    budget::{
        BUDGET, ExceptionChange, Exceptions, WARN_AT,
        members::{amount_per_member, set_amount_per_member},
    },
    credential::CREDENTIAL,
    draft::{Context, Draft},
    egress::preset_of,
    field::{Field, Input, Type},
    identity_provider::{IDENTITY_PROVIDER, OPEN_ISSUERS, template as sign_on_template},
    key::{
        KEY,
        candidates::{Ambiguity, Candidate},
    },
    model::{MODEL, serves_models},
    notifier::NOTIFIER,
    outcome::{Cause, Error, Outcome, Warning, Write},
    people::{GROUP, NAMESPACE, TEAM, USER},
    plugin::{GUARD, RATE_LIMIT},
    policy::POLICY,
    provider::PROVIDER,
    requirement::REQUIREMENT,
    route::ROUTE,
    server::SERVER,
    service::SERVICE,
};

/// Every noun.
pub static ALL: &[&Noun] = &[
    &SERVICE,
    &ROUTE,
    &SERVER,
    &PROVIDER,
    &MODEL,
    &REQUIREMENT,
    &GUARD,
    &RATE_LIMIT,
    &KEY,
    &BUDGET,
    &USER,
    &GROUP,
    &TEAM,
    &IDENTITY_PROVIDER,
    &POLICY,
    &NAMESPACE,
    &CREDENTIAL,
    &NOTIFIER,
];

type Hook = fn(&mut Draft) -> Result<(), Error>;

/// A kind of resource, or of an item in one of a Service's lists.
#[derive(Debug)]
pub struct Noun {
    /// Its word on the command line.
    pub name: &'static str,
    /// Its word in a sentence.
    pub title: &'static str,
    /// The kind of the resource that holds it.
    pub kind: Kind,
    /// A new one needs at least one of these fields.
    pub one_of: &'static [&'static str],
    fields: &'static [&'static [Field]],
    part: Option<Part>,
    /// Writes the defaults of a new one, before its fields.
    start: Hook,
    /// Writes the fields that depend on each other, after the others.
    finish: Hook,
    /// The other resources that its fields read.
    needs: fn(&Draft, &Input) -> Vec<(Kind, String)>,
}

/// How a Service holds the items of a noun.
#[derive(Debug, Clone, Copy)]
struct Part {
    /// The path of their list in this manifest.
    list: fn(&Value) -> String,
    name: fn(&Value) -> String,
    /// Cleans up after this item was taken out.
    removed: fn(&mut Draft, &Value) -> Result<(), Error>,
}

impl PartialEq for Noun {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Noun {
    const fn new(name: &'static str, title: &'static str, kind: Kind, fields: &'static [&'static [Field]]) -> Self {
        Self {
            name,
            title,
            kind,
            fields,
            one_of: &[],
            part: None,
            start: |_| Ok(()),
            finish: |_| Ok(()),
            needs: |_, _| Vec::new(),
        }
    }

    /// The one with this word on the command line.
    pub fn named(name: &str) -> Option<&'static Self> {
        ALL.iter().copied().find(|noun| noun.name == name)
    }

    /// The one for a whole resource.
    pub fn of(object: &Object) -> Option<&'static Self> {
        let is_key = |spec: &core::credential::Spec| spec.r#type() == core::credential::spec::Type::ApiKey;
        match object {
            Object::Credential(key) if key.spec.as_ref().is_some_and(is_key) => Some(&KEY),
            Object::Credential(_) => Some(&CREDENTIAL),
            Object::Namespace(_) if Team::of(object).is_none() => Some(&NAMESPACE),
            _ => ALL.iter().copied().find(|noun| noun.kind == object.kind()),
        }
    }

    /// Its fields, in the order in which they are shown and written.
    pub fn fields(&self) -> std::vec::IntoIter<&'static Field> {
        Vec::from_iter(self.fields.iter().copied().flatten()).into_iter()
    }

    /// The field with this name.
    pub fn field(&self, name: &str) -> Option<&'static Field> {
        self.fields().find(|field| field.name == name)
    }

    /// The field that writes what the server has found wrong at this path.
    pub fn field_at(&self, path: &str) -> Option<&'static Field> {
        let end = |field: &Field| path.rfind(field.path).map(|start| start + field.path.len());
        let fitting = self.fields().filter(|field| !field.path.is_empty() && path.contains(field.path));
        fitting.max_by_key(|field| (end(field), field.path.len()))
    }

    /// Whether it is an item in a list of a Service.
    pub fn is_part(&self) -> bool {
        self.part.is_some()
    }

    /// The names of those that a Service has.
    pub fn names(&self, service: &Object) -> Vec<String> {
        self.names_in(&manifest::to_json(service))
    }

    fn names_in(&self, manifest: &Value) -> Vec<String> {
        let Some(part) = self.part else { return Vec::new() };
        json::items(json::get(manifest, &(part.list)(manifest))).iter().map(part.name).collect()
    }
}
