//! What is for all servers: discovery, and the start, the notifications and the end of a legacy client's session.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderName, StatusCode};
use octelium_actors::router::mcp::Server;
use octelium_http::Response;
use octelium_mcp::{
    Change, Fault, Link, Message, Method, Session, edited, fault::INVALID_PARAMS, headers, hello, meta, raw, string,
    translate,
};

use super::{Client, Done, letters::Letter, link::Greeting, patience, turn::within};
use crate::{
    Now,
    respond::{Code, Rejection},
};

/// The `User-Agent` of the Python SDK and FastMCP, which send `server/discover` only if they can fall back to `initialize`. The
/// TypeScript SDK sends the same request if it can't, and would fail.
const FALLS_BACK: &[u8] = b"python-httpx2/";

type Greetings<'a> = Vec<(&'a Arc<Server>, Arc<Greeting>)>;

/// Greets all servers that the caller may use at once. Returns those that answer, and the result for the caller.
async fn greet_all(
    client: &Client,
    greet: impl AsyncFn(&Arc<Server>) -> Result<Arc<Greeting>, Rejection>,
) -> Result<(Greetings<'_>, String), Rejection> {
    let (servers, has_api) = client.usable_upstreams();
    let greeted = join_all(servers.iter().map(|server| greet(server))).await;
    let (mut greetings, mut failures, mut unconnected) = (Vec::new(), Vec::new(), Vec::new());
    for (server, greeted) in servers.into_iter().zip(greeted) {
        match greeted.inspect_err(|failure| client.call.warn_of(&server.name, failure)) {
            Ok(greeting) => greetings.push((server, greeting)),
            Err(missing) if missing.code == Code::ConnectionRequired => {
                unconnected.push((server, super::connect::hello(&missing)))
            }
            Err(failure) => failures.push(failure),
        }
    }
    let served = client.route.mcp.as_ref().map_or(&[][..], |service| &service.versions);
    let mut hellos: Vec<_> = greetings.iter().map(|(server, greeting)| greeting.hello(server)).collect();
    hellos.extend(unconnected.iter().map(|(server, result)| hello::Hello {
        server: &server.name,
        version: client.version(),
        result: octelium_mcp::Json::new(result.as_bytes()),
    }));
    let result = match (&hellos[..], failures.first()) {
        ([], Some(failure)) if !has_api => return Err(failure.clone()),
        ([only], _) if !client.servers.is_federated && unconnected.is_empty() => {
            hello::single(*only, client.version(), served)
        }
        _ => hello::joined(&client.route.reference.name, &hellos, failures.is_empty(), client.version(), served),
    };
    Ok((greetings, result))
}

/// Answers `server/discover`.
pub(super) async fn discover(client: &Rc<Client>) -> Result<Done, Rejection> {
    let served = client.route.mcp.iter().flat_map(|service| &service.versions);
    let legacy: Vec<_> = served.copied().filter(|version| !version.is_modern()).collect();
    let falls_back = client.request.headers.get("user-agent").is_some_and(|agent| agent.starts_with(FALLS_BACK));
    if falls_back && !legacy.is_empty() && needs_session(client).await {
        return Ok(client.call.result(&hello::joined(
            &client.route.reference.name,
            &[],
            false,
            client.version(),
            &legacy,
        )));
    }
    let (_, result) = greet_all(client, async |server| client.lister(server).await.greeting(server, &[]).await).await?;
    Ok(client.call.result(&result))
}

/// Whether one of the servers tells clients apart only by their sessions.
async fn needs_session(client: &Rc<Client>) -> bool {
    let needs = async |server: &Arc<Server>| {
        let prefers = |greeting: Arc<Greeting>| {
            greeting.hello(server).result.get("_meta").get(meta::PREFERS_SESSIONS).raw() == b"true"
        };
        client.discover(server).await.is_ok_and(|greeting| greeting.is_none_or(prefers))
    };
    join_all(client.usable_upstreams().0.into_iter().map(needs)).await.contains(&true)
}

