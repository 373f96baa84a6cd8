//! What each kind is for, and a manifest to start from.

use octelium_api::Kind;

use crate::console::kinds::Places;

/// A sentence, and what follows the example's metadata. `.TEAM` stands for the end of a team's names.
pub fn of(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Service => (
            "A Service is an API, model, tool or application behind the gateway.",
            "spec:\n  upstream: http://127.0.0.1:8000\n  allow:\n    users: [my-user.TEAM]   # or groups, or teams\n",
        ),
        Kind::Policy => (
            "A Policy has rules that allow or deny requests. Services, Users and Groups name the Policies that apply to them.",
            "spec:\n  rules:\n  - effect: ALLOW\n    condition:\n      \
             match: '\"developers\" in ctx.user.spec.groups && ctx.namespace.metadata.name != \"octelium-api\"'\n",
        ),
        Kind::User => {
            ("A User is a person or a program that makes requests.", "spec:\n  type: WORKLOAD   # or HUMAN\n")
        }
        Kind::Group => ("A Group gives the same Policies to several Users.", "spec: {}\n"),
        Kind::Namespace => ("A Namespace holds Services that belong together, or all that a team owns.", "spec: {}\n"),
        Kind::Credential => (
            "A Credential is a User's API key, or a token with which a program logs in.",
            "spec:\n  type: AUTH_TOKEN\n  user: my-user.TEAM\n",
        ),
        Kind::Budget => (
            "A Budget limits the cost or the number of the requests of a person, key, Group or team.",
            "spec:\n  for:\n    user: my-user.TEAM\n  every: MONTH\n  total: 100   # dollars\n",
        ),
        Kind::Secret => (
            "A Secret holds a provider's key or another value that nobody can read back.",
            "spec: {}\ndata:\n  value: replace-me\n",
        ),
        Kind::Config => {
            ("A Config holds a document, such as an API's description.", "spec: {}\ndata:\n  value: replace-me\n")
        }
        Kind::IdentityProvider => (
            "An IdentityProvider lets people log in with your company's accounts.",
            "spec:\n  oidc:\n    issuerURL: https://sso.example.org\n    clientID: gateway\n    clientSecret:\n      \
             fromSecret: my-secret\n",
        ),
        Kind::Notifier => (
            "A Notifier sends a message when something needs attention.",
            "spec:\n  webhook:\n    url: https://hooks.example.org/gateway\n",
        ),
        Kind::ClusterConfig => ("The ClusterConfig has the settings of the whole cluster.", "spec: {}\n"),
        Kind::Session | Kind::Device | Kind::Authenticator | Kind::Region | Kind::Gateway => ("", ""),
    }
}

/// With a name that the visitor may use.
pub fn manifest(kind: Kind, places: &Places) -> String {
    let team = places.teams.first().filter(|_| !places.outside_teams).map(|team| format!(".{team}"));
    let text = format!("kind: {kind}\nmetadata:\n  name: my-{}.TEAM\n{}", kind.name().to_ascii_lowercase(), of(kind).1);
    text.replace(".TEAM", &team.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use octelium_api::manifest::{Limits, parse};

    use super::*;

    #[test]
    fn every_example_is_valid() {
        for kind in Kind::WRITTEN.into_iter().filter(|kind| *kind != Kind::ClusterConfig) {
            let documents = parse(kind.name(), &manifest(kind, &Places::default()), &Limits::default()).unwrap();
            assert_eq!(octelium_files::check::errors(&documents, SystemTime::UNIX_EPOCH), Vec::<String>::new());
        }
    }
}
