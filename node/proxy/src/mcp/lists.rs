//! Fetches and keeps the lists of servers, and shows a caller the items for which rules could allow some request.

use std::{
    fmt::Write,
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use hashbrown::HashMap;
use octelium_actors::router::mcp::Server;
use octelium_mcp::{
    Fault, Item, Json, Link, Listing, Message,
    fault::{INVALID_PARAMS, METHOD_NOT_FOUND},
    raw, string,
};
use octelium_policy::{Prospect, Value};
use tokio::time::Instant;

use super::{
    Client, Done,
    link::life_of,
    memory::{Key, Made, Topic},
    reply::malformed,
    turn::{OWN_BYTES_MAX, within},
    unknown_method, view,
};
use crate::{
    respond::{Code, Rejection},
    share,
};

/// The most that is taken of one server's list.
const ITEMS_MAX: usize = 1000;
const PAGES_MAX: usize = 100;
/// The most items on a page for the caller.
const PAGE_ITEMS: usize = 500;
/// How long a list is kept if its server doesn't say, and at most.
const TTL_DEFAULT: Duration = Duration::from_secs(60);
const TTL_MAX: Duration = Duration::from_secs(300);
/// So old a list is good for any call, or every call of a server whose lists last no time would cost two requests.
pub(super) const RECENT: Duration = Duration::from_secs(1);

/// An item with what rules see of it.
pub(super) struct Entry {
    pub item: Item,
    pub annotations: Value,
}

/// One server's list, without the tools that aren't served.
#[derive(Default)]
pub(super) struct List {
    pub entries: Vec<Arc<Entry>>,
    places: HashMap<Arc<str>, usize>,
    /// The members of its result that the gateway doesn't know, each after a comma.
    unknown_members: String,
    /// Why it isn't all that the server has.
    cut: Option<String>,
    /// Whether the server lacks the method.
    is_missing: bool,
    ttl: Duration,
    fetched: Option<Instant>,
    /// The server's [count of changes](super::Memory::changes) before it was fetched.
    changes: u64,
}

impl List {
    /// The entry that callers know by this name or URI.
    pub fn find(&self, name: &str) -> Option<&Arc<Entry>> {
        self.places.get(name).map(|place| &self.entries[*place])
    }

    /// That of a server at which the caller has yet to connect their account.
    fn unconnected(listing: Listing, server: &Server, is_federated: bool, missing: &Rejection) -> Self {
        let (tool, prefix) = (super::connect::tool(&server.name, missing), is_federated.then_some(&*server.prefix));
        let item = Item::read(Listing::Tools, Json::new(tool.as_bytes()), prefix).filter(|_| listing == Listing::Tools);
        let entry = item.map(|item| Arc::new(Entry { annotations: view::annotations(&item.hints), item }));
        Self { entries: entry.into_iter().collect(), ..Self::default() }
    }

    fn age(&self) -> Duration {
        self.fetched.map(|fetched| fetched.elapsed()).unwrap_or_default()
    }

    /// Adds a page. Returns the cursor of the next one, as JSON.
    fn add(
        &mut self,
        listing: Listing,
        server: &Server,
        is_federated: bool,
        result: Json<'_>,
    ) -> Result<Option<String>, Rejection> {
        let [items, cursor, ttl] = result.pick([listing.member(), "nextCursor", "ttlMs"]);
        if !items.is_array() {
            return Err(malformed(format!("the server's list has no `{}`", listing.member())));
        }
        if self.fetched.replace(Instant::now()).is_none() {
            let known = [listing.member(), "nextCursor", "ttlMs", "cacheScope", "resultType"];
            for member in result.members().filter(|member| !known.iter().any(|name| name.as_bytes() == &*member.key)) {
                write!(
                    self.unknown_members,
                    ",{}:{}",
                    string(&String::from_utf8_lossy(&member.key)),
                    raw(member.value)
                )
                .ok();
            }
        }
        self.ttl = self.ttl.min(ttl.count().map_or(TTL_DEFAULT, Duration::from_millis));
        let prefix = is_federated.then_some(&*server.prefix);
        let items = items.items().filter_map(|item| Item::read(listing, item, prefix));
        for item in items.filter(|item| listing != Listing::Tools || server.serves(&item.own_name)) {
            if self.entries.len() == ITEMS_MAX {
                return Err(malformed(format!("it has more than {ITEMS_MAX} items")));
            }
            if self.places.try_insert(item.name.clone(), self.entries.len()).is_ok() {
                self.entries.push(Arc::new(Entry { annotations: view::annotations(&item.hints), item }));
            }
        }
        Ok(cursor.is_set().then(|| raw(cursor).to_owned()))
    }

    fn sort(&mut self) {
        self.entries.sort_by(|one, other| one.item.name.cmp(&other.item.name));
        self.places.extend(self.entries.iter().enumerate().map(|(place, entry)| (entry.item.name.clone(), place)));
    }
}

impl Client {
    /// A server's list for this caller. `age_max` says how old it may be, given how long its server lets it be kept.
    pub(super) async fn list(
        self: &Rc<Self>,
        server: &Arc<Server>,
        listing: Listing,
        age_max: fn(Duration) -> Duration,
    ) -> Result<Arc<List>, Rejection> {
        let link = self.link(server).await?;
        // A server may list other things in each session.
        let holder = if link.session.is_empty() { self.holder(server) } else { self.identity() ^ self.session_id() };
        let key =
            Key { server: server.id, holder, topic: Topic::List(listing, share::key(self.introduction()[0].raw())) };
        let changes = self.proxy.mcp.changes(server.id).load(Relaxed);
        let is_good = |known: &Result<Arc<List>, _>| {
            known.iter().all(|list| list.changes >= changes && list.age() < age_max(list.ttl))
        };
        let make = async || match self.fetch(server, link, listing).await {
            Ok(list) => {
                let bytes = list.entries.iter().map(|entry| entry.item.bytes() + 512).sum::<usize>()
                    + list.unknown_members.len();
                let life = list.ttl.max(RECENT);
                Made(Ok(Arc::new(List { changes, ..list })), life, bytes)
            }
            Err(failure) => Made(Err(failure.clone()), life_of(&failure), 0),
        };
        self.proxy.mcp.lists.get_or_make(key, self.asker(), is_good, make).await
    }

    /// The tools that a server has lately listed for this caller, in a session or not.
    pub(super) fn kept_tools(&self, server: &Server) -> Option<Arc<List>> {
        let topic = Topic::List(Listing::Tools, share::key(self.introduction()[0].raw()));
        let kept = |holder| self.proxy.mcp.lists.get(Key { server: server.id, holder, topic })?.ok();
        kept(self.identity() ^ self.session_id()).or_else(|| kept(self.holder(server)))
    }

    /// Reads the pages of a list until a limit is reached. It fails only if that leaves nothing.
    async fn fetch(self: &Rc<Self>, server: &Arc<Server>, link: Link, listing: Listing) -> Result<List, Rejection> {
        let mut list = List { ttl: TTL_MAX, ..List::default() };
        let paging = self.over(server, link, async |link| {
            let (mut cursor, mut bytes_left) = (None, OWN_BYTES_MAX);
            for _ in 0..PAGES_MAX {
                let params = cursor.map_or_else(|| "{}".to_owned(), |cursor| format!(r#"{{"cursor":{cursor}}}"#));
                let mut turn = self.ask(server, link.clone(), listing.method(), &params).await?;
                turn.reply.bytes_left = bytes_left;
                let response = turn.response().await?;
                match response.error_code() {
                    None => {}
                    Some(METHOD_NOT_FOUND) => {
                        (list.is_missing, list.ttl, list.fetched) = (true, TTL_DEFAULT, Some(Instant::now()));
                        return Ok(());
                    }
                    Some(code) => {
                        return Err(Rejection::new(
                            Code::UpstreamFailed,
                            format!("the server responded with error {code}"),
                        ));
                    }
                }
                (cursor, bytes_left) =
                    (list.add(listing, server, self.servers.is_federated, response.result())?, turn.reply.bytes_left);
                if cursor.is_none() {
                    return Ok(());
                }
            }
            Err(malformed(format!("it has more than {PAGES_MAX} pages")))
        });
        match within(Duration::from_secs(if self.servers.is_federated { 3 } else { 10 }), Box::pin(paging)).await {
            Ok(()) => {}
            Err(failure) if list.entries.is_empty() => return Err(failure),
            Err(failure) => {
                list.cut = Some(format!("its list is cut after {} items: {}", list.entries.len(), failure.cause))
            }
        }
        if self.servers.is_federated {
            list.sort();
        }
        Ok(list)
    }
}

/// The lists of the servers that a caller may use, in the order of the servers.
pub(super) struct Lists<'a>(Vec<(&'a Arc<Server>, Arc<List>)>);

impl<'a> Lists<'a> {
    /// A server that fails is left out.
    ///
    /// # Errors
    /// If all do.
    pub async fn of(
        client: &'a Rc<Client>,
        listing: Listing,
        age_max: fn(Duration) -> Duration,
    ) -> Result<Self, Rejection> {
        let servers = client.usable();
        let fetched = join_all(servers.iter().map(|server| client.list(server, listing, age_max))).await;
        let (mut lists, mut first_failure) = (Vec::new(), None);
        for (server, fetched) in servers.into_iter().zip(fetched) {
            match fetched {
                Ok(list) => {
                    list.cut.iter().for_each(|cause| client.call.warn(&server.name, cause));
                    lists.push((server, list));
                }
                Err(missing) if missing.code == Code::ConnectionRequired => {
                    client.call.warn_of(&server.name, &missing);
                    lists.push((
                        server,
                        Arc::new(List::unconnected(listing, server, client.servers.is_federated, &missing)),
                    ));
                }
                Err(failure) => {
                    client.call.warn_of(&server.name, &failure);
                    first_failure.get_or_insert(failure);
                }
            }
        }
        first_failure.filter(|_| lists.is_empty()).map_or(Ok(Self(lists)), Err)
    }

    /// The first server with an entry that `finds` finds.
    pub fn owner(&self, finds: impl Fn(&List) -> bool) -> Option<&'a Arc<Server>> {
        self.0.iter().find(|(_, list)| finds(list)).map(|(server, _)| *server)
    }

    /// What the caller sees, by server and name. Of two equal names it is the earlier server's.
    pub fn visible(&self, client: &Client, listing: Listing) -> Vec<(&Arc<Server>, &Entry)> {
        let (method, none) = (Value::string(listing.used_by().name()), Value::string(""));
        let has_prefix = matches!(listing, Listing::Tools | Listing::Prompts);
        let mut order: Vec<_> = self.0.iter().enumerate().collect();
        order.sort_by_key(|(_, (server, _))| &server.name);
        let mut visible = Vec::new();
        client.with_context(|context| {
            for (place, (server, list)) in order {
                let may_collide = |other: &Server| {
                    !has_prefix
                        || other.prefix.starts_with(&*server.prefix)
                        || server.prefix.starts_with(&*other.prefix)
                };
                let rivals: Vec<_> = self.0[..place].iter().filter(|(other, _)| may_collide(other)).collect();
                let of_server = Value::String(server.name.clone());
                for entry in &list.entries {
                    let Item { name, own_name, .. } = &entry.item;
                    if let Some((rival, _)) = rivals.iter().find(|(_, list)| list.find(name).is_some()) {
                        client.call.warn(
                            &server.name,
                            &format!("`{name}` is left out, because `{}` has that name too", rival.name),
                        );
                        continue;
                    }
                    let (name, tool) = (Value::String(name.clone()), Value::String(own_name.clone()));
                    let prospect = Prospect {
                        method: Some(&method),
                        name: (listing != Listing::Templates).then_some(&name),
                        server: Some(&of_server),
                        tool: Some(if listing == Listing::Tools { &tool } else { &none }),
                        arguments: (!has_prefix).then(view::no_arguments),
                        annotations: Some(&entry.annotations),
                    };
                    if client.could_send(context, &prospect) {
                        visible.push((*server, &**entry));
                    }
                }
            }
        });
        visible
    }
}

