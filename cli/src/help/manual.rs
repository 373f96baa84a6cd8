//! The page of the manual that each command's help links to.

use octelium_api::manual;

use crate::config::{ClusterFlags, Settings, variable};

const DEFAULT_PAGE: &str = "octeliumctl.md";
/// Pages, with the words of commands that they explain. The first row that has any word of a command applies, so nouns come
/// before general verbs.
const PAGES: &[(&str, &str)] = &[
    ("litellm.md", "litellm"),
    ("ingress-nginx.md", "ingress ingress-nginx"),
    ("openapi.md", "openapi propose"),
    ("mcp-bridge.md", "serve"),
    ("mcp.md", "mcp server tools"),
    ("migrating.md", "import"),
    ("leaving.md", "lock unlock revoke offboard"),
    ("rotation.md", "rotate"),
    ("backups.md", "backup restore export"),
    ("budgets.md", "budget budgets exception"),
    ("usage.md", "usage prices"),
    ("bills.md", "bill"),
    ("models.md", "model models"),
    ("providers.md", "provider providers"),
    ("guards.md", "guard"),
    ("batches.md", "batch batches"),
    ("calls.md", "content"),
    ("sandbox.md", "sandbox"),
    ("tasks.md", "run task tasks"),
    ("marks.md", "marks"),
    ("passkeys.md", "authenticator invite"),
    ("approvals.md", "approve reject approval approvals"),
    ("teams.md", "team teams member members invitations join leave namespace"),
    ("access.md", "key keys credential user group token"),
    ("login.md", "identityprovider"),
    ("review.md", "review who-can"),
    ("why.md", "why can-i"),
    ("policies.md", "policy requirement test"),
    ("rate-limiting.md", "ratelimit ratelimits"),
    ("paths.md", "route"),
    ("upstreams.md", "upstreams"),
    ("upstream-credentials.md", "secret connections"),
    ("cache.md", "cache"),
    ("publish.md", "service"),
    ("certificates.md", "certificates"),
    ("notifications.md", "notifier events"),
    ("records.md", "logs top traffic records"),
    ("editions.md", "edition"),
    ("upgrading.md", "upgrade"),
    ("cluster.md", "node nodes drain undrain"),
    ("dependencies.md", "check"),
    ("troubleshooting.md", "diagnose"),
    ("changing.md", "set unset edit history rollback"),
    ("console.md", "console"),
    ("explain.md", "explain"),
];

/// Where the user can read it.
pub(crate) struct Manual {
    /// That of the default cluster, if there is one.
    origin: Option<String>,
}

impl Manual {
    pub(crate) fn find() -> Self {
        let flags = ClusterFlags {
            home: variable("OCTELIUM_HOME"),
            domain: variable("OCTELIUM_DOMAIN"),
            address: variable("OCTELIUM_ADDRESS"),
            ca_file: None,
        };
        // In a container, the address is that of its own node, whose port isn't the public one.
        let is_in_image = variable("OCTELIUM_IMAGE_VOLUME").is_some();
        let origin = Settings::resolve(&flags).ok().map(|Settings { domain, address: (_, port), .. }| {
            if port == 443 || is_in_image { format!("https://{domain}") } else { format!("https://{domain}:{port}") }
        });
        Self { origin }
    }

    pub(crate) fn link(&self, page: &str) -> String {
        self.origin.as_ref().map_or_else(|| octelium_files::manual::offline(page), |origin| manual::link(origin, page))
    }

    /// The end of the help for the command with these words.
    pub(super) fn line(&self, command: &[String]) -> String {
        let explains = |words: &str| words.split(' ').any(|word| command.iter().any(|own| own == word));
        let page = PAGES.iter().find(|(_, words)| explains(words)).map_or(DEFAULT_PAGE, |(page, _)| page);
        format!("\n\nManual: {}", self.link(page))
    }
}
