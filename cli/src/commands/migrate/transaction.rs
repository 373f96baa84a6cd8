//! Makes an import's changes so that none has an effect before the last step, and undoes them after a refusal or Ctrl-C.
//!
//! They don't fit into one log entry. So it first creates what no caller can use yet: Credentials without tokens, their Users, teams
//! and Budgets, and a disabled Service. The last step changes what is in use, and then gives all keys their digests at once.

use std::{cell::Cell, collections::HashSet};

use anyhow::{Context, Error, Result, bail, ensure};
use octelium_api::{
    Kind, Object,
    budget::Subject,
    control::{self, ApplyRequest, Change, ImportedKey, change, imported_key_result::State, result::Operation},
    core::{Budget, Service},
    name, portable,
};

use super::{import_keys, resources};
use crate::{
    commands::{
        apply::{self, count, prune, report::Target},
        create::change::editable,
        import::installation::{UNFINISHED, put},
    },
    output, pages,
    progress::Stages,
    rpc,
    session::Cluster,
    writer,
};

/// Up to so many resources fit into one entry of the log.
const UNDIVIDED_MAX: usize = 2_000;
/// Of the cluster's.
const WARNINGS_MAX: usize = 10;
const INCOMPLETE: &str = "the import may be incomplete; run the command again to finish it";

pub(super) struct Transaction<'a> {
    cluster: &'a mut Cluster,
    stages: &'a mut Stages,
    keys: Vec<ImportedKey>,
    /// The kinds and names of the resources that it may have created so far.
    created: HashSet<(Kind, String)>,
    /// The changes that bring back what it has updated.
    reversals: Vec<Change>,
    /// Whether the cluster has made an unknown part of the updates.
    is_irreversible: bool,
}

impl<'a> Transaction<'a> {
    pub fn new(cluster: &'a mut Cluster, stages: &'a mut Stages, keys: Vec<ImportedKey>) -> Self {
        writer::brief_results(true);
        Self { cluster, stages, keys, created: HashSet::new(), reversals: Vec::new(), is_irreversible: false }
    }

    /// Changes nothing, and returns the cluster's warnings.
    pub async fn check(&mut self, changes: Vec<Change>) -> Result<Vec<String>> {
        Ok(warnings(&self.send("checking", changes, true).await?))
    }

    /// Returns the cluster's warnings.
    pub async fn run(&mut self, changes: Vec<Change>) -> Result<Vec<String>> {
        let is_interrupted = Cell::new(false);
        // A node finishes a call whose caller has left, so it can be undone only after its response.
        let interrupts = async {
            tokio::signal::ctrl_c().await?;
            is_interrupted.set(true);
            output::note(
                "the import is undone after this step, unless it is the last; press Ctrl-C again to leave now",
            );
            tokio::signal::ctrl_c().await
        };
        let work = Box::pin(async {
            match self.commit(changes, &is_interrupted).await {
                Err(error) => Err(self.abort(error).await),
                done => done,
            }
        });
        tokio::select! {
            biased;
            Ok(()) = interrupts => bail!(INCOMPLETE),
            done = work => done,
        }
    }

    async fn commit(&mut self, changes: Vec<Change>, is_interrupted: &Cell<bool>) -> Result<Vec<String>> {
        let Steps { preparing, mut switching, service } = Steps::of(&changes);
        // Apart, a new key would be compared with the models that the Service had before.
        let is_mixed = !preparing.is_empty() && !changes.iter().all(is_creation);
        let checked = if is_mixed { Some(self.check(changes).await?) } else { None };

        ensure!(!is_interrupted.get(), "interrupted");
        let mut results = self.apply("preparing", preparing).await?;
        if let Some(service) = service {
            switching.push(self.enabling(&service).await?);
        }

        ensure!(!is_interrupted.get(), "interrupted");
        results.extend(self.apply("switching", switching).await?);
        let mut warnings = checked.unwrap_or_else(|| warnings(&results));

        if !self.keys.is_empty() {
            ensure!(!is_interrupted.get(), "interrupted");
            self.stages.say(format!("activating {}", count(self.keys.len(), "key")));
            let call = Box::pin(import_keys(self.cluster, self.keys.clone(), false));
            warnings.extend(self.stages.during(call).await?.warnings);
        }
        Ok(warnings)
    }

    /// The change that enables the prepared Service. It keeps what was edited meanwhile.
    async fn enabling(&mut self, name: &str) -> Result<Change> {
        let stored = editable(self.cluster, Kind::Service, name).await?.context("the Service was deleted meanwhile")?;
        Ok(put(&with_unfinished(portable::object(&stored), false), Some(&stored)))
    }

    /// Makes the changes, and notes how to undo them.
    async fn apply(&mut self, verb: &str, changes: Vec<Change>) -> Result<Vec<control::Result>> {
        let created = created_by(&changes);
        let has_updates = created.len() < changes.len();
        let results = self.send(verb, changes, false).await;
        let is_partial = results.as_ref().is_err_and(is_aborted);
        self.is_irreversible |= is_partial && has_updates;
        if results.is_ok() || is_partial {
            self.created.extend(created);
        }

        let results = results?;
        for result in results.iter().filter(|result| result.operation() == Operation::Updated) {
            let versions = decode(&result.kind, &result.before).zip(decode(&result.kind, &result.after));
            // The response to a repeated request may lack them.
            self.is_irreversible |= versions.is_none();
            if let Some((before, after)) = versions.filter(|(before, _)| !self.created.contains(&id(before))) {
                self.reversals.push(put(&portable::object(&before), Some(&after)));
            }
        }
        Ok(results)
    }