/// Answers `initialize`. The sessions of a few servers begin now, because in its ID they outlast a restart of all nodes.
pub(super) async fn begin(client: &Rc<Client>, request: &Message) -> Result<Response, Rejection> {
    client.new_session.set(client.random_id());
    let is_lazy = client.is_lazy() && client.recall_links().await;
    let params = edited(request.params(), &vec![("protocolVersion", Change::Set(string(client.version().name())))]);
    let greet = async |server: &Arc<Server>| match is_lazy {
        true => client.catalog().greeting(server, &[]).await,
        false => client.greet(server, &params).await,
    };
    let (greetings, result) = greet_all(client, greet).await?;
    let mut session =
        Session::new(client.session_id(), Now::at(client.request.started).unix, client.version(), request.params());
    for (server, greeting) in greetings.iter().filter(|(_, greeting)| !is_lazy || greeting.link.session.is_empty()) {
        if !session.add(&server.name, greeting.link.clone()) {
            client.publish_link(server, &greeting.link).await;
        }
    }
    let text = client.seal().seal_in_session("session", 0, &session.encode());
    client.call.session.get_or_init(|| session);
    let mut response = client.call.result(&result).into_response();
    response.headers.try_append(&HeaderName::from_static(headers::SESSION), text.as_bytes());
    Ok(response)
}

/// The servers that the session has a link to.
async fn links(client: &Client) -> Vec<(&Arc<Server>, Link)> {
    if client.is_lazy() {
        client.recall_links().await;
    }
    let servers = client.servers.all.iter().filter(|_| client.call.session.get().is_some());
    servers.filter_map(|server| Some((server, client.known_link(server)?))).collect()
}

/// Answers DELETE.
pub(super) async fn end(client: &Client) -> Done {
    let links = links(client).await;
    client.tell_nodes(Letter::Ended, client.session_id(), b"").await;
    join_all(links.iter().map(|(server, link)| client.hang_up(server, link))).await;
    client.servers.all.iter().for_each(|server| client.forget(server));
    Done::empty(StatusCode::NO_CONTENT)
}

/// Passes a notification to the servers that it could mean something to. The caller isn't told if that fails.
pub(super) async fn notify(client: &Rc<Client>, notification: &Message) -> Done {
    let mut links = links(client).await;
    if notification.method == Method::Cancelled && links.iter().any(|(_, link)| link.session.is_empty()) {
        let address = client.address("cancel", notification.params().get("requestId").raw());
        client.mail(address, &Bytes::new()).await.ok();
    }
    // Servers were told of their initialization at once. One without sessions can't tell whose request is meant.
    links.retain(|(server, link)| {
        !link.session.is_empty() && notification.method != Method::Initialized && client.may_use(server)
    });
    if let [server] = &*client.servers.all
        && client.call.is_modern()
        && server.service.is_none()
        && notification.method == Method::Other
        && client.may_use(server)
    {
        links.extend(client.link(server).await.ok().filter(|link| link.version.is_modern()).map(|link| (server, link)));
    }
    let method = notification.method_name();
    join_all(links.iter().map(|(server, link)| client.tell(server, link, &method, notification.bytes().clone()))).await;
    Done::empty(StatusCode::ACCEPTED)
}

/// Answers `logging/setLevel`. Modern servers are told the level with each request, and later sessions when they begin.
pub(super) async fn set_level(client: &Rc<Client>, request: &Message) -> Result<Done, Rejection> {
    let level = request.params().get("level");
    if translate::level(level).is_none() {
        return Err(client.call.invalid(Fault::new(INVALID_PARAMS, "`params.level` is no log level")));
    }
    client.tell_nodes(Letter::Replace, client.address("level", b""), level.raw()).await;
    let set = async |server: &Arc<Server>, link: Link| {
        let ask =
            async |link| client.ask(server, link, Method::SetLevel, raw(request.params())).await?.response().await;
        match within(patience::FOR_GREETING, Box::pin(client.over(server, link, ask))).await?.error_code() {
            Some(code) => Err(Rejection::new(Code::UpstreamFailed, format!("the server responded with error {code}"))),
            None => Ok(()),
        }
    };
    let mut links = links(client).await;
    links.retain(|(server, link)| !link.version.is_modern() && client.may_use(server));
    for ((server, _), outcome) in
        links.iter().zip(join_all(links.iter().map(|(server, link)| set(server, link.clone()))).await)
    {
        outcome.unwrap_or_else(|failure| client.call.warn_of(&server.name, &failure));
    }
    Ok(client.call.result("{}"))
}
