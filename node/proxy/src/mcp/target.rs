//! Finds the server that a request is for, and what that says of the tool. Rules need both, so it comes before the decision.

use std::{rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use hashbrown::HashSet;
use octelium_actors::router::{
    EffectiveConfig, Route,
    mcp::{Server, Servers},
};
use octelium_mcp::{Fault, Json, Kind, Listing, Message, Method, alias, fault::INVALID_PARAMS, fields::unpack, folded};
use octelium_policy::{Prospect, Reads, Value};

use super::{
    Call, Client,
    lists::{Entry, RECENT},
    resources::Resources,
    suspend, view,
};
use crate::{
    Now, RouteContext,
    decision::{approval, authorize, configure, context::RequestContext, in_flight, marks},
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

/// Where a request goes.
#[derive(Clone, Default)]
pub(crate) struct Target {
    /// `None` if no server could have it.
    pub server: Option<Arc<Server>>,
    /// The name of the tool, prompt, resource or task at that server.
    pub name: Arc<str>,
    /// The tool or prompt in the server's list.
    pub(super) entry: Option<Arc<Entry>>,
    /// Whether that list wasn't read, so that a tool's annotations aren't known.
    pub(super) is_unread: bool,
    /// Why the request can't be sent. Only a caller who is allowed to send it learns that.
    pub(super) obstacle: Option<Rejection>,
    /// The servers that are asked next for a resource which none lists.
    pub(super) others: Vec<Arc<Server>>,
}

impl Target {
    pub(super) fn at(server: &Arc<Server>, name: &str) -> Self {
        Self { server: Some(server.clone()), name: name.into(), ..Self::default() }
    }

    /// Whether its server lists it.
    pub fn is_listed(&self) -> bool {
        self.entry.is_some()
    }

    /// Refuses a tool whose definition nobody has accepted, or that has none.
    fn check_pin(&mut self, client: &Client, message: &Message) {
        let Some(pins) = client.pins().filter(|_| message.method == Method::CallTool && self.obstacle.is_none()) else {
            return;
        };
        if let Some((server, entry)) = self.server.as_ref().zip(self.entry.as_ref().filter(|it| !it.is_among(pins))) {
            pins.deviations.differs(server.id, client.viewer(), &entry.item.name);
        }
        self.obstacle = match &self.entry {
            Some(entry) if entry.is_among(pins) => None,
            Some(entry) => Some(Rejection::new(
                Code::McpToolUnpinned,
                format!(
                    "The tool `{}` is new or has changed. An administrator must accept it with `octeliumctl mcp pin`.",
                    entry.item.name
                ),
            )),
            None => Some(unlisted(true, &message.name())),
        };
    }

    /// A server may take an argument for another that rules have found missing.
    fn check_spelling(&mut self, call: &Call, message: &Message, reads: Reads) {
        let entry = self.entry.as_ref().filter(|_| reads.arguments);
        if let Some(name) = entry.and_then(|entry| entry.item.misspelled(message.arguments())) {
            let fault = Fault::new(INVALID_PARAMS, format!("an argument differs from `{name}` only in case"));
            self.obstacle = Some(call.invalid(fault));
        }
    }
}

/// Reads the arguments if rules do, and chooses the configuration. Returns the request and the servers, if it is for one of them.
pub(super) async fn choose<'c>(
    call: &'c Call,
    generated: &configure::GeneratedConfigs,
    exchange: &Exchange,
    route: &Route,
    reads: Reads,
) -> Result<Option<(&'c Message, &'c Arc<EffectiveConfig>, &'c Arc<Servers>)>, Rejection> {
    let message = call.message.get().filter(|message| message.kind == Kind::Request);
    if let Some(arguments) = message.map(Message::arguments).filter(|arguments| reads.arguments && arguments.is_set()) {
        let bytes = message.map(|message| message.bytes().slice_ref(arguments.raw())).unwrap_or_default();
        let request = &exchange.request;
        let (arguments, reservation) = body::map_of(request, request.owner(), &bytes, body::reserve(request)).await?;
        if has_two_readings(&arguments) {
            return Err(call.invalid(Fault::new(INVALID_PARAMS, "two arguments differ only in case")));
        }
        call.arguments.replace(Some((arguments, reservation)));
    }
    let config = {
        let (request, now) = (RequestContext::new(&exchange.request, None), Now::at(exchange.request.started));
        let context =
            octelium_actors::context_of(route, exchange.session().map(AsRef::as_ref), Some(&request), now.unix_nanos);
        configure::choose(route, &context, generated)
    };
    let (Ok(Some(config)), Some(message)) = (call.config.get_or_init(|| config), message) else { return Ok(None) };
    let servers = config.servers.as_ref().filter(|servers| message.subject().is_some() || !servers.is_federated);
    Ok(servers.map(|servers| (message, config, servers)))
}

/// Chooses the configuration, and finds the target among its servers.
pub(crate) async fn find(
    cx: RouteContext<'_>,
    call: Rc<Call>,
    exchange: &mut Exchange,
    reads: Reads,
) -> Result<(), Rejection> {
    let RouteContext { proxy, route, .. } = cx;
    let chosen = choose(&call, &proxy.generated_configs, exchange, route, reads).await?;
    let Some((message, config, servers)) = chosen else { return Ok(()) };
    let client = Client::new(cx, exchange, call.clone(), servers);
    if super::connect::may_ask(&client) {
        in_flight::or_revoked(
            exchange,
            Box::pin(super::connect::wait_for_person(&client, message, &route.uid)).as_mut(),
        )
        .await?;
    }
    // A whole `ctx.request` counts as its body. What scripts read isn't known.
    let reads_annotations = reads.annotations || reads.body_map;
    let needs_list = reads_annotations || reads.arguments || !config.plugins.is_empty() || client.pins().is_some();
    let mut target = in_flight::or_revoked(exchange, std::pin::pin!(locate(&client, message, needs_list))).await??;
    target.check_spelling(&call, message, reads);
    target.check_pin(&client, message);
    // Plugins are chosen once, for the first server.
    if !config.plugins.is_empty() {
        target.others.clear();
    }
    // Rules would deny the call for want of annotations, and hide that its server is down.
    let failure = target
        .obstacle
        .clone()
        .filter(|_| target.is_unread && reads_annotations && could_call(&client, message, &target));
    call.target.replace(Some(target));
    call.client.set(Some(client));
    failure.map_or(Ok(()), Err)
}

/// Looks a tool up again after plugins have changed its request, since its server may list other tools for that.
///
/// # Errors
/// If rules deny the tool as it is listed now.
pub(super) async fn find_again(client: &Rc<Client>, exchange: &mut Exchange) -> Result<(), Rejection> {
    let (call, reads) = (&client.call, in_flight::reads(exchange.session(), &client.route));
    let Some(message) = call.message.get().filter(|message| message.method == Method::CallTool) else { return Ok(()) };
    let before = call.target.borrow().clone().unwrap_or_default();
    if before.is_listed() && !reads.annotations && !reads.body_map && client.pins().is_none() {
        return Ok(());
    }
    let mut target = in_flight::or_revoked(exchange, Box::pin(locate(client, message, true)).as_mut()).await??;
    target.check_spelling(call, message, reads);
    target.check_pin(client, message);
    let is_same_server = target.server.as_ref().map(|server| server.id) == before.server.map(|server| server.id);
    call.target.replace(Some(target));
    if reads.mark_rules {
        marks::prepare_again(&client.proxy, exchange, &client.route).await?;
    }
    let (request, now) = (RequestContext::new(&exchange.request, None), Now::at(exchange.request.started));
    let session = exchange.session();
    let context =
        octelium_actors::context_of(&client.route, session.map(AsRef::as_ref), Some(&request), now.unix_nanos);
    match is_same_server
        && approval::still_allows(&exchange.request, &authorize::decide(&client.route, session, &context))
    {
        true => Ok(()),
        false => Err(Rejection::new(Code::Denied, "rules deny the tool as its server lists it after the plugins")),
    }
}

/// Runs `look` with the tool's annotations, if no real rule needed them and its server's list happens to be kept. No server
/// is asked for a shadow's sake.
pub(crate) fn with_kept_tool<T>(call: &Call, look: impl FnOnce() -> T) -> T {
    let (client, unread) = (call.client.take(), call.target.borrow().clone().filter(|target| target.is_unread));
    let kept = unread.and_then(|target| {
        let entry = client.as_ref()?.kept_list(target.server.as_ref()?, Listing::Tools)?.find(&target.name).cloned();
        Some(Target { entry, is_unread: false, ..target })
    });
    call.client.set(client);
    let Some(kept) = kept else { return look() };
    let real = call.target.replace(Some(kept));
    let seen = look();
    call.target.replace(real);
    seen
}

/// Whether an object has keys that servers written in Go take for the same.
fn has_two_readings(value: &Value) -> bool {
    match value {
        Value::Map(map) => {
            let is_folded = |key: &str| key.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
            let mut seen = HashSet::new();
            !map.iter().all(|(key, _)| is_folded(key)) && !map.iter().all(|(key, _)| seen.insert(folded(key)))
                || map.iter().any(|(_, value)| has_two_readings(value))
        }
        Value::List(items) => items.iter().any(has_two_readings),
        _ => false,
    }
}

fn could_call(client: &Client, message: &Message, target: &Target) -> bool {
    let server = target.server.as_ref().map_or("", |server| &server.name);
    let [method, name, server, tool] =
        [message.method.name(), &message.name(), server, &target.name].map(Value::string);
    let prospect = Prospect {
        method: Some(&method),
        name: Some(&name),
        server: Some(&server),
        tool: Some(&tool),
        ..Prospect::default()
    };
    client.with_context(|context| client.could_send(context, &prospect))
}

async fn locate(client: &Rc<Client>, message: &Message, needs_list: bool) -> Result<Target, Rejection> {
    let (name, only) = (message.name(), client.servers.all.first().filter(|_| !client.servers.is_federated));
    let listing = match (message.subject(), only) {
        (Some(("taskId", sealed)), _) => {
            let (server, id) = client.open_state("taskId", sealed)?;
            return Ok(Target::at(server, &String::from_utf8_lossy(&id)));
        }
        (Some(("name", _)), _) if message.method == Method::CallTool => Listing::Tools,
        (_, Some(server)) => return Ok(Target::at(server, &name)),
        (Some(("name", _)), _) => Listing::Prompts,
        _ if message.request_state().is_set() && alias::read(&name).is_none() => {
            let server = match suspend::state_in(client, message) {
                Some(state) => state.server,
                None => client.open_state("requestState", message.request_state())?.0,
            };
            return Ok(Target::at(server, &name));
        }
        _ => return Ok(Box::pin(resource(client, message.method, &name)).await),
    };
    match only {
        Some(server) if !needs_list => Ok(Target { is_unread: true, ..Target::at(server, &name) }),
        _ => Ok(named(client, listing, &name).await),
    }
}

/// Finds a tool or a prompt at the first server that lists it.
async fn named(client: &Rc<Client>, listing: Listing, name: &str) -> Target {
    let may_have = |server: &&Arc<Server>| name.starts_with(&*server.prefix);
    let own_name = |server: &Server| &name[server.prefix.len()..];
    let usable: smallvec::SmallVec<_, 2> =
        client.servers.all.iter().filter(may_have).filter(|server| client.may_use(server)).collect();
    let mut failed = None;
    // A name that a kept list lacks may be new.
    let ages: [fn(Duration) -> Duration; 2] = [|ttl| ttl.max(RECENT), |_| RECENT];
    for age_max in ages {
        for server in &usable {
            match client.list(server, listing, age_max).await {
                Ok(list) => {
                    if let Some(entry) = list.find(name) {
                        return Target {
                            server: Some(Arc::clone(server)),
                            name: entry.item.own_name.clone(),
                            entry: Some(entry.clone()),
                            ..Target::default()
                        };
                    }
                }
                Err(failure) => {
                    client.call.warn_of(&server.name, &failure);
                    failed.get_or_insert((*server, failure));
                }
            }
        }
        if let Some((server, failure)) = failed.take() {
            return Target { is_unread: true, obstacle: Some(failure), ..Target::at(server, own_name(server)) };
        }
    }
    let obstacle = client.servers.is_federated.then(|| unlisted(listing == Listing::Tools, name));
    match usable.first().copied().or_else(|| client.servers.all.iter().find(may_have)) {
        Some(server) => Target { obstacle, ..Target::at(server, own_name(server)) },
        None => Target { name: name.into(), obstacle, ..Target::default() },
    }
}

/// The refusal of a tool or a prompt that no server has.
pub(super) fn unlisted(is_tool: bool, name: &str) -> Rejection {
    Rejection::new(Code::McpNameUnknown, format!("there is no {} `{name}`", if is_tool { "tool" } else { "prompt" }))
}

/// Finds a resource. If no server lists it, all are asked for which rules allow that.
async fn resource(client: &Rc<Client>, method: Method, uri: &str) -> Target {
    if alias::read(uri).is_some()
        && let Some((server, own)) = Resources::of(client).await.resolve(client, uri)
    {
        return Target::at(server, &own);
    }
    // One after the other at first, so that a later server that hangs delays nothing.
    for server in client.usable().into_iter().filter(|_| client.servers.all.len() > 1) {
        if client
            .list(server, Listing::Resources, |ttl| ttl.max(RECENT))
            .await
            .is_ok_and(|list| list.find(uri).is_some())
        {
            return Target::at(server, uri);
        }
    }
    if let Some(server) = Resources::of(client).await.owner(uri) {
        return Target::at(server, uri);
    }
    let mut allowed = client.servers.all.iter().filter(|server| client.may_ask_for(server, method, uri));
    match allowed.next().or(client.servers.all.first()) {
        Some(server) => Target { others: allowed.cloned().collect(), ..Target::at(server, uri) },
        None => Target::default(),
    }
}

impl Client {
    /// Whether rules could allow a request of this method for a resource.
    pub(super) fn may_ask_for(&self, server: &Server, method: Method, uri: &str) -> bool {
        let [method, name, server, tool] = [method.name(), uri, &server.name, ""].map(Value::string);
        let prospect = Prospect {
            method: Some(&method),
            name: Some(&name),
            server: Some(&server),
            tool: Some(&tool),
            arguments: Some(view::no_arguments()),
            annotations: Some(view::no_annotations()),
        };
        self.with_context(|context| self.could_send(context, &prospect))
    }

    /// The client's form of a server's `requestState` or `taskId`.
    pub(super) fn seal_state(&self, member: &str, server: &Server, state: &str) -> String {
        self.seal().seal(member, &octelium_mcp::fields::pack(&[server.name.as_bytes(), state.as_bytes()]))
    }

    /// The server and its own state in such a member.
    pub(super) fn open_state(&self, member: &str, sealed: Json<'_>) -> Result<(&Arc<Server>, Bytes), Rejection> {
        let opened = sealed.escaped().and_then(|text| unpack(&mut self.seal().open(member, text)?));
        let found = opened.and_then(|[server, state]| Some((self.servers.named(&server)?, state)));
        found.ok_or_else(|| {
            self.call.invalid(Fault::new(INVALID_PARAMS, format!("the `{member}` is none that this caller was given")))
        })
    }
}
