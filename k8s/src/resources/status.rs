//! The status of a custom resource, in the conventions of kstatus, and its writes.

use std::collections::{BTreeMap, HashMap};

use futures_util::{StreamExt, stream};
use http::Method;
use k8s_openapi::jiff::Timestamp;
use octelium_api::text::shorten;
use octelium_control::owned::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Retry, event, item::Item};
use crate::{Error, Release, Resource, crd::unserved};

/// Writes of one kind in one pass, so that changes don't wait for thousands of them. Their events start the next pass.
const WRITES_MAX: usize = 256;
/// Writes of one kind at the same time.
const WRITES_AT_ONCE: usize = 8;
/// After so many failures the other writes wait for the next attempt.
const FAILURES_MAX: usize = 16;
/// Longer messages and warnings are cut.
const MESSAGE_BYTES_MAX: usize = 2_000;
/// The reason of an object that waited while its CRD dropped fields.
pub const OUTDATED_CRD: &str = "OutdatedCRD";
/// The reason of a Service whose containers are starting.
pub const CONTAINERS_NOT_READY: &str = "ContainersNotReady";
/// The reason of a deleted object that a finalizer keeps.
pub const TERMINATING: &str = "Terminating";

/// What there is to say about an object.
#[derive(Clone, Default)]
pub struct Report {
    pub health: Health,
    pub reason: String,
    pub message: String,
    pub containers: Option<String>,
    pub warnings: Vec<String>,
    pub is_about_expiry: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Health {
    Ready,
    /// It may become ready as it is.
    #[default]
    Waiting,
    /// It needs a correction.
    Stalled,
}

impl Report {
    pub fn new(health: Health, reason: &str, message: &str) -> Self {
        Self { health, reason: reason.to_owned(), message: shorten(message, MESSAGE_BYTES_MAX), ..Self::default() }
    }
}

impl From<&Refusal> for Report {
    fn from(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::Invalid(message) => Self::new(Health::Stalled, "Invalid", message),
            Refusal::InvalidExpiry(message) => {
                Self { is_about_expiry: true, ..Self::new(Health::Stalled, "Invalid", message) }
            }
            Refusal::Conflict(message) => Self::new(Health::Stalled, "Conflict", message),
            Refusal::NotPermitted(message) => Self::new(Health::Stalled, "NotPermitted", message),
            Refusal::QuotaExceeded(message) => Self::new(Health::Stalled, "QuotaExceeded", message),
            Refusal::Missing(message) => Self::new(Health::Waiting, "MissingReference", message),
            Refusal::Unavailable(message) => Self::new(Health::Waiting, "Unavailable", message),
        }
    }
}

impl From<&Error> for Report {
    fn from(error: &Error) -> Self {
        Self::new(Health::Waiting, &error.reason, &error.message)
    }
}

/// `crd/schema.rs` describes the members. `None` is written as `null`, by which a merge patch removes a member.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    observed_generation: i64,
    release: String,
    class: Option<String>,
    containers: Option<String>,
    warnings: Option<Box<[String]>>,
    conditions: Box<[Condition]>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Condition {
    r#type: String,
    status: String,
    reason: String,
    message: String,
    observed_generation: i64,
    last_transition_time: String,
}

impl Status {
    /// Whether this generation was seen under a CRD that drops fields. They don't come back with a newer CRD.
    pub fn may_be_pruned(&self, generation: i64) -> bool {
        self.observed_generation == generation
            && self.conditions.iter().any(|condition| condition.reason == OUTDATED_CRD)
    }

    fn condition(&self, name: &str, status: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.r#type == name && condition.status == status)
    }
}

impl Item {
    /// Whether its status says that this generation is ready.
    pub fn is_ready(&self) -> bool {
        self.status.observed_generation == self.generation && self.status.condition("Ready", "True").is_some()
    }
}

/// Writes the statuses of one kind.
pub struct Writer {
    pub retry: Retry,
    release: Release,
    class: Option<String>,
    resource: Resource,
    /// The name, `resourceVersion` and new status of each object to write.
    queued: Vec<(String, String, Value)>,
    /// The names and uids of objects that have left the list.
    dropped: Vec<(String, String)>,
    /// By name, versions that are known to be outdated while the watch hasn't brought the next one.
    outdated: HashMap<String, String>,
    /// By name, the generation whose status was last written.
    reported: HashMap<String, i64>,
    /// The first other release that was found to serve the same objects.
    rival: String,
}

impl Writer {
    pub fn new(release: &Release, class: &str, resource: Resource) -> Self {
        Self {
            retry: Retry::default(),
            release: release.clone(),
            class: (!class.is_empty()).then(|| class.to_owned()),
            resource,
            queued: Vec::new(),
            dropped: Vec::new(),
            outdated: HashMap::new(),
            reported: HashMap::new(),
            rival: String::new(),
        }
    }

