//! What keeps a team to itself.
//!
//! - `confinement` says what its resources may name and reach. The control plane asks it before a change, and the router again
//!   whenever it compiles a Service, so a permission that is withdrawn stops what relied on it.
//! - `lent_secrets` binds a Secret of the cluster to its servers.
//! - `users` makes the rules that hold for all of a team's Users.

mod confinement;
mod lent_secrets;
pub(crate) mod users;

pub use confinement::Confinement;
pub use users::{ShareRule, of_own as policy_of_own};
