//! The objects of one kind, and whether they can be believed.
//!
//! Deleting a CRD deletes its objects with ordinary watch events, and a CRD that prunes also prunes what is read. So a
//! list counts only if the same, sound CRD was found both before it began and after its last change.

use std::{collections::BTreeMap, time::Duration};

use octelium_api::{
    Kind, Object,
    kubernetes::{self, CLASS},
    team::Team,
};
use octelium_consensus::State;
use octelium_control::owned::{Owner, owner_namespace};

use super::{
    Retry,
    item::Item,
    limits,
    status::{OUTDATED_CRD, Report, Writer},
};
use crate::{
    Error, Release, Resource, crd,
    watch::{Reflector, Selector},
};

const DEFINITIONS: Resource = Resource::cluster_wide("apiextensions.k8s.io/v1", "customresourcedefinitions");
/// API servers go on with the old schema for a moment after a CRD has changed.
const SCHEMA_DELAY: Duration = Duration::from_secs(5);
/// A message names at most this many fields.
const FIELDS_SHOWN: usize = 20;

/// See the module.
pub struct Source {
    pub kind: Kind,
    pub statuses: Writer,
    release: Release,
    class: String,
    /// The team that has the namespace.
    team: Option<String>,
    resource: Resource,
    reflector: Reflector<Item>,
    /// The CRD as it was before the reflector started.
    definition: Definition,
    /// The digest of all objects at the last look at the CRD, if they can be believed.
    confirmed: Option<u128>,
    /// What is wrong with the CRD.
    problem: Option<Error>,
    retry: Retry,
}

#[derive(Default)]
struct Definition {
    uid: String,
    generation: i64,
    dropped_fields: Vec<String>,
}

impl Source {
    pub fn new(release: &Release, class: &str, team: Option<&str>, kind: Kind, resource: Resource) -> Self {
        Self {
            kind,
            statuses: Writer::new(release, class, resource),
            release: release.clone(),
            class: class.to_owned(),
            team: team.map(str::to_owned),
            resource,
            reflector: reflector(release, class, team, kind, resource),
            definition: Definition::default(),
            confirmed: None,
            problem: None,
            retry: Retry::default(),
        }
    }

    /// The objects by name, as last known.
    pub fn items(&self) -> &BTreeMap<String, Item> {
        self.reflector.objects()
    }

