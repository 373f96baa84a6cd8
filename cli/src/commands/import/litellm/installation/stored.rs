//! Compares what an import makes with what the cluster has.
//!
//! A resource's annotations say which row it stands for, and what the last import wrote. So a later import finds it under any
//! alias, and can tell a change in LiteLLM, which it follows, from an edit here, which it keeps.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{Result, anyhow};
use aws_lc_rs::digest::SHA256;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_api::{
    Kind, Object,
    control::{Change, change},
    core::{Budget, Credential, credential},
    manifest, name, portable,
};
use serde_json::{Value, json};

use super::{Destination, Outcome, abridged};
use crate::commands::import::names::{digest, slug};

/// What an import makes beside the Service.
pub const KINDS: [Kind; 7] =
    [Kind::Secret, Kind::Policy, Kind::Namespace, Kind::Group, Kind::User, Kind::Credential, Kind::Budget];
const ID: &str = "litellm-id";
/// The [`fingerprint`] of what LiteLLM had at the last import.
pub const IMPORTED: &str = "litellm-imported";
/// A key's end at LiteLLM.
pub const EXPIRES: &str = "litellm-expires";
/// The annotation and the value of a Secret that waits for its real one.
const PLACEHOLDER: &str = "litellm-placeholder";
const ALIAS_BYTES_MAX: usize = 100;
const STEM_BYTES_MAX: usize = 24;

/// Which row a resource stands for.
pub struct Identity {
    pub id: String,
    pub alias: String,
    /// What its name begins with if the alias can't.
    noun: &'static str,
}

pub struct Stored<'d> {
    destination: &'d Destination<'d>,
    overwrites: bool,
    /// Begins the IDs of this Service's imports.
    prefix: String,
    by_name: HashMap<(Kind, &'d str), &'d Object>,
    /// What earlier imports have made and this one hasn't met yet, by its ID.
    unmet: HashMap<(Kind, String), &'d Object>,
    /// By ID.
    names: HashMap<(Kind, String), String>,
    new_names: HashSet<(Kind, String)>,
    changes: Vec<Change>,
    /// For each step, the names that it is about.
    steps: BTreeMap<&'static str, Vec<String>>,
    retired: Vec<String>,
}

impl<'d> Stored<'d> {
    pub fn new(service: &str, destination: &'d Destination<'d>, overwrites: bool) -> Self {
        let prefix = digest(name::canonical_service(service).as_bytes())[..8].to_owned();
        // A team's owners choose the annotations of its resources.
        let is_imported = |it: &&Object| annotation(it, ID).starts_with(&prefix) && name::suffix(it.name()).is_none();
        let imported = destination.resources.iter().filter(is_imported);
        let unmet: HashMap<_, _> = imported.map(|it| ((it.kind(), annotation(it, ID).to_owned()), it)).collect();
        Self {
            destination,
            overwrites,
            prefix,
            by_name: destination.resources.iter().map(|it| ((it.kind(), it.name()), it)).collect(),
            names: unmet.iter().map(|(id, it)| (id.clone(), it.name().to_owned())).collect(),
            unmet,
            new_names: HashSet::new(),
            changes: Vec::new(),
            steps: BTreeMap::new(),
            retired: Vec::new(),
        }
    }

    /// `parts` tell the row from all others with this noun.
    pub fn identity(&self, noun: &'static str, parts: &[&str], alias: &str) -> Identity {
        let id = self.prefix.clone() + &digest(json!([self.prefix, noun, parts]).to_string().as_bytes());
        let is_plain = |char: &char| char.is_alphanumeric() || char.is_ascii_graphic() || *char == ' ';
        // People paste keys there.
        let mut alias: String =
            if alias.trim().starts_with("sk-") { String::new() } else { alias.chars().filter(is_plain).collect() };
        alias.truncate(alias.floor_char_boundary(ALIAS_BYTES_MAX));
        Identity { id, alias, noun }
    }

    /// A name ends with a digest, since LiteLLM's users choose aliases, and a rule here may wait for a name.
    pub fn name(&mut self, kind: Kind, Identity { id, alias, noun }: &Identity) -> String {
        if let Some(name) = self.names.get(&(kind, id.clone())) {
            return name.clone();
        }
        let mut stem = slug(alias.split('@').next().unwrap_or_default());
        if !stem.starts_with(|first: char| first.is_ascii_lowercase()) || name::is_reserved_namespace(&stem) {
            stem = format!("{noun}-{stem}");
        }
        stem.truncate(STEM_BYTES_MAX);

        let mut end = id.clone();
        loop {
            end = digest(end.as_bytes());
            let name = format!("{}-{}", stem.trim_end_matches('-'), &end[..6]);
            if self.reserve(kind, &name) {
                self.names.insert((kind, id.clone()), name.clone());
                return name;
            }
        }
    }

    /// Whether the name was free.
    fn reserve(&mut self, kind: Kind, name: &str) -> bool {
        !self.by_name.contains_key(&(kind, name)) && self.new_names.insert((kind, name.to_owned()))
    }

