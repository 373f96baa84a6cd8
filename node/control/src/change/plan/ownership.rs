//! Keeps callers from changing what Kubernetes owns: the operator would undo their change.

use octelium_api::{Kind, Object, kubernetes};
use tonic::Code;

use super::{Id, Plan, Step};
use crate::change::rejection::Violation;

/// The reason in `google.rpc.ErrorInfo`.
const REASON: &str = "OWNED_BY_KUBERNETES";

/// Whether this is the ClusterConfig as the cluster's first start made it: nobody's work is lost when it gets an owner.
pub fn is_untouched_config(object: &Object) -> bool {
    object.kind() == Kind::ClusterConfig && object.metadata().is_some_and(|metadata| metadata.updated_at.is_none())
}

/// The refusal to change `stored`, if a Gateway or a route owns it.
pub(super) fn of_route(stored: &Object, path: &str) -> Option<Violation> {
    let (kind, name, owner) = (stored.kind(), stored.name(), kubernetes::route_owner(stored)?);
    let message = format!("{kind} `{name}` is owned by Kubernetes ({owner}): change or delete that object");
    Some(Violation { reason: REASON, ..Violation::coded(Code::FailedPrecondition, path, message) })
}

impl Plan {
    /// Refuses to change or delete `stored` if Kubernetes owns it, unless the actor overrides that.
    pub(super) fn check_owner(&mut self, stored: &Object, path: &str) {
        let Some(owner) = kubernetes::owner(stored).filter(|_| !self.actor.overrides_owner) else { return };
        if let Some(violation) = of_route(stored, path) {
            return self.violations.push(violation);
        }
        let (kind, name) = (stored.kind(), stored.name());
        let message = format!(
            "{kind} `{name}` is owned by Kubernetes ({}.{} {owner}): change or delete that object, or take the {kind} \
             over with `octeliumctl apply --take-over`; as long as the object exists, it brings a deleted {kind} back",
            kubernetes::plural(kind),
            kubernetes::GROUP,
        );
        self.violations.push(Violation { reason: REASON, ..Violation::coded(Code::FailedPrecondition, path, message) });
    }

    /// Sets a system label of a resource that the plan puts; `None` removes it.
    pub fn set_system_label(&mut self, id: &Id, key: &str, value: Option<&str>) {
        let Some(Step::Put(put)) = self.steps.get_mut(id) else { return };
        let labels = &mut put.object.metadata_mut().system_labels;
        match value {
            Some(value) => labels.insert(key.to_owned(), value.to_owned()),
            None => labels.remove(key),
        };
    }
}
