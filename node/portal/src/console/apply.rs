//! Changes that a form makes: all or none, once, and only to the versions that the visitor has seen.

use futures_util::future::join_all;
use http::HeaderMap;
use octelium_api::{
    Kind, Object,
    control::{ApplyRequest, Change, Result as Applied, change},
    meta::ObjectReference,
    name,
};
pub use octelium_control::manifest_version as version;
use octelium_files::change_of;
use tonic::Code;

use super::{
    Console,
    api::{self, Failure},
    editor::access::comparing,
    form::SENT_BEFORE,
    owner::Owner,
};

/// The version of a resource that doesn't exist.
pub const ABSENT: &str = "-";

/// Refused if the name is taken.
pub fn create(object: &Object) -> Change {
    update(object, ABSENT)
}

/// Refused unless the stored resource still has this [`version`]. A Secret or Config without data keeps the stored data.
pub fn update(object: &Object, version: &str) -> Change {
    expecting(object.kind(), change::Change::Put(object.encode()), version)
}

pub fn delete(kind: Kind, name: &str, version: &str) -> Change {
    expecting(kind, change::Change::Delete(ObjectReference { name: name.to_owned(), ..Default::default() }), version)
}

fn expecting(kind: Kind, change: change::Change, version: &str) -> Change {
    // An empty one would accept any version.
    let expected_version = if version.is_empty() { ABSENT } else { version }.to_owned();
    Change { kind: kind.name().to_owned(), change: Some(change), expected_version }
}

/// The name under which a resource is stored.
pub fn stored_name(kind: Kind, given: &str) -> String {
    match kind {
        Kind::Service => name::canonical_service(given),
        Kind::ClusterConfig => name::CLUSTER_CONFIG.to_owned(),
        _ => given.to_owned(),
    }
}

/// Why nothing was changed.
pub struct Refused {
    pub failure: Failure,
    /// At least one.
    pub problems: Vec<Problem>,
}

pub struct Problem {
    /// The position of its change; `None` if it is about all of them.
    pub index: Option<usize>,
    /// The field, such as `spec.limit`; it may be empty.
    pub path: String,
    pub message: String,
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        refused.failure
    }
}

impl From<Failure> for Refused {
    fn from(mut failure: Failure) -> Self {
        let mut problems: Vec<_> =
            failure.violations.iter().map(|it| Problem::at(&it.field, &it.description)).collect();
        if problems.is_empty() {
            // Only bad input comes with a list. Other reasons stand in the message, each after its field.
            let marked = failure.message.replace("; changes[", "\0changes[");
            let problem = |part: &str| match part.split_once(": ") {
                Some((field, message)) if field == "requestID" || change_of(field).is_some() => {
                    Problem::at(field, message)
                }
                _ => Problem::at("", part),
            };
            problems = marked.split('\0').map(problem).collect();
        }
        if problems.iter().any(|problem| problem.path == "requestID") {
            (failure, problems) = (Failure::new(Code::Aborted, SENT_BEFORE), vec![Problem::at("", SENT_BEFORE)]);
        }
        failure.message = problems.iter().map(|problem| &*problem.message).collect::<Vec<_>>().join("; ");
        Self { failure, problems }
    }
}

impl Problem {
    /// What `change`, which this is about, would have created if its name weren't taken.
    pub fn taken(&self, change: &Change) -> Option<Object> {
        let is_taken = change.expected_version == ABSENT && self.path == "metadata.resourceVersion";
        match &change.change {
            Some(change::Change::Put(bytes)) if is_taken => change.kind.parse::<Kind>().ok()?.decode(bytes).ok(),
            _ => None,
        }
    }

    fn at(field: &str, message: &str) -> Self {
        let (index, path) = change_of(field).map_or((None, field), |(index, path)| (Some(index), path));
        let message = match message.split_once(": its version is ") {
            // A version means nothing to a person.
            Some((what, _)) => format!("{what}; open it again to see how"),
            None => message.to_owned(),
        };
        Self { index, path: path.to_owned(), message }
    }
}

impl Console {
    /// Makes the changes. The same form gets the same results again, without a second effect.
    pub(super) async fn apply(&self, changes: Vec<Change>) -> Result<Vec<Applied>, Refused> {
        let (request_id, _) = self.request_id()?;
        self.send_changes(ApplyRequest { request_id, changes, ..Default::default() }, comparing()).await
    }

    /// What [`Self::apply`] would do.
    pub(super) async fn dry_run(&self, changes: Vec<Change>) -> Result<Vec<Applied>, Refused> {
        self.send_changes(ApplyRequest { dry_run: true, changes, ..Default::default() }, comparing()).await
    }

    /// The same for a page that compares access itself.
    pub(super) async fn check(&self, changes: Vec<Change>) -> Result<Vec<Applied>, Refused> {
        self.send_changes(ApplyRequest { dry_run: true, changes, ..Default::default() }, HeaderMap::new()).await
    }

    async fn send_changes(&self, request: ApplyRequest, metadata: HeaderMap) -> Result<Vec<Applied>, Refused> {
        let mut asking = Vec::new();
        for (index, change) in request.changes.iter().enumerate() {
            asking.push(self.objection(index, change));
        }
        let objections: Vec<_> = join_all(asking).await.into_iter().flatten().collect();
        if !objections.is_empty() {
            return Err(Failure::new(Code::FailedPrecondition, objections.join("; ")).into());
        }

        let response = self.call_with(api::APPLY, request, metadata).await?;
        self.show_access(response.access);
        Ok(response.results)
    }

    /// Why the console leaves this resource to its owner. The API allows changes of what came from Git, since Git's own pipeline makes them.
    async fn objection(&self, index: usize, change: &Change) -> Option<String> {
        let kind: Kind = change.kind.parse().ok().filter(|_| change.expected_version != ABSENT)?;
        let name = match change.change.as_ref()? {
            change::Change::Put(bytes) => kind.decode(bytes).ok()?.name().to_owned(),
            change::Change::Delete(reference) => reference.name.clone(),
        };
        let stored = self.find(kind, &name).await?;
        // The API refuses any other version.
        let owner = Owner::of(&stored).filter(|_| version(&stored) == change.expected_version)?;
        Some(format!("changes[{index}].metadata.name: {}", owner.sentence(&stored)))
    }
}
