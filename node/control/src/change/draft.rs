//! A document as a caller sent it, checked as far as that needs no other document.

mod issuer;
mod login_rules;
pub mod unguarded;

use std::{collections::HashSet, time::SystemTime};

use octelium_actors::{
    router::{
        self,
        models::{Unpriced, budget::Amounts},
    },
    teams::Confinement,
};
use octelium_api::{
    Kind, Object,
    core::{Budget, Secret, policy, secret},
    meta::Metadata,
    name,
    team::Team,
    validate,
};
use octelium_policy::{Origin, Policy};
use prost::Message;
use zeroize::Zeroizing;

use self::unguarded::Unguarded;
use crate::change::{lint, rejection::Violation, rules};

/// More warnings about one document help nobody.
const WARNINGS_MAX: usize = 20;

pub struct Draft {
    /// In front of the paths of its fields, e.g. `changes[3].`.
    pub path: String,
    /// Without secret data, without what only the server sets, with its name in the stored form.
    pub object: Object,
    /// The data of a Secret or Config, see [`octelium_tokens::seal::open_data`].
    pub secret: Option<Zeroizing<Vec<u8>>>,
    /// The targets that need a price from the loaded table.
    pub unpriced: Vec<Unpriced>,
    /// Whether these are refused depends on the cluster.
    pub unguarded: Vec<Unguarded>,
    /// See `ApplyRequest.files`.
    pub file: Option<String>,
    violations: Vec<Violation>,
    lacks_data: Vec<Violation>,
    warnings: Vec<String>,
}

impl<'a> From<&'a Draft> for lint::Applied<'a> {
    fn from(draft: &'a Draft) -> Self {
        Self { object: &draft.object, secret: draft.secret.as_deref().map(Vec::as_slice) }
    }
}

impl Draft {
    /// Checks `object`. This may take milliseconds: its expressions are compiled.
    pub fn new(path: impl Into<String>, mut object: Object, now: SystemTime) -> Self {
        let path = path.into();
        let mut list = validate::check(&object, now);
        list.extend(validate::unsupported(&object));
        let (mut warnings, mut unpriced) = (Vec::new(), Vec::new());
        let mut unguarded = Vec::new();
        // What is invalid or unsupported is reported once, and not again as an error of its compiler.
        if list.is_empty() {
            list = compile(&object, &mut warnings, &mut unpriced);
            unpriced.iter_mut().for_each(|target| target.violation.path.insert_str(0, &path));
            // Each is a warning too, so few documents are compiled twice.
            if !warnings.is_empty() {
                unguarded = unguarded::of(&object);
            }
            warnings.extend(lint::warnings(&object));
        }
        let mut seen = HashSet::new();
        let told =
            list.into_iter().filter(|violation| seen.insert((violation.path.clone(), violation.message.clone())));
        let all = told.map(|violation| Violation::at(format!("{path}{}", violation.path), violation.message));
        let has_data = object.kind().has_data();
        let data_path = format!("{path}data");
        let (lacks_data, violations) = all.partition(|violation| has_data && violation.path == data_path);
        let secret = match &mut object {
            Object::Secret(secret) => take_data(secret),
            // Its form is data too.
            Object::Config(config) => config.data.take().map(|data| Zeroizing::new(data.encode_to_vec())),
            _ => None,
        };
        clean(&mut object);
        Self { path, object, secret, unpriced, unguarded, file: None, violations, lacks_data, warnings }
    }

    /// Adds the violation that `linter` finds.
    pub fn checked_by(mut self, linter: Option<&dyn lint::Linter>) -> Self {
        if let Some(message) = linter.and_then(|linter| linter.violation(&lint::Applied::from(&self))) {
            self.violations.push(Violation::at(self.path_of("data"), message));
        }
        self
    }

    /// Gives it the data that it was stored with, see [`octelium_tokens::seal::open_data`].
    pub fn set_data(&mut self, data: Vec<u8>) {
        self.secret = Some(Zeroizing::new(data));
        self.lacks_data.clear();
    }

