//! The URLs of a Service, as its clients want them.

use octelium_actors::router::Route;
use octelium_api::a2a;
use url::Url;

use super::{Logins, Protocol};

pub struct Address {
    pub host: String,
    pub origin: String,
    /// Those in which it serves models.
    pub protocols: Vec<Protocol>,
    /// The URL of its MCP endpoint.
    pub mcp: Option<String>,
    /// The URL of its card, if it is an A2A agent.
    pub agent_card: Option<String>,
    /// What stands before the paths of its API, unless it serves only models or MCP.
    pub api: Option<String>,
}

impl Address {
    pub fn of(logins: &Logins, route: &Route) -> Self {
        let host = route.hostnames.first().unwrap_or(&route.fqdn).to_string();
        let origin = logins.origin_of(&host);
        let protocols = match route.llm.as_ref().map(|service| service.protocol) {
            None => Vec::new(),
            Some(Some(only)) => vec![only],
            // Bedrock's is translated to no other, so it reaches only some models.
            Some(None) => vec![Protocol::OpenAi, Protocol::Anthropic, Protocol::Gemini],
        };
        let mcp = route.mcp.as_ref().and_then(|service| {
            let mut url = Url::parse(&origin).ok()?;
            url.set_path(&service.endpoint.as_deref().unwrap_or("/mcp").replace('%', "%25"));
            Some(String::from(url))
        });
        let is_exclusive = route.llm.as_ref().is_some_and(|it| it.is_exclusive)
            || route.mcp.as_ref().is_some_and(|it| it.is_exclusive);
        let api = (!is_exclusive).then(|| origin.clone() + route.openapi.as_ref().map_or("", |api| &api.base_path));
        let agent_card = route.a2a.as_ref().map(|_| origin.clone() + a2a::CARD_PATH);
        Self { host, origin, protocols, mcp, agent_card, api }
    }

    /// The base URL of a protocol's SDKs. Only OpenAI's leave the version to it.
    pub fn base(&self, protocol: Protocol) -> String {
        self.origin.clone() + if protocol == Protocol::OpenAi { "/v1" } else { "" }
    }

    /// Each URL with whom it is for, the most useful first.
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let label = |protocol: Protocol| match protocol {
            Protocol::OpenAi => "OpenAI clients",
            Protocol::Anthropic => "Anthropic clients",
            Protocol::Gemini => "Gemini clients",
            Protocol::Bedrock => "Bedrock clients",
        };
        let models = self.protocols.iter().map(|protocol| (label(*protocol), self.base(*protocol)));
        let others = [("MCP clients", &self.mcp), ("Base URL", &self.api), ("Agent card", &self.agent_card)];
        models.chain(others.into_iter().filter_map(|(label, url)| Some((label, url.clone()?)))).collect()
    }
}