    /// Whether [`Self::confirm`] found that these are all objects, as they were written.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed.is_some()
    }

    /// Whether the first list has neither ended nor failed.
    pub fn is_loading(&self) -> bool {
        !self.reflector.is_complete() && self.reflector.error().is_none()
    }

    /// Identifies this list. One of another namespace, class or CRD lacks objects that nobody has deleted.
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.definition.uid, self.release.namespace, self.class)
    }

    /// Whether it is for this list to report a resource that has no object. A team's namespace answers for its own.
    pub fn answers_for(&self, resource: &Object, state: &State) -> bool {
        let namespace = owner_namespace(resource).unwrap_or_default();
        let has_it = |team: Team<'_>| team.spec.kubernetes_namespaces.iter().any(|own| own == namespace);
        namespace == self.release.namespace || self.team.is_none() && !state.team_of(resource).is_some_and(has_it)
    }

    pub fn owner(&self, item: &Item) -> Owner {
        Owner {
            object: format!("{}/{}", self.release.namespace, item.name),
            source: format!("{}/{}", self.id(), item.uid),
            adopt: item.adopt.clone(),
        }
    }

    /// Queues a last status for the object of this resource, which has left the list. It may only have changed its class.
    pub fn note_lost(&mut self, resource: &Object) {
        let last_part = |key| Some(kubernetes::system_label(resource, key)?.rsplit_once('/')?.1);
        if let (Some(name), Some(uid)) = (last_part(kubernetes::OWNER), last_part(kubernetes::SOURCE))
            && !self.items().contains_key(name)
        {
            self.statuses.queue_last(name, uid);
        }
    }

    /// Waits for a change of the objects, or until something is to be tried again.
    pub async fn changed(&mut self) {
        tokio::select! {
            _ = self.reflector.changed() => {}
            () = self.retry.due() => {}
            () = self.statuses.retry.due() => {}
        }
    }

    /// Reads the CRD, unless only statuses have changed since the last time.
    pub async fn confirm(&mut self) {
        let digest = self.reflector.is_complete().then(|| self.items().values().fold(0, |all, item| all ^ item.digest));
        self.confirmed = self.confirmed.filter(|confirmed| Some(*confirmed) == digest);
        let is_sound = self.problem.is_none() && !self.definition.uid.is_empty();
        if self.retry.is_waiting() || is_sound && self.confirmed == digest {
            return;
        }
        let problem = self.check_definition().await.err();
        if let Some(error) = problem.as_ref().filter(|error| self.problem.as_ref() != Some(error)) {
            tracing::warn!(kind = %self.kind, %error, "Kubernetes objects of this kind change nothing for now");
        }
        self.retry.record(problem.is_some());
        self.confirmed = digest.filter(|_| problem.is_none() && self.reflector.is_complete());
        self.problem = problem;
    }

    /// Starts the list again if the CRD has changed.
    async fn check_definition(&mut self) -> Result<(), Error> {
        let name = crd::name(self.kind);
        let found = self.release.get(DEFINITIONS, &name).await?;
        let Some(found) = found.filter(|found| found["metadata"]["deletionTimestamp"].is_null()) else {
            return Err(Error::new(
                404,
                "MissingCRD",
                format!("the CRD {name} is missing; `helm upgrade` installs it"),
            ));
        };
        let uid = found["metadata"]["uid"].as_str().unwrap_or_default();
        let generation = found["metadata"]["generation"].as_i64().unwrap_or_default();
        if self.definition.uid != uid || self.definition.generation != generation {
            if !self.definition.dropped_fields.is_empty() {
                tokio::time::sleep(SCHEMA_DELAY).await;
            }
            let dropped_fields = crd::dropped_fields(self.kind, &found);
            self.definition = Definition { uid: uid.to_owned(), generation, dropped_fields };
            self.reflector = reflector(&self.release, &self.class, self.team.as_deref(), self.kind, self.resource);
            self.statuses = Writer::new(&self.release, &self.class, self.resource);
        }
        let dropped = &self.definition.dropped_fields;
        if dropped.is_empty() {
            return Ok(());
        }
        let (shown, others) = dropped.split_at(dropped.len().min(FIELDS_SHOWN));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let message = format!(
            "the CRD {name} is out of date, and the API server drops {}{more}; update it with `helm upgrade`, then apply \
             the objects again",
            shown.join(", ")
        );
        Err(Error::new(409, OUTDATED_CRD, message))
    }

    /// Queues the statuses that differ from what `report` says. While the list isn't confirmed, the objects that wait
    /// are told why, and the others are left alone.
    pub fn queue_statuses(&mut self, report: impl Fn(&Item) -> Option<Report>) {
        let items = self.reflector.objects();
        let error = self.problem.as_ref().or(self.reflector.error()).filter(|error| !error.is_transient());
        let waits = |item: &Item| !item.is_ready() && !item.status.may_be_pruned(item.generation);
        match self.confirmed {
            Some(_) => self.statuses.queue(items, report),
            None => self.statuses.queue(items, |item| error.filter(|_| waits(item)).map(Report::from)),
        }
    }
}

fn reflector(release: &Release, class: &str, team: Option<&str>, kind: Kind, resource: Resource) -> Reflector<Item> {
    let labels = if class.is_empty() { format!("!{CLASS}") } else { format!("{CLASS}={class}") };
    let name = team.map(str::to_owned);
    let project = move |object| Item::new(kind, name.as_deref(), object);
    let reflector = Reflector::new(release, resource, Selector::default().labels(&labels), project);
    if team.is_some() { reflector.limited(limits::check_list) } else { reflector }
}
