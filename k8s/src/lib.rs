//! The gateway on Kubernetes: pods that find their cluster, managed containers, endpoints of upstreams, resources as
//! Kubernetes objects, and Kubernetes' own routes.
//!
//! Objects are JSON, not the types of `k8s-openapi`, which would take minutes to compile.

pub mod containers;
pub mod crd;
pub mod endpoints;
pub mod members;
mod release;
pub mod resources;
pub mod routes;
pub mod secrets;
pub mod watch;

pub use release::{Error, Release, Resource};

/// The label that has [`APP`] on everything that belongs to a gateway itself.
pub const NAME_LABEL: &str = "app.kubernetes.io/name";
/// The label that has the release's name.
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";
/// The label that has [`APP`] on the objects of managed containers.
pub const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";
/// See [`NAME_LABEL`].
pub const APP: &str = "octelium";
