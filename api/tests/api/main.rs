//! The resource model from outside: manifests, validation, generated code and compatibility. One binary, so that it is linked once.

mod descriptor;
mod examples;
mod fields;
mod generated;
mod levels;
mod limits;
mod manifest;
mod mutants;
mod names;
mod promises;
#[cfg(feature = "explain")]
mod reference;
mod robust;
#[cfg(feature = "explain")]
mod schema;
mod short_form;
mod teams;
mod validate;
