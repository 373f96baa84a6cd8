//! The names by which resources are kept in Kubernetes, and the marks on those that Kubernetes owns.

pub mod metadata;

use crate::{Kind, Object};

/// The API group of the custom resources.
pub const GROUP: &str = "octelium.com";
/// What a custom resource says in `apiVersion`.
pub const API_VERSION: &str = "octelium.com/v1";
/// The label that assigns an object to the releases of one class.
pub const CLASS: &str = "octelium.com/class";
/// The annotation that lets an object replace a resource which Kubernetes doesn't own.
pub const ADOPT: &str = "octelium.com/adopt";
/// Stands for a Secret's `data`. `kubectl diff` takes `data` for that of a Kubernetes Secret, and panics on an object in it.
pub const DATA_FROM: &str = "dataFrom";
/// The member of a Secret's [`DATA_FROM`], `data` and `spec.data` that names a key of a Kubernetes Secret.
pub const SECRET_REF: &str = "kubernetesSecretRef";

/// The system label with the `namespace/name` of the object that owns a resource.
pub const OWNER: &str = "kubernetes-object";
/// The system label with the kind of that object, e.g. `HTTPRoute`. Only the controller of routes sets it: a custom resource has the
/// kind of its resource.
pub const KIND: &str = "kubernetes-kind";
/// The system label that identifies the list in which that object was found. Only this list can say that it is gone.
pub const SOURCE: &str = "kubernetes-source";
/// The system label with the owner's value of [`ADOPT`]. It outlasts a takeover, so that the same value doesn't undo it.
pub const ADOPTED: &str = "kubernetes-adopted";

/// The kind as URLs and RBAC rules name it, e.g. `policies`.
pub fn plural(kind: Kind) -> String {
    match kind {
        Kind::Policy => "policies".to_owned(),
        _ => format!("{}s", kind.name().to_ascii_lowercase()),
    }
}

/// The value of one of a resource's system labels.
pub fn system_label<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.metadata()?.system_labels.get(key).map(String::as_str)
}

/// The `namespace/name` of the Kubernetes object that owns the resource, if one does.
pub fn owner(object: &Object) -> Option<&str> {
    system_label(object, OWNER)
}

/// The kind of the owner, if the controller of routes has written the resource.
pub fn owner_kind(object: &Object) -> Option<&str> {
    system_label(object, KIND)
}

/// The owner as people read it, e.g. `HTTPRoute shop/web`, if the controller of routes has written the resource.
pub fn route_owner(object: &Object) -> Option<String> {
    Some(format!("{} {}", owner_kind(object)?, owner(object)?.trim_start_matches('/')))
}

/// Ends Kubernetes' ownership of the resource.
pub fn disown(object: &mut Object) {
    object.metadata_mut().system_labels.retain(|key, _| key != OWNER && key != SOURCE && key != KIND);
}