    /// Whether the key is here, and hasn't expired.
    pub fn has_key(&self, identity: &Identity) -> bool {
        self.unmet.get(&(Kind::Credential, identity.id.clone())).is_some_and(|key| self.is_live(key))
    }

    /// Whether the key's Credential has got another token here.
    pub fn is_replaced(&self, identity: &Identity) -> bool {
        self.unmet.get(&(Kind::Credential, identity.id.clone())).is_some_and(|key| is_rotated(key))
    }

    fn is_live(&self, key: &Object) -> bool {
        key_spec(key).and_then(|spec| spec.expires_at).is_some_and(|end| end.seconds > self.destination.now_unix)
    }

    /// Creates or updates a resource, and returns its name.
    pub fn put(&mut self, kind: Kind, identity: &Identity, mut document: Value) -> Result<String> {
        let name = self.name(kind, identity);
        let metadata = &mut document["metadata"];
        metadata["name"] = json!(name);
        metadata["displayName"] = json!(identity.alias);
        metadata["annotations"][ID] = json!(identity.id);
        let mut new = read(kind, document)?;
        let imported = fingerprint(&new);
        new.metadata_mut().annotations.insert(IMPORTED.to_owned(), imported);

        let old = self.unmet.remove(&(kind, identity.id.clone()));
        if let Some(old) = old {
            new = self.merge(old, &new);
        }
        self.write(old, &new);
        Ok(name)
    }

    fn merge(&mut self, old: &Object, new: &Object) -> Object {
        let mut merged = portable::object(old);
        let last = annotation(old, IMPORTED);
        if key_spec(old).map(|spec| &spec.user) != key_spec(new).map(|spec| &spec.user) {
            self.step("keys whose user or team has changed in LiteLLM are disabled; give their holders new ones", old);
            disable(&mut merged);
        } else if last != annotation(new, IMPORTED) && (self.overwrites || last == fingerprint(old)) {
            let mut metadata = std::mem::take(merged.metadata_mut());
            merged = portable::object(new);
            // It was disabled here, perhaps after a leak.
            if last != fingerprint(old) && key_spec(old).is_some_and(|spec| spec.is_disabled) {
                disable(&mut merged);
            }
            metadata.description = std::mem::take(&mut merged.metadata_mut().description);
            metadata.annotations.insert(IMPORTED.to_owned(), annotation(new, IMPORTED).to_owned());
            *merged.metadata_mut() = metadata;
        } else if last != annotation(new, IMPORTED) {
            self.step("resources have changed both here and in LiteLLM; edit them, or pass --overwrite", old);
            if key_spec(new).is_some_and(|spec| spec.is_disabled) {
                disable(&mut merged);
            }
        }

        let has_new_end = annotation(old, EXPIRES) != annotation(new, EXPIRES);
        if has_new_end {
            let annotations = &mut merged.metadata_mut().annotations;
            annotations.remove(EXPIRES);
            let end = Some(annotation(new, EXPIRES)).filter(|end| !end.is_empty());
            annotations.extend(end.map(|end| (EXPIRES.to_owned(), end.to_owned())));
        }
        match (&mut merged, new) {
            (Object::Credential(Credential { spec: Some(spec), .. }), _) => {
                spec.expires_at = key_spec(if has_new_end { new } else { old }).and_then(|spec| spec.expires_at);
            }
            (Object::Budget(Budget { spec: Some(spec), .. }), Object::Budget(Budget { spec: Some(new), .. }))
                if !spec.total.is_empty() =>
            {
                spec.spent_elsewhere.clone_from(&new.spent_elsewhere);
            }
            _ => {}
        }
        merged
    }

    fn step(&mut self, step: &'static str, about: &Object) {
        self.steps.entry(step).or_default().push(format!("{} {}", about.kind(), about.name()));
    }

    /// Disables a key that no longer works at LiteLLM.
    pub fn retire(&mut self, identity: &Identity) {
        if let Some(key) = self.unmet.remove(&(Kind::Credential, identity.id.clone())) {
            self.retire_key(key);
        }
    }

    fn retire_key(&mut self, key: &Object) {
        if !is_rotated(key) && self.is_live(key) {
            let mut disabled = portable::object(key);
            disable(&mut disabled);
            self.write(Some(key), &disabled);
            self.retired.push(key.name().to_owned());
        }
    }

    /// Creates the Policy that stands for a limit, unless it exists.
    pub fn ensure_policy(&mut self, name: &str) -> Result<()> {
        if self.reserve(Kind::Policy, name) {
            let metadata =
                json!({"name": name, "description": "The plugin of this name limits the keys that have this Policy."});
            self.write(None, &read(Kind::Policy, json!({"metadata": metadata, "spec": {}}))?);
        }
        Ok(())
    }