    /// Finds the statuses that differ from their reports. An object without a report keeps its status.
    pub fn queue(&mut self, items: &BTreeMap<String, Item>, report: impl Fn(&Item) -> Option<Report>) {
        self.outdated.retain(|name, version| items.get(name).is_some_and(|item| item.resource_version == *version));
        self.reported.retain(|name, _| items.contains_key(name));
        let now = format!("{:.0}", Timestamp::now());
        for item in items.values() {
            if self.queued.len() == WRITES_MAX || self.retry.is_waiting() {
                break;
            }
            if self.outdated.contains_key(&item.name) || self.yields(item) {
                continue;
            }
            let status = report(item).map(|report| self.status(item, report, &now));
            if let Some(status) = status.filter(|status| *status != item.status) {
                self.queued.push((item.name.clone(), item.resource_version.clone(), json!(status)));
            }
        }
    }

    /// Queues the status of an object that this release no longer serves. Of very many, most were deleted and need none.
    pub fn queue_last(&mut self, name: &str, uid: &str) {
        if self.dropped.len() < WRITES_MAX {
            self.dropped.push((name.to_owned(), uid.to_owned()));
        }
    }

    /// Replaces this release's `Ready=True`, if that is still there. Each is tried once.
    async fn write_last(&mut self) {
        let (release, resource) = (&self.release, self.resource);
        let writes = stream::iter(std::mem::take(&mut self.dropped)).map(|(name, uid)| async move {
            let message =
                format!("release `{}` no longer serves it, and no other has reported: check its class", release.name);
            let patch = json!([
                { "op": "test", "path": "/metadata/uid", "value": uid },
                { "op": "test", "path": "/status/release", "value": release.name },
                { "op": "test", "path": "/status/conditions/0/status", "value": "True" },
                { "op": "replace", "path": "/status", "value": unserved("False", "Dropped", &message) },
            ]);
            let path = release.path(resource, &format!("{name}/status"));
            match release.call(Method::PATCH, path, "json-patch+json", Some(&patch)).await {
                Ok(_) | Err(Error { code: 404 | 422, .. }) => {}
                Err(error) => tracing::warn!(objects = resource.plural, name, %error, "a last status can't be written"),
            }
        });
        writes.buffer_unordered(WRITES_AT_ONCE).count().await;
    }

    /// Whether another release of the same class has replaced this one's report on this generation. Else the two would
    /// overwrite each other for ever.
    fn yields(&mut self, Item { name, status, generation, .. }: &Item) -> bool {
        let is_other = !status.release.is_empty() && status.release != self.release.name;
        let yields = is_other && status.class == self.class && self.reported.get(name) == Some(generation);
        if yields && self.rival.is_empty() {
            self.rival.clone_from(&status.release);
            let (objects, other) = (self.resource.plural, self.rival.as_str());
            tracing::warn!(objects, other, "another release serves the same objects; give each a kubernetesClass");
        }
        yields
    }

    fn status(&self, item: &Item, report: Report, now: &str) -> Status {
        let condition = |name: &str, status: &str| Condition {
            r#type: name.to_owned(),
            status: status.to_owned(),
            reason: report.reason.clone(),
            message: report.message.clone(),
            observed_generation: item.generation,
            last_transition_time: item
                .status
                .condition(name, status)
                .map_or(now, |same| &same.last_transition_time)
                .into(),
        };
        Status {
            observed_generation: item.generation,
            release: self.release.name.clone(),
            class: self.class.clone(),
            containers: report.containers.as_deref().map(|text| shorten(text, MESSAGE_BYTES_MAX)),
            warnings: (!report.warnings.is_empty())
                .then(|| report.warnings.iter().map(|text| shorten(text, MESSAGE_BYTES_MAX)).collect()),
            conditions: match report.health {
                Health::Ready => [condition("Ready", "True")].into(),
                Health::Waiting => [condition("Ready", "False")].into(),
                Health::Stalled => [condition("Ready", "False"), condition("Stalled", "True")].into(),
            },
        }
    }

    /// Writes what is queued. A write fails if the object has changed since it was read.
    pub async fn write(&mut self) {
        self.write_last().await;
        if self.queued.is_empty() {
            return;
        }
        let (release, resource) = (&self.release, self.resource);
        let writes = stream::iter(std::mem::take(&mut self.queued)).map(|(name, version, status)| async move {
            let patch = json!({ "metadata": { "resourceVersion": version }, "status": status });
            let written = release.patch(resource, &format!("{name}/status"), &patch).await;
            if let Ok(object) = &written {
                event::report(release, object).await;
            }
            (written, name, version)
        });
        let (mut writes, mut failures) = (writes.buffer_unordered(WRITES_AT_ONCE), Vec::new());
        while failures.len() < FAILURES_MAX
            && let Some((result, name, version)) = writes.next().await
        {
            match result {
                Ok(written) => {
                    self.reported.insert(name.clone(), written["metadata"]["generation"].as_i64().unwrap_or_default());
                    self.outdated.insert(name, version);
                }
                Err(Error { code: 409, .. }) => drop(self.outdated.insert(name, version)),
                Err(error) => failures.push((name, error)),
            }
        }
        if let Some((name, error)) = failures.first() {
            let namespace = release.namespace.as_str();
            tracing::warn!(objects = resource.plural, namespace, name, %error, "the status of an object can't be written");
        }
        self.retry.record(!failures.is_empty());
    }
}
