//! What a log-in is for. It goes from page to page in the query, and through the provider in the sealed state.

use octelium_actors::router::Routes;
use url::{Url, form_urlencoded};

/// Longer values are dropped.
const VALUE_BYTES_MAX: usize = 8192;
const FRAGMENT_BYTES_MAX: usize = 512;

#[derive(Clone, Default)]
pub struct Flow {
    /// A host's sealed handshake.
    pub request: String,
    /// A URL of the cluster, or a path of the portal.
    pub redirect: String,
    /// The request of a command line.
    pub client: String,
    /// The host of the Service that an OAuth client asks for.
    pub service: String,
    /// That of the page, without `#`. Redirects keep it by themselves, but a provider's form loses it.
    pub fragment: String,
    /// Whether the person is about to change factors or make a key.
    pub needs_recent_proof: bool,
    /// Whether they want to use another account.
    pub is_switch: bool,
    /// How often they have come back from a provider.
    pub tries: u8,
}

impl Flow {
    pub fn parse(query: &str) -> Self {
        let mut flow = Self::default();
        for (name, value) in
            form_urlencoded::parse(query.as_bytes()).filter(|(_, value)| value.len() <= VALUE_BYTES_MAX)
        {
            match &*name {
                "request" => flow.request = value.into_owned(),
                "redirect" => flow.redirect = value.into_owned(),
                "octelium_req" => flow.client = value.into_owned(),
                "service" => flow.service = value.into_owned(),
                "fragment"
                    if value.len() <= FRAGMENT_BYTES_MAX && value.bytes().all(|byte| byte.is_ascii_graphic()) =>
                {
                    flow.fragment = value.into_owned();
                }
                "recent" => flow.needs_recent_proof = true,
                "switch" => flow.is_switch = true,
                "tries" => flow.tries = value.parse().unwrap_or(u8::MAX),
                _ => {}
            }
        }
        flow
    }

    /// A flow that ends at a path of the portal.
    pub fn to(path: &str) -> Self {
        Self { redirect: path.to_owned(), ..Self::default() }
    }

    pub fn query(&self) -> String {
        let flag = |is_set: bool| if is_set { "1" } else { "" };
        let tries = if self.tries > 0 { self.tries.to_string() } else { String::new() };
        let pairs = [
            ("request", self.request.as_str()),
            ("redirect", &self.redirect),
            ("octelium_req", &self.client),
            ("service", &self.service),
            ("fragment", &self.fragment),
            ("recent", flag(self.needs_recent_proof)),
            ("switch", flag(self.is_switch)),
            ("tries", &tries),
        ];
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs(pairs.iter().filter(|(_, value)| !value.is_empty()))
            .finish()
    }

    /// A path of the portal, with this flow.
    pub fn at(&self, path: &str) -> String {
        Some(self.query())
            .filter(|query| !query.is_empty())
            .map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"))
    }

    /// `redirect` as a browser would read it, if it leads to the portal at `origin`, to a Service beside it, or to a route with a log-in.
    pub fn destination(&self, origin: &str, routes: Option<&Routes>) -> Option<String> {
        let portal = Url::parse(origin).ok()?;
        let url = portal.join(Some(&self.redirect).filter(|text| !text.is_empty())?).ok()?;
        let named = url.domain().zip(routes);
        let is_service = named.is_some_and(|(host, routes)| routes.route(host).is_some_and(|route| route.is_public));
        let is_route = named.is_some_and(|(host, routes)| routes.has_route_login(host, url.port().unwrap_or(443)));
        let is_ours = url.scheme() == portal.scheme()
            && url.username().is_empty()
            && url.password().is_none()
            && (is_route || url.port() == portal.port() && (url.host() == portal.host() || is_service));
        is_ours.then(|| url.into())
    }
}
