//! Where a new task's token reaches models, MCP tools and other Services.

use std::sync::Arc;

use octelium_actors::{
    router::{Access, Route},
    sessions::SessionEntry,
};
use octelium_api::{Kind, control::TaskEndpoint};
use octelium_tokens::browser::origin_of;
use tonic::Status;
use url::Url;

use crate::{
    Inner,
    identity::caller_view::{CallerView, route},
};

/// For each category, so that none crowds out another.
const ENDPOINTS_MAX: usize = 100;

#[derive(PartialEq)]
enum Category {
    ModelsOrTools,
    Egress,
    Other,
}

impl Category {
    fn of(route: &Route) -> Self {
        if route.llm.is_some() || route.mcp.is_some() {
            Self::ModelsOrTools
        } else if route.egress.is_empty() {
            Self::Other
        } else {
            Self::Egress
        }
    }
}

pub(crate) async fn endpoints(
    inner: &Inner,
    task: Arc<SessionEntry>,
    lists_all: bool,
) -> Result<Vec<TaskEndpoint>, Status> {
    let (view, public_url) = (CallerView::of(inner, task), inner.public_url.clone());
    let categories: &[Category] = if lists_all {
        &[Category::ModelsOrTools, Category::Egress, Category::Other]
    } else {
        &[Category::ModelsOrTools]
    };
    inner
        .one_listing(move || categories.iter().flat_map(|category| in_view(&view, category, &public_url)).collect())
        .await
}

fn in_view(view: &CallerView, category: &Category, public_url: &str) -> Vec<TaskEndpoint> {
    let routes = view.state.list(Kind::Service).filter_map(|stored| route(&view.routes, stored.object.name()));
    // In a tunnel or without authentication, a request wouldn't be the task's.
    let routes = routes.filter(|route| route.is_public && route.access == Access::Session);
    let mut routes: Vec<_> = routes.filter(|route| Category::of(route) == *category).collect();
    // So that no team can crowd out the administrators' Services.
    routes.sort_by_key(|route| !route.reference.name.ends_with(".default"));
    let usable = routes.into_iter().filter(|route| view.find("", &route.reference.name).is_ok());
    usable.take(ENDPOINTS_MAX).map(|route| endpoint(route, public_url)).collect()
}

fn endpoint(route: &Route, public_url: &str) -> TaskEndpoint {
    let origin = origin_of(route.hostnames.first().unwrap_or(&route.fqdn), public_url);
    let protocols = match route.llm.as_ref().map(|service| service.protocol) {
        None => Vec::new(),
        Some(Some(only)) => vec![only.name().to_ascii_lowercase()],
        Some(None) => ["openai", "anthropic", "gemini"].map(str::to_owned).into(),
    };
    let mcp_path = route.mcp.as_ref().and_then(|service| {
        // This also escapes braces, in which an agent would expand its variables.
        let mut url = Url::parse(&origin).ok()?;
        url.set_path(&service.endpoint.as_deref().unwrap_or("/mcp").replace('%', "%25"));
        Some(url.path().to_owned())
    });
    TaskEndpoint {
        service: route.reference.name.clone(),
        origin,
        protocols,
        mcp_path: mcp_path.unwrap_or_default(),
        egress: route.egress.iter().map(ToString::to_string).collect(),
    }
}