    /// Whether a Secret waits for its value. A missing one is created, since a Service can't name it otherwise.
    pub fn lacks_value(&mut self, name: &str) -> Result<bool> {
        if let Some(secret) = self.by_name.get(&(Kind::Secret, name)) {
            let is_untouched = secret.metadata().is_some_and(|metadata| metadata.updated_at.is_none());
            return Ok(is_untouched && !annotation(secret, PLACEHOLDER).is_empty());
        }
        let metadata = json!({"name": name, "annotations": {PLACEHOLDER: "until-updated"}});
        self.write(
            None,
            &read(Kind::Secret, json!({"metadata": metadata, "spec": {}, "data": {"value": PLACEHOLDER}}))?,
        );
        Ok(true)
    }

    pub fn put_service(&mut self, document: Value) -> Result<()> {
        self.write(self.destination.service.as_ref(), &portable::object(&read(Kind::Service, document)?));
        Ok(())
    }

    fn write(&mut self, old: Option<&Object>, new: &Object) {
        if old.is_some_and(|old| portable::object(old) == *new) {
            return;
        }
        self.changes.push(put(new, old));
    }

    /// `is_complete`: whether LiteLLM has nothing but what this import has met.
    pub fn finish(mut self, is_complete: bool, outcome: &mut Outcome) {
        let mut gone: Vec<_> = self.unmet.values().copied().filter(|_| is_complete).collect();
        gone.sort_by_key(|object| object.name());
        for key in gone.iter().filter(|object| object.kind() == Kind::Credential) {
            self.retire_key(key);
        }
        let budgets = gone.iter().filter(|object| object.kind() == Kind::Budget);
        let budgets: Vec<_> = budgets.map(|budget| budget.name().to_owned()).collect();

        for (note, names) in [
            ("keys that LiteLLM no longer has are disabled", self.retired),
            ("Budgets that LiteLLM no longer has stay", budgets),
        ] {
            outcome.notes.extend((!names.is_empty()).then(|| format!("{note}: {}", abridged(&names))));
        }
        outcome.steps.extend(self.steps.iter().map(|(step, names)| format!("{step}: {}", abridged(names))));
        outcome.changes = self.changes;
    }
}

/// The change that writes a resource in place of `old`, unless that was edited meanwhile.
pub fn put(object: &Object, old: Option<&Object>) -> Change {
    Change {
        kind: object.kind().name().to_owned(),
        change: Some(change::Change::Put(object.encode())),
        expected_version: old.map_or_else(|| "-".to_owned(), expected_version),
    }
}

/// A key's `resourceVersion` changes whenever its use is recorded. So this is the digest of the node's `manifest_version` for a key.
fn expected_version(stored: &Object) -> String {
    if stored.kind() != Kind::Credential {
        return stored.resource_version().to_owned();
    }
    let mut input = format!("manifest\0{}", stored.uid()).into_bytes();
    input.extend(portable::object(stored).encode());
    URL_SAFE_NO_PAD.encode(aws_lc_rs::digest::digest(&SHA256, &input))
}

/// The digest of a `spec`, without what time or the server changes.
pub fn fingerprint(object: &Object) -> String {
    let mut object = portable::object(object);
    *object.metadata_mut() = Default::default();
    match &mut object {
        Object::Credential(Credential { spec: Some(spec), .. }) => {
            spec.expires_at = None;
            spec.session_type = 0;
        }
        Object::Budget(Budget { spec: Some(spec), .. }) => spec.spent_elsewhere = None,
        _ => {}
    }
    digest(&object.encode())
}

pub fn read(kind: Kind, mut document: Value) -> Result<Object> {
    remove_nulls(&mut document);
    manifest::from_json(kind, &document).map_err(|errors| {
        let errors: Vec<_> = errors.iter().map(|error| format!("{}: {}", error.path, error.message)).collect();
        anyhow!("{kind} {} would be invalid: {}", document["metadata"]["name"], errors.join("; "))
    })
}

/// A null stands for a member that is left out, except in free-form data.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null());
            let typed = members.iter_mut().filter(|(name, _)| !matches!(name.as_str(), "defaults" | "attrs"));
            typed.for_each(|(_, member)| remove_nulls(member));
        }
        _ => {}
    }
}

/// Empty if it is missing.
pub fn annotation<'a>(object: &'a Object, name: &str) -> &'a str {
    object.metadata().and_then(|metadata| metadata.annotations.get(name)).map_or("", String::as_str)
}

fn key_spec(object: &Object) -> Option<&credential::Spec> {
    if let Object::Credential(key) = object { key.spec.as_ref() } else { None }
}

/// Whether its holder has one of the gateway's own keys by now.
fn is_rotated(key: &Object) -> bool {
    matches!(key, Object::Credential(Credential { status: Some(status), .. }) if status.token_id != status.imported_token_id)
}

fn disable(object: &mut Object) {
    if let Object::Credential(Credential { spec: Some(spec), .. }) = object {
        spec.is_disabled = true;
    }
}