    /// Sentences about what is valid, but may not be what was meant.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The path of a field of this document.
    pub fn path_of(&self, field: &str) -> String {
        format!("{}{field}", self.path)
    }

    /// What is wrong with it; a Secret without data is fine where that `keeps_data` of a stored one.
    pub fn violations(&self, keeps_data: bool) -> Vec<Violation> {
        let lacks_data = self.lacks_data.iter().filter(|_| !(keeps_data && self.secret.is_none()));
        self.violations.iter().chain(lacks_data).cloned().collect()
    }
}

/// Removes what callers can't set, and writes the name as it is stored.
fn clean(object: &mut Object) {
    object.set_envelope();
    object.clear_status();
    let kind = object.kind();
    let metadata = object.metadata_mut();
    let given = std::mem::take(metadata);
    *metadata = Metadata {
        name: match kind {
            Kind::Service => name::canonical_service(&given.name),
            Kind::ClusterConfig => name::CLUSTER_CONFIG.to_owned(),
            _ => given.name,
        },
        display_name: given.display_name,
        description: given.description,
        labels: given.labels,
        tags: given.tags,
        annotations: given.annotations,
        pic_url: given.pic_url,
        ..Metadata::default()
    };
}

fn take_data(secret: &mut Secret) -> Option<Zeroizing<Vec<u8>>> {
    match secret.data.take()?.r#type? {
        secret::data::Type::Value(text) => Some(Zeroizing::new(text.into_bytes())),
        secret::data::Type::ValueBytes(bytes) => Some(Zeroizing::new(bytes)),
    }
}

/// Compiles every expression of the document, as those who will evaluate it do.
fn compile(object: &Object, warnings: &mut Vec<String>, unpriced: &mut Vec<Unpriced>) -> Vec<validate::Violation> {
    let mut found = Vec::new();
    for (path, spec) in rules::policies(object) {
        found.extend(policy_errors(&spec, &path, is_anonymous(object), warnings));
    }
    found.extend(login_rules::check(object));
    found.extend(issuer::check(object));
    found.extend(router::defaults::check(object));
    found.extend(Team::of(object).and_then(|team| Confinement::new(team, "", &[]).err()));
    if let Object::Budget(Budget { spec: Some(spec), .. }) = object {
        found.extend(Amounts::compile(object.name(), spec, 0).err().unwrap_or_default());
    }
    if let Object::Service(service) = object {
        match router::compile::check(service) {
            Ok(targets) => *unpriced = targets,
            Err(violations) => found.extend(violations),
        }
        warnings.extend(service.spec.iter().flat_map(router::plugin_warnings).take(WARNINGS_MAX));
    }
    found
}

fn is_anonymous(object: &Object) -> bool {
    rules::service_spec(object).is_some_and(|spec| spec.is_anonymous)
}

/// `is_for_nobody`: whether it decides about callers who needn't log in.
fn policy_errors(
    spec: &policy::Spec,
    path: &str,
    is_for_nobody: bool,
    warnings: &mut Vec<String>,
) -> Vec<validate::Violation> {
    let origin = Origin::BuiltIn("a draft".to_owned());
    let errors = match Policy::compile(spec, origin, path) {
        Ok(policy) => {
            let nobodys = if is_for_nobody { policy.anonymous_warnings() } else { &[] };
            let told = policy.warnings().iter().chain(nobodys).take(WARNINGS_MAX.saturating_sub(warnings.len()));
            warnings.extend(told.map(|warning| format!("{}: {}", warning.path, sentence(warning))));
            Vec::new()
        }
        Err(errors) => errors,
    };
    errors
        .into_iter()
        .map(|error| validate::Violation { path: error.path.clone(), message: sentence(&error) })
        .collect()
}

/// The error without its path.
fn sentence(error: &octelium_policy::Error) -> String {
    let place = match error.line {
        0 => String::new(),
        line => format!("line {line}, column {}: ", error.column),
    };
    let hint = error.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
    format!("{place}{}{hint}", error.message)
}
