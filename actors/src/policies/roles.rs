//! The rules of the roles `people` and `money`.
//!
//! They aren't stored, so every cluster has them as this version means them, and nobody can edit them. They only allow, and so add to
//! a caller's other rights. The control plane's plan keeps `people` away from administrators.

use std::sync::{Arc, LazyLock};

use octelium_api::{
    Kind,
    core::{
        Condition, condition,
        policy::{
            Spec,
            spec::{Rule, rule::Effect},
        },
    },
    name::API_NAMESPACE,
    role::Role,
};
use octelium_policy::{Grpc, Origin, Policy};

/// The kinds that the role `people` changes.
pub const KINDS_OF_PEOPLE: [Kind; 6] =
    [Kind::User, Kind::Group, Kind::Credential, Kind::Session, Kind::Device, Kind::Authenticator];

/// Each of these shows no more than the caller's other methods do.
const COMMON_METHODS: [&str; 6] =
    ["GetConsoleLink", "GetRevision", "ListRevisions", "ListTeamMembers", "WaitForChange", "WaitForIndex"];
/// That of `octelium-api-full-access`. It comes before the refusal in `octelium-api-read-only`, so that roles can be combined.
const PRIORITY: i32 = -1;

struct Permissions {
    changes: &'static [Kind],
    /// The kinds that it only reads.
    reads: &'static [Kind],
    /// The methods that it may call for the kinds that it changes.
    per_resource: &'static [&'static str],
    others: &'static [&'static str],
}

const PEOPLE: Permissions = Permissions {
    changes: &KINDS_OF_PEOPLE,
    reads: &[Kind::Namespace],
    per_resource: &["Apply", "Rollback", "SetLock"],
    others: &["GenerateCredentialToken", "GetOffboarding", "UnlinkUser"],
};

const MONEY: Permissions = Permissions {
    changes: &[Kind::Budget],
    // Budgets and usage name these.
    reads: &[Kind::User, Kind::Group, Kind::Credential, Kind::Namespace],
    per_resource: &["Apply", "Rollback"],
    others: &[
        "ListBatches",
        "ListPrices",
        "ListRateLimits",
        "LoadPrices",
        "ReleaseBatch",
        "ReleaseRateLimits",
        "ResetPrices",
        "ResetRateLimits",
        "SummarizeUsage",
    ],
};

/// The policy for this entry of `spec.authorization.policies`, if it is one of the two.
pub(super) fn policy(name: &str) -> Option<Arc<Policy>> {
    static OF_PEOPLE: LazyLock<Arc<Policy>> = LazyLock::new(|| PEOPLE.compile(Role::People));
    static OF_MONEY: LazyLock<Arc<Policy>> = LazyLock::new(|| MONEY.compile(Role::Money));

    match Role::of_policy(name)? {
        Role::People => Some(OF_PEOPLE.clone()),
        Role::Money => Some(OF_MONEY.clone()),
        Role::All | Role::ReadOnly => None,
    }
}

/// The role whose policy has this origin, if it is one of the two.
pub fn of_origin(origin: &Origin) -> Option<Role> {
    if let Origin::BuiltIn(name) = origin { Role::compiled_in(name) } else { None }
}

impl Permissions {
    fn methods(&self) -> Vec<String> {
        let mut methods = Vec::from_iter(COMMON_METHODS.iter().chain(self.others).map(|name| (*name).to_owned()));
        for kind in self.changes.iter().chain(self.reads) {
            methods.extend(["Get", "List"].map(|verb| format!("{verb}{kind}")));
        }
        for kind in self.changes {
            methods.extend(["Create", "Update", "Delete"].map(|verb| format!("{verb}{kind}")));
        }
        methods
    }

    fn compile(&self, role: Role) -> Arc<Policy> {
        // `&&` could read `ctx.api` first, and so let any method begin that decides each resource.
        let expression = format!(
            "ctx.namespace.metadata.name == {API_NAMESPACE:?} && ctx.request.grpc.package in {:?} && \
             (ctx.request.grpc.method in {:?} ? ctx.api.kind in {:?} : ctx.request.grpc.method in {:?})",
            Grpc::ADMINISTRATIVE,
            self.per_resource,
            Vec::from_iter(self.changes.iter().map(|kind| kind.name())),
            self.methods(),
        );
        let rule = Rule {
            name: "main".to_owned(),
            priority: PRIORITY,
            effect: Effect::Allow.into(),
            condition: Some(Condition { r#type: Some(condition::Type::Match(expression)) }),
            ..Rule::default()
        };

        let spec = Spec { rules: vec![rule], ..Spec::default() };
        let policy = Policy::compile(&spec, Origin::BuiltIn(role.policy().to_owned()), "spec");
        Arc::new(policy.expect("the expression is made of constants, and a test compiles it"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_roles_name_the_control_api() {
        for role in [Role::People, Role::Money] {
            let policy = policy(role.policy()).unwrap();
            assert!(!policy.has_implicit_rules() && policy.warnings().is_empty(), "{role:?}");
            assert_eq!(of_origin(policy.origin()), Some(role));
        }
    }
}