    /// Undoes the import if the cluster has stopped working on it, and adds to the error what is left.
    async fn abort(&mut self, error: Error) -> Error {
        let has_stopped =
            error.downcast_ref::<rpc::Error>().is_none_or(|error| error.is_settled() || error.is_unsent());
        if self.is_irreversible || !has_stopped && !is_aborted(&error) {
            return error.context(INCOMPLETE);
        }
        if self.created.is_empty() && self.reversals.is_empty() {
            return error.context("nothing was changed");
        }
        match Box::pin(self.undo()).await.context("cannot undo the import") {
            Ok(()) => error.context("the import was undone"),
            Err(cause) => {
                output::warning(&format!("{cause:#}"));
                error.context(INCOMPLETE)
            }
        }
    }

    async fn undo(&mut self) -> Result<()> {
        self.stages.say("finding what to undo".to_owned());
        let mut stored = resources(self.cluster).await?;
        if let Some((kind, name)) = self.created.iter().find(|(kind, _)| *kind == Kind::Service) {
            stored.extend(editable(self.cluster, *kind, name).await?);
        }
        // A key that has worked never comes back once it is deleted.
        let keys = import_keys(self.cluster, std::mem::take(&mut self.keys), true).await?.results;
        ensure!(keys.iter().all(|key| key.state() != State::Present), "another import has activated its keys");

        let mut changes = std::mem::take(&mut self.reversals);
        changes.extend(stored.iter().filter(|object| self.created.contains(&id(object))).map(prune::change));
        self.send("undoing", changes, false).await.map(drop)
    }

    async fn send(&mut self, verb: &str, changes: Vec<Change>, dry_run: bool) -> Result<Vec<control::Result>> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        self.stages.say(format!("{verb} {}", count(changes.len(), "resource")));
        let may_divide = changes.len() > UNDIVIDED_MAX;
        let mut request = ApplyRequest { dry_run, changes, may_divide, ..ApplyRequest::default() };

        let response = self.stages.during(Box::pin(apply::send(self.cluster, &mut request))).await;
        response.map(|response| response.results).map_err(|error| {
            let targets: Vec<_> = request.changes.iter().map_while(manifest).map(|it| Target::from(&it)).collect();
            apply::with_positions(error, &[], &targets)
        })
    }
}

/// An import's changes by when they are made.
#[derive(Default)]
struct Steps {
    /// Those that no caller notices.
    preparing: Vec<Change>,
    switching: Vec<Change>,
    /// The full name of the Service, if it is new.
    service: Option<String>,
}

impl Steps {
    fn of(changes: &[Change]) -> Self {
        let created = created_by(changes);
        let is_new = |subject: Subject<'_>| match subject {
            Subject::Key(name) => created.contains(&(Kind::Credential, name.to_owned())),
            Subject::User(name) => created.contains(&(Kind::User, name.to_owned())),
            Subject::Team(name) => created.contains(&(Kind::Namespace, name.to_owned())),
            _ => false,
        };

        let mut steps = Self::default();
        for change in changes.iter().cloned() {
            match manifest(&change).filter(|_| is_creation(&change)) {
                // Keys and teams name it, so it must exist before the last step.
                Some(service @ Object::Service(_)) => {
                    steps.service = Some(name::canonical_service(service.name()));
                    steps.preparing.push(put(&with_unfinished(service, true), None));
                }
                Some(Object::Budget(Budget { spec: Some(spec), .. })) if !is_new(Subject::of(&spec)) => {
                    steps.switching.push(change)
                }
                Some(_) => steps.preparing.push(change),
                None => steps.switching.push(change),
            }
        }
        steps
    }
}

fn with_unfinished(mut service: Object, is_unfinished: bool) -> Object {
    if let Object::Service(Service { spec: Some(spec), .. }) = &mut service {
        spec.is_disabled = is_unfinished;
    }
    let annotations = &mut service.metadata_mut().annotations;
    annotations.remove(UNFINISHED);
    annotations.extend(is_unfinished.then(|| (UNFINISHED.to_owned(), "true".to_owned())));
    service
}

/// Whether the cluster has refused a part of a change, after it had made others.
fn is_aborted(error: &Error) -> bool {
    pages::code(error) == Some(tonic::Code::Aborted)
}

pub(super) fn is_creation(change: &Change) -> bool {
    change.expected_version == "-"
}

fn created_by(changes: &[Change]) -> HashSet<(Kind, String)> {
    changes.iter().filter(|change| is_creation(change)).filter_map(manifest).map(|object| id(&object)).collect()
}

fn id(object: &Object) -> (Kind, String) {
    match object.kind() {
        Kind::Service => (Kind::Service, name::canonical_service(object.name())),
        kind => (kind, object.name().to_owned()),
    }
}

fn manifest(change: &Change) -> Option<Object> {
    let Some(change::Change::Put(bytes)) = &change.change else { return None };
    decode(&change.kind, bytes)
}

fn decode(kind: &str, bytes: &[u8]) -> Option<Object> {
    kind.parse::<Kind>().ok()?.decode(bytes).ok().filter(|_| !bytes.is_empty())
}

fn warnings(results: &[control::Result]) -> Vec<String> {
    // A new Service is sent twice.
    let mut seen = HashSet::new();
    let mut all = results
        .iter()
        .flat_map(|result| result.warnings.iter().map(|warning| format!("{} {}: {warning}", result.kind, result.name)))
        .filter(|warning| seen.insert(warning.clone()));

    let mut shown: Vec<_> = all.by_ref().take(WARNINGS_MAX).collect();
    let more = all.count();
    shown.extend((more > 0).then(|| format!("the cluster has {} like these", count(more, "more warning"))));
    shown
}
