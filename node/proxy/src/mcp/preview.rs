//! Lists the tools that a Session would see, for the control API.

use std::{collections::BTreeSet, rc::Rc, sync::Arc, time::Duration};

use octelium_actors::sessions::{SessionEntry, entry::LiveToken, gate};
use octelium_api::control::{PreviewToolsResponse, ToolPreview};
use octelium_http::Headers;
use octelium_mcp::{Json, Listing, Message, Method, Version, canonical};

use super::{
    Call, Client,
    lists::{Lists, Shown},
};
use crate::{
    Now, Proxy, RouteContext,
    decision::{configure, context::RequestContext},
    exchange::{self, Caller, Exchange},
    protocol::Protocol,
    share,
};

/// The most tools, and bytes of a description, so that the response fits into one message.
const TOOLS_MAX: usize = 5000;
const DESCRIPTION_BYTES_MAX: usize = 256;
/// What a Config holds.
const DEFINITIONS_BYTES_MAX: usize = 3 << 20;

/// The tools of the Service with this uid, as a modern client with `session` would get them. `cause` is the call that asks.
/// Rules about the client's address or headers hide nothing here.
///
/// # Errors
/// A sentence, if the Session gets no list.
pub(crate) async fn preview(
    proxy: &Rc<Proxy>,
    cause: &exchange::Request,
    service: &str,
    session: Arc<SessionEntry>,
    with_definitions: bool,
) -> Result<PreviewToolsResponse, String> {
    let routes = proxy.routes();
    let route =
        routes.hosts.values().find(|route| *route.uid == *service && route.mcp.is_some()).ok_or("it serves no MCP")?;
    if let Some(reason) = route.broken.as_deref().or(route.is_disabled.then_some("it is disabled")) {
        return Err(reason.to_owned());
    }
    let has_session = route.access == octelium_actors::router::Access::Session;
    if let Some(gate) =
        gate::closed_for_request(&session, route.is_public, &route.reference.name, None).filter(|_| has_session)
    {
        return Err(format!("it is closed to the User or Session: {}", gate.name()));
    }
    let message =
        Message::read(Message::request("1", Method::ListTools.name(), "{}").into()).map_err(|fault| fault.message)?;
    let call = Rc::new(Call { message: message.into(), version: Some(Version::MODERN).into(), ..Call::default() });
    let request = exchange::Request {
        host: route.fqdn.to_string(),
        target: route.mcp.as_ref().and_then(|service| service.endpoint.as_deref()).unwrap_or("/mcp").to_owned().into(),
        headers: Headers::new(),
        protocol: Protocol::Mcp(call.clone()),
        route: Some(route.clone()),
        user: Some(share::key(&session.user.reference.uid)),
        ..cause.copy()
    };
    let caller = has_session.then_some(Caller { session, token: LiveToken { id: 0, until_unix: 0 } });
    let exchange = Exchange::child(request, caller);
    let config = {
        let request = RequestContext::new(&exchange.request, None);
        let context = octelium_actors::context_of(
            route,
            exchange.session().map(AsRef::as_ref),
            Some(&request),
            Now::read().unix_nanos,
        );
        configure::choose(route, &context, &proxy.generated_configs).map_err(|rejection| rejection.cause)?
    };
    let servers = config.as_ref().and_then(|config| config.servers.as_ref()).ok_or("no configuration applies")?;
    let client = Client::new(RouteContext { proxy, route, routes: &routes }, &exchange, call.clone(), servers);
    client.is_preview.set(true);
    if with_definitions {
        return Box::pin(definitions(&client)).await;
    }
    let lists = Box::pin(Lists::of(&client, Listing::Tools, |ttl| ttl)).await;
    let visible = lists.as_ref().map(|lists| lists.visible(&client, Listing::Tools)).unwrap_or_default();
    let mut warnings = warnings(&call);
    if lists.is_err() {
        return Err(format!("no server has sent its list. {}", warnings.join("; ")));
    }
    warnings
        .extend((visible.len() > TOOLS_MAX).then(|| format!("only {TOOLS_MAX} of {} tools are shown", visible.len())));
    let tools = visible.into_iter().take(TOOLS_MAX).map(|Shown { server, entry, .. }| {
        let (item, hints) = (&entry.item, &entry.item.hints);
        let description = Json::new(item.json.as_bytes()).get("description").text().unwrap_or_default();
        ToolPreview {
            name: item.name.to_string(),
            server: server.name.to_string(),
            tool: item.own_name.to_string(),
            description: description[..description.floor_char_boundary(DESCRIPTION_BYTES_MAX)].to_owned(),
            is_read_only: hints.is_read_only,
            is_destructive: hints.is_destructive,
        }
    });
    Ok(PreviewToolsResponse { tools: tools.collect(), warnings, ..PreviewToolsResponse::default() })
}

fn warnings(call: &Call) -> Vec<String> {
    call.report.borrow().warnings.iter().map(|(server, message)| format!("{server}: {message}")).collect()
}

/// What there is to pin. Servers describe a tool otherwise in each version of the protocol, so they are asked in all.
async fn definitions(client: &Rc<Client>) -> Result<PreviewToolsResponse, String> {
    let (mut all, call) = (BTreeSet::new(), &client.call);
    for version in client.route.mcp.iter().flat_map(|service| &service.versions) {
        call.version.set(Some(*version));
        let asking = if version.is_modern() { client.clone() } else { client.legacy_catalog() };
        let lists = Lists::of(&asking, Listing::Tools, |_| Duration::ZERO).await.unwrap_or_default();
        lists.compare_with_pins(&asking);
        let entries = lists.entries().filter(|entry| !entry.is_stand_in);
        all.extend(entries.filter_map(|entry| canonical::compact(entry.item.json.as_bytes())));
    }
    let mut warnings = warnings(call);
    let closed = client.servers.all.iter().filter(|server| !client.may_use(server));
    warnings.extend(
        closed.map(|server| format!("{}: the User may use nothing of it; name another with --as", server.name)),
    );
    match all.iter().map(String::len).sum::<usize>() {
        0 => Err(format!("no server has listed a tool. {}", warnings.join("; "))),
        1..=DEFINITIONS_BYTES_MAX => Ok(PreviewToolsResponse {
            definitions: all.into_iter().collect(),
            pinned: client.pins().map(|pins| pins.definitions.clone()).unwrap_or_default(),
            warnings,
            ..PreviewToolsResponse::default()
        }),
        _ => Err("its tools' definitions don't fit into a Config; serve fewer, with `tools` in `servers`".to_owned()),
    }
}