/// Answers a request for a list.
pub(super) async fn respond(client: &Rc<Client>, listing: Listing, request: &Message) -> Result<Done, Rejection> {
    let (cursor, purpose) = (request.params().get("cursor"), listing.member());
    let opened = || Some(u32::from_be_bytes(*client.seal().open(purpose, cursor.escaped()?)?.first_chunk()?) as usize);
    let start = if cursor.is_set() { opened() } else { Some(0) };
    let start = start
        .ok_or_else(|| client.call.invalid(Fault::new(INVALID_PARAMS, "the cursor is none of this list and caller")))?;

    let lists = Lists::of(client, listing, |ttl| ttl).await?;
    let only = lists.0.first().filter(|_| !client.servers.is_federated).map(|(_, list)| list);
    if only.is_some_and(|list| list.is_missing) {
        return Err(unknown_method(request));
    }
    let visible = lists.visible(client, listing);
    let page = &visible[start.min(visible.len())..visible.len().min(start + PAGE_ITEMS)];
    let mut body = String::with_capacity(page.iter().map(|(_, entry)| entry.item.json.len() + 1).sum::<usize>() + 512);
    body.extend([r#"{"jsonrpc":"2.0","id":"#, client.call.id(), r#","result":{""#, purpose, r#"":["#]);
    for (index, (_, entry)) in page.iter().enumerate() {
        body.extend([if index == 0 { "" } else { "," }, &entry.item.json]);
    }
    body.extend(["]", only.map_or("", |list| &list.unknown_members)]);
    if visible.len() > start + PAGE_ITEMS {
        body.extend([
            r#","nextCursor":""#,
            &client.seal().seal(purpose, &((start + PAGE_ITEMS) as u32).to_be_bytes()),
            "\"",
        ]);
    }
    if client.call.is_modern() {
        let is_whole = client.call.report.borrow().warnings.is_empty();
        let ttl = lists.0.iter().map(|(_, list)| list.ttl).min().filter(|_| is_whole).unwrap_or_default();
        write!(body, r#","resultType":"complete","ttlMs":{},"cacheScope":"private""#, ttl.as_millis()).ok();
    }
    body.push_str("}}");
    Ok(Done { status: http::StatusCode::OK, body: body.into() })
}
