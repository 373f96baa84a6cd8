//! What is kept of a custom resource, and how it is read as a resource of the gateway.

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use kube::api::DynamicObject;
use octelium_api::{
    Kind, Object,
    kubernetes::{
        ADOPT, API_VERSION, DATA_FROM, SECRET_REF,
        metadata::{Map, retain_valid},
    },
    manifest, name, team,
};
use octelium_control::owned::{Key, Refusal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::status::{Health, OUTDATED_CRD, Report, Status};
use crate::secrets::Secrets;

/// Where a Secret may refer to a Kubernetes Secret, as JSON pointers.
const SECRET_HALVES: [&str; 2] = ["/data", "/spec/data"];
/// The status names at most this many labels and annotations.
const WARNINGS_MAX: usize = 20;

/// See the module.
#[derive(PartialEq)]
pub struct Item {
    pub name: String,
    pub uid: String,
    /// The resource that it describes. `my-api` and `my-api.default` have the same, or in a team `my-api.TEAM`.
    pub key: Key,
    pub resource_version: String,
    pub generation: i64,
    /// Of the object without its status. Unlike the generation it also changes with labels and annotations.
    pub digest: u128,
    pub adopt: Option<String>,
    /// It was deleted, and another tool's finalizer keeps it.
    pub is_terminating: bool,
    pub status: Status,
    /// About the labels and annotations that are left out.
    pub warnings: Vec<String>,
    /// About how much is kept of it.
    pub bytes: usize,
    /// JSON, which takes a fraction of the memory of its parsed form.
    document: Box<str>,
    secrets: Vec<(&'static str, SecretReference)>,
}

#[derive(PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretReference {
    name: String,
    key: String,
}

impl Item {
    /// `team`: the one that has its namespace.
    pub fn new(kind: Kind, team: Option<&str>, object: DynamicObject) -> Self {
        let DynamicObject { metadata, data: mut document, .. } = object;
        let status_bytes = document["status"].to_string().len();
        let status = Status::deserialize(document["status"].take()).unwrap_or_default();
        let generation = metadata.generation.unwrap_or_default();
        // Only this much of the status decides how the object is read, so only this is part of the digest.
        document["status"] = json!(status.may_be_pruned(generation));
        let name = metadata.name.unwrap_or_default();
        let full_name = match team {
            Some(team) if team::KINDS.contains(&kind) && !name.contains('.') => format!("{name}.{team}"),
            _ => name.clone(),
        };
        let mut annotations = metadata.annotations.unwrap_or_default();
        let adopt = annotations.remove(ADOPT).filter(|value| !value.is_empty() && !value.eq_ignore_ascii_case("false"));
        let mut labels = metadata.labels.unwrap_or_default();
        let warnings = [retain_valid(Map::Labels, &mut labels), retain_valid(Map::Annotations, &mut annotations)];
        // With both spellings, the manifest's reader refuses the object.
        if let Some(members) = document.as_object_mut().filter(|all| kind == Kind::Secret && !all.contains_key("data"))
            && let Some(source) = members.remove(DATA_FROM)
        {
            members.insert("data".to_owned(), source);
        }
        document["apiVersion"] = json!(API_VERSION);
        document["metadata"] =
            json!({ "name": full_name, "uid": metadata.uid, "labels": labels, "annotations": annotations });
        let reference = |half| Some((half, SecretReference::deserialize(&document.pointer(half)?[SECRET_REF]).ok()?));
        let secrets = SECRET_HALVES.into_iter().filter(|_| kind == Kind::Secret).filter_map(reference).collect();
        let document = document.to_string();
        let is_terminating = metadata.deletion_timestamp.is_some();
        let hash = digest(&SHA256, format!("{document}{adopt:?}{is_terminating}").as_bytes());
        Self {
            key: (kind, if kind == Kind::Service { name::canonical_service(&full_name) } else { full_name }),
            bytes: document.len() + status_bytes + adopt.as_ref().map_or(0, String::len),
            name,
            uid: metadata.uid.unwrap_or_default(),
            resource_version: metadata.resource_version.unwrap_or_default(),
            generation,
            digest: u128::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")),
            adopt,
            is_terminating,
            status,
            warnings: warnings.into_iter().flat_map(|of_map| of_map.into_values()).take(WARNINGS_MAX).collect(),
            document: document.into(),
            secrets,
        }
    }

    /// The Kubernetes Secrets that it refers to.
    pub fn secret_names(&self) -> impl Iterator<Item = &String> {
        self.secrets.iter().map(|(_, reference)| &reference.name)
    }

    /// The resource, with the values of its Kubernetes Secrets; `None` until the API server has told those.
    pub fn read(&self, secrets: &Secrets) -> Result<Option<Object>, Report> {
        if self.status.may_be_pruned(self.generation) {
            let message = "an outdated CRD may have dropped fields: apply the object again; if that changes nothing, \
                           remove its `status.conditions`";
            return Err(Report::new(Health::Stalled, OUTDATED_CRD, message));
        }
        let invalid = |message: String| Report::from(&Refusal::Invalid(message));
        let mut document: Value = serde_json::from_str(&self.document).map_err(|error| invalid(error.to_string()))?;
        if self.key.0 == Kind::Secret && !self.secrets.iter().any(|(half, _)| *half == SECRET_HALVES[0]) {
            return Err(invalid(format!(
                "{DATA_FROM}: expected `{SECRET_REF}` with `name` and `key`, and nothing else"
            )));
        }
        for (half, SecretReference { name, key }) in &self.secrets {
            let Some(bytes) = secrets.get(name, key).transpose().map_err(|error| Report::from(&error))? else {
                return Ok(None);
            };
            let data = document.pointer_mut(half).filter(|data| data.as_object().is_some_and(|data| data.len() == 1));
            let data = data.ok_or_else(|| invalid(format!("nothing may stand beside `{SECRET_REF}`")))?;
            *data = match str::from_utf8(bytes) {
                Ok(text) => json!({ "value": text }),
                Err(_) => json!({ "valueBytes": STANDARD.encode(bytes) }),
            };
        }
        manifest::from_json(self.key.0, &document).map(Some).map_err(|errors| {
            let sentence = |error: manifest::Error| match error.path.as_str() {
                "" => error.message,
                path => format!("{path}: {}", error.message),
            };
            invalid(errors.into_iter().map(sentence).collect::<Vec<_>>().join("; "))
        })
    }
}
