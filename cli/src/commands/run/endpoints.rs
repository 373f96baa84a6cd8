//! Chooses the URLs at which a command finds the task's models and tools.

use octelium_api::{control::TaskEndpoint, llm::variables, name};

use crate::{
    UsageError,
    commands::task::Limits,
    config::{self, Settings},
    output,
};

/// Where `create provider` and the quickstart put models.
const USUAL_SERVICE: &str = "ai.default";

/// A task's Services, the preferred one first.
pub struct Endpoints(Vec<TaskEndpoint>);

impl Endpoints {
    pub fn of(offered: &[TaskEndpoint], limits: &Limits, settings: &Settings) -> Result<Self, UsageError> {
        let mut all = offered.to_vec();
        for endpoint in &mut all {
            let mut local = settings.service_urls.iter();
            if let Some((_, url)) = local.find(|(service, _)| name::canonical_service(service) == endpoint.service) {
                endpoint.origin = url.trim_end_matches('/').to_owned();
            }
        }
        all.sort_by_cached_key(|endpoint| {
            let position = limits.services.iter().position(|named| name::canonical_service(named) == endpoint.service);
            (position.unwrap_or(usize::MAX), !is_in_use(endpoint), endpoint.service != USUAL_SERVICE)
        });
        // Any team can offer a Service to anybody, and would get their prompts unasked.
        all.retain(|it| !limits.services.is_empty() || it.service.ends_with(".default") || is_in_use(it));
        let endpoints = Self(all);
        let wants_models = limits.budget.is_some() || !limits.models.is_empty();
        match endpoints.with_models().collect::<Vec<_>>()[..] {
            [] if wants_models && let Some(other) = offered.iter().find(|it| !it.protocols.is_empty()) => {
                return Err(UsageError(format!("choose a Service with models, such as --service {}", other.service)));
            }
            [] if wants_models => output::warning(
                "the task has no public Service with models, and its limits don't apply to a provider that the command calls itself",
            ),
            [first, _, ..] if limits.services.is_empty() => {
                output::note(&format!("models come from the Service {}; --service chooses another", short_name(first)));
            }
            _ => {}
        }
        Ok(endpoints)
    }

    pub fn has(&self, service: &str) -> bool {
        self.0.iter().any(|endpoint| endpoint.service == service)
    }

    /// Gives each Service another origin, and drops those that get none.
    pub fn relocate(&mut self, origin_of: impl Fn(&str) -> Option<String>) {
        let relocated = self.0.drain(..).filter_map(|it| Some(TaskEndpoint { origin: origin_of(&it.service)?, ..it }));
        self.0 = relocated.collect();
    }

    /// The name and origin of each Service.
    pub fn origins(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|endpoint| (short_name(endpoint), endpoint.origin.as_str()))
    }

    fn with_models(&self) -> impl Iterator<Item = &TaskEndpoint> {
        self.0.iter().filter(|endpoint| !endpoint.protocols.is_empty())
    }

    /// The origin for a provider's API. If no Service speaks it, a refusal is better than a call that passes the budget by.
    pub fn models(&self, provider: &str) -> Option<&str> {
        let speaking = self.with_models().find(|endpoint| endpoint.protocols.iter().any(|it| it == provider));
        Some(&speaking.or_else(|| self.with_models().next())?.origin)
    }

    /// The name and URL of each MCP server. The names are those that the portal suggests.
    pub fn mcp_servers(&self) -> impl Iterator<Item = (String, String)> {
        let servers = self.0.iter().filter(|endpoint| !endpoint.mcp_path.is_empty());
        servers.map(|endpoint| {
            (short_name(endpoint).replace('.', "-"), format!("{}{}", endpoint.origin, endpoint.mcp_path))
        })
    }
}

/// Whether a variable points at it already.
fn is_in_use(endpoint: &TaskEndpoint) -> bool {
    let mut urls = variables::ALL.iter().map(|api| api.url);
    let points_at = |name: &str, path: &str| config::variable(name) == Some(format!("{}{path}", endpoint.origin));
    urls.any(|(name, path)| points_at(name, path)) || points_at("GW_MCP_URL", &endpoint.mcp_path)
}

fn short_name(endpoint: &TaskEndpoint) -> &str {
    endpoint.service.strip_suffix(".default").unwrap_or(&endpoint.service)
}
