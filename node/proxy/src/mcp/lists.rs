//! Fetches and keeps the lists of servers, and shows a caller the items for which rules could allow some request.

use std::{
    borrow::Cow,
    fmt::Write,
    rc::Rc,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use hashbrown::HashMap;
use octelium_actors::router::{
    mcp::{Server, hash},
    pins::{self, Pins},
};
use octelium_mcp::{
    Change, Fault, Item, Json, Link, Listing, Message, alias, edited,
    fault::{INVALID_PARAMS, METHOD_NOT_FOUND},
    raw, repair, string,
};
use octelium_policy::{Prospect, Value};
use tokio::time::Instant;

use super::{
    Client, Done, Memory, api,
    link::life_of,
    memory::{Key, Made, Topic},
    reply::malformed,
    resources, search, unknown_method, view,
};
use crate::{
    respond::{Code, Rejection},
    share::{self, Owner},
};

/// The most that is taken of one server's list. A page for the caller holds as much, because many clients read only the first.
const ITEMS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
const PAGES_MAX: usize = 1000;
/// How long a list is kept if its server doesn't say, and at most.
const TTL_DEFAULT: Duration = Duration::from_secs(60);
const TTL_MAX: Duration = Duration::from_secs(300);
/// So old a list is good for any call, or every call of a server whose lists last no time would cost two requests.
pub(super) const RECENT: Duration = Duration::from_secs(1);

/// An item with what rules see of it.
pub(super) struct Entry {
    pub item: Item,
    pub annotations: Value,
    /// A hash of the item.
    pub digest: u128,
    /// Whether the gateway has written it in place of its server's tools.
    pub is_stand_in: bool,
    /// The pin that release 0.4.0 made for the same operation of an API, if that differs.
    former_pin: Option<u128>,
    /// These two are made only where a Service has pins, or a search.
    pin: OnceLock<Option<u128>>,
    pub words: OnceLock<search::Words>,
}

impl Entry {
    pub fn new(item: Item) -> Arc<Self> {
        Self::of(item, false, None)
    }

    /// A tool that a pin of its `former` definition accepts too.
    pub fn with_former(item: Item, former: Option<Item>) -> Arc<Self> {
        Self::of(item, false, former.and_then(|former| pins::digest(&former.json)))
    }

    fn of(item: Item, is_stand_in: bool, former_pin: Option<u128>) -> Arc<Self> {
        let digest = hash(&[item.own_name.as_bytes(), item.json.as_bytes()]);
        let (pin, words) = Default::default();
        Arc::new(Self {
            annotations: view::annotations(&item.hints),
            digest,
            is_stand_in,
            former_pin,
            pin,
            words,
            item,
        })
    }

    /// Whether somebody has accepted this definition of a tool.
    pub fn is_among(&self, pins: &Pins) -> bool {
        self.is_stand_in
            || self.pin.get_or_init(|| pins::digest(&self.item.json)).is_some_and(|pin| pins.has(pin))
            || self.former_pin.is_some_and(|pin| pins.has(pin))
    }
}

/// What equal lists share.
#[derive(Default, Clone)]
pub(super) struct Items {
    pub entries: Vec<Arc<Entry>>,
    places: HashMap<Arc<str>, usize>,
}

/// An item that a caller sees.
pub(super) struct Shown<'a> {
    pub server: &'a Arc<Server>,
    pub entry: &'a Entry,
    /// Whether an earlier server has the same URI.
    pub has_rival: bool,
}

/// One server's list, without the tools that aren't served.
#[derive(Default)]
pub(super) struct List {
    pub items: Arc<Items>,
    /// Whether the server was told who calls.
    is_named: bool,
    /// The members of its result that the gateway doesn't know, each after a comma.
    unknown_members: String,
    /// Why it isn't all that the server has.
    cut: Option<String>,
    /// Whether it was cut for time, so that more may come at the next attempt.
    pub is_late: bool,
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
        self.items.places.get(name).map(|place| &self.items.entries[*place])
    }

    /// That of a server at which the caller has yet to connect their account.
    fn unconnected(listing: Listing, server: &Server, is_federated: bool, missing: &Rejection) -> Self {
        let (tool, prefix) = (super::connect::tool(&server.name, missing), is_federated.then_some(&*server.prefix));
        let item = Item::read(Listing::Tools, Json::new(tool.as_bytes()), prefix).filter(|_| listing == Listing::Tools);
        let items =
            Items { entries: item.map(|item| Entry::of(item, true, None)).into_iter().collect(), ..Items::default() };
        Self { items: Arc::new(items), ..Self::default() }
    }

    /// One that no server has sent. Of items with one name, it has the first.
    pub fn of(entries: impl Iterator<Item = Arc<Entry>>) -> Made<Result<Arc<Self>, Rejection>> {
        let mut seen = hashbrown::HashSet::new();
        let entries: Vec<_> = entries.filter(|entry| seen.insert(entry.item.name.clone())).collect();
        let bytes = entries.iter().map(|entry| entry.item.bytes() + 512).sum();
        let mut list =
            Self { items: Arc::new(Items { entries, ..Items::default() }), ttl: TTL_DEFAULT, ..Self::default() };
        list.sort();
        Made(Ok(Arc::new(list)), TTL_MAX, bytes)
    }

    fn age(&self) -> Duration {
        self.fetched.map(|fetched| fetched.elapsed()).unwrap_or_default()
    }

    /// Adds a page. Returns the cursor of the next one, as JSON.
    fn add(
        &mut self,
        listing: Listing,
        server: &Server,
        client: &Client,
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
        let items = items.items().filter_map(|item| match client.servers.is_federated {
            true => {
                let repaired = repair::item(listing, item, client.version());
                Item::read(listing, Json::new(repaired.as_bytes()), Some(&server.prefix))
            }
            false => Item::read(listing, item, None),
        });
        let Items { entries, places } = Arc::make_mut(&mut self.items);
        for item in items.filter(|item| listing != Listing::Tools || server.serves(&item.own_name)) {
            if entries.len() == ITEMS_MAX {
                return Err(malformed(format!("it has more than {ITEMS_MAX} items")));
            }
            if places.try_insert(item.name.clone(), entries.len()).is_ok() {
                entries.push(Entry::new(item));
            }
        }
        Ok(cursor.is_set().then(|| raw(cursor).to_owned()))
    }

    fn sort(&mut self) {
        let Items { entries, places } = Arc::make_mut(&mut self.items);
        entries.sort_by(|one, other| one.item.name.cmp(&other.item.name));
        places.extend(entries.iter().enumerate().map(|(place, entry)| (entry.item.name.clone(), place)));
    }

    /// Whether it may be given to those who look it up under `key`. A server may have asked for the caller's name only just now.
    fn holds_for(&self, key: Key) -> bool {
        key.holder != 0 || !self.is_named
    }
}

impl Memory {
    /// Gives a new list the items of an equal one, so that they take their room once.
    fn share(
        &self,
        server: u128,
        listing: Listing,
        owner: Owner,
        mut list: List,
    ) -> Made<Result<Arc<List>, Rejection>> {
        let (shelf, life, entries) = (&self.items, list.ttl.max(RECENT), &list.items.entries);
        let bytes = entries.iter().map(|entry| entry.item.bytes() + 512).sum();
        let digests: Vec<_> = entries.iter().flat_map(|entry| entry.digest.to_be_bytes()).collect();
        // With their life, so that they are counted for as long as any list has them.
        let key =
            Key { server, holder: hash(&[&life.as_millis().to_be_bytes(), &digests]), topic: Topic::Items(listing) };
        list.items = shelf.get(key).unwrap_or(list.items);
        let is_counted = shelf.put(key, owner, Made(list.items.clone(), life, bytes));
        let bytes = list.unknown_members.len() + if is_counted { 0 } else { bytes };
        Made(Ok(Arc::new(list)), life, bytes)
    }
}

impl Client {
    fn list_key(&self, server: &Server, link: &Link, listing: Listing) -> Key {
        let holder = match link.session.is_empty() {
            true => self.holder(server),
            // A server may list other things in each session.
            false => {
                let of_request = if self.is_catalog || self.session_id() == 0 { 0 } else { self.holder(server) };
                self.session_key(server).holder ^ of_request ^ u128::from(share::key(&link.session[..]))
            }
        };
        let of_client = share::key(self.introduction()[0].raw()) ^ self.version() as u64;
        Key { server: server.id, holder, topic: Topic::List(listing, of_client) }
    }

    /// The list that a server has lately sent over the caller's link.
    pub(super) fn kept_list(&self, server: &Server, listing: Listing) -> Option<Arc<List>> {
        let key = self.list_key(server, &self.known_link(server)?, listing);
        self.proxy.mcp.lists.get(key)?.ok().filter(|list| list.holds_for(key))
    }

    /// A server's list for this caller. `age_max` says how old it may be, given how long its server lets it be kept.
    pub(super) async fn list(
        self: &Rc<Self>,
        server: &Arc<Server>,
        listing: Listing,
        age_max: fn(Duration) -> Duration,
    ) -> Result<Arc<List>, Rejection> {
        if server.service.is_some() {
            return Box::pin(api::list(self, server, listing)).await;
        }
        let changes = self.proxy.mcp.changes(server.id).load(Relaxed);
        let is_good = |list: &Arc<List>| list.changes >= changes && list.age() < age_max(list.ttl);
        if let Some(list) = self.kept_list(server, listing).filter(is_good) {
            return Ok(list);
        }
        // Boxed: a call that finds its list needs no room for this.
        Box::pin(async {
            let client = self.lister(server).await;
            loop {
                let link = client.link(server).await?;
                let key = client.list_key(server, &link, listing);
                let make = async || match client.fetch(server, link, listing).await {
                    Ok(list) => {
                        self.proxy.mcp.share(server.id, listing, self.request.owner(), List { changes, ..list })
                    }
                    Err(failure) => Made(Err(failure.clone()), life_of(&failure), 0),
                };
                let list = self
                    .proxy
                    .mcp
                    .lists
                    .get_or_make(key, self.asker(), |known| known.iter().all(is_good), make)
                    .await?;
                if list.holds_for(key) {
                    return Ok(list);
                }
                server.needs_caller.store(true, Relaxed);
            }
        })
        .await
    }

    /// Reads a list until a limit is reached. It fails only if that leaves nothing.
    async fn fetch(self: &Rc<Self>, server: &Arc<Server>, link: Link, listing: Listing) -> Result<List, Rejection> {
        let mut list = List { ttl: TTL_MAX, ..List::default() };
        let paging = self.over(server, link, async |link| self.read_pages(server, &link, listing, &mut list).await);
        match self.patiently(server, Some(listing), Box::pin(paging)).await {
            Ok(()) => {}
            Err(failure) if list.items.entries.is_empty() => return Err(failure),
            Err(failure) => {
                if failure.code == Code::UpstreamTimeout {
                    (list.is_late, list.ttl) = (true, list.ttl.min(super::patience::PAUSE));
                }
                list.cut = Some(format!("its list is cut after {} items: {}", list.items.entries.len(), failure.cause))
            }
        }
        if self.servers.is_federated {
            list.sort();
        }
        Ok(List { is_named: server.needs_caller.load(Relaxed), ..list })
    }

    pub(super) async fn read_pages(
        self: &Rc<Self>,
        server: &Arc<Server>,
        link: &Link,
        listing: Listing,
        list: &mut List,
    ) -> Result<(), Rejection> {
        let (mut cursor, mut bytes_left) = (None, BYTES_MAX);
        for _ in 0..PAGES_MAX {
            let params = cursor.as_ref().map_or_else(|| "{}".to_owned(), |cursor| format!(r#"{{"cursor":{cursor}}}"#));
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
            let next = list.add(listing, server, self, response.result())?;
            // Some servers end each list with an empty cursor.
            if next.is_none() || next == cursor && next.as_deref() == Some(r#""""#) {
                return Ok(());
            }
            (cursor, bytes_left) = (next, turn.reply.bytes_left);
        }
        Err(malformed(format!("it has more than {PAGES_MAX} pages")))
    }
}

/// The lists of the servers that a caller may use, in the order of the servers.
#[derive(Default)]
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

    /// That of one server, unless it has failed.
    pub fn at(&self, server: &Server) -> Option<&List> {
        self.0.iter().find(|(known, _)| known.id == server.id).map(|(_, list)| &**list)
    }

    /// All items, whatever rules and pins say of them.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.0.iter().flat_map(|(_, list)| &list.items.entries)
    }

    /// The first server with an entry that `finds` finds.
    pub fn owner(&self, finds: impl Fn(&List) -> bool) -> Option<&'a Arc<Server>> {
        self.0.iter().find(|(_, list)| finds(list)).map(|(server, _)| *server)
    }

    /// Notes which tools differ from their pins, so that people are told. Only a whole list shows that a tool is gone.
    pub fn compare_with_pins(&self, client: &Client) {
        let Some(pins) = client.pins() else { return };
        for (server, list) in &self.0 {
            let tools = list.items.entries.iter().map(|entry| (&*entry.item.name, entry.is_among(pins)));
            if list.cut.is_none() && !list.items.entries.iter().any(|entry| entry.is_stand_in) {
                pins.deviations.listed(server.id, client.viewer(), tools);
            } else if let Some((name, _)) = tools.clone().find(|(_, is_pinned)| !is_pinned) {
                pins.deviations.differs(server.id, client.viewer(), name);
            }
        }
    }

    /// Notes the tools of each whole list, so that people are told of a selector that names none of them.
    fn note_tools(&self, client: &Client) {
        for (server, list) in &self.0 {
            if list.cut.is_none() && !list.items.entries.iter().any(|entry| entry.is_stand_in) {
                let mut names = list.items.entries.iter().map(|entry| entry.item.name.clone());
                server.listed_tools.note(&mut names, client.holder(server) == 0, crate::Now::read().unix);
            }
        }
    }

    /// What the caller sees, by server and name. Of two equal names it is the earlier server's.
    pub fn visible(&self, client: &Client, listing: Listing) -> Vec<Shown<'_>> {
        if listing == Listing::Tools {
            self.compare_with_pins(client);
            if crate::decision::in_flight::reads(client.session(), &client.route).tools {
                self.note_tools(client);
            }
        }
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
                let (at_api, pins) =
                    (api::Callable::of(client, server), client.pins().filter(|_| listing == Listing::Tools));
                let of_server = Value::String(server.name.clone());
                for entry in &list.items.entries {
                    let Item { name, own_name, .. } = &entry.item;
                    let rival = rivals.iter().find(|(_, list)| list.find(name).is_some());
                    if let Some((rival, _)) = rival.filter(|_| has_prefix || alias::of(&server.name, name).is_none()) {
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
                        annotations: Some(if listing == Listing::Tools {
                            &entry.annotations
                        } else {
                            view::no_annotations()
                        }),
                    };
                    if !client.could_send(context, &prospect) || at_api.as_ref().is_some_and(|api| !api.has(own_name)) {
                        continue;
                    }
                    if pins.is_some_and(|pins| !entry.is_among(pins)) {
                        let name = &entry.item.name;
                        let message = format!(
                            "`{name}` is left out, because it is new or has changed; `octeliumctl mcp pin` shows how"
                        );
                        client.call.warn(&server.name, &message);
                        continue;
                    }
                    visible.push(Shown { server, entry, has_rival: rival.is_some() });
                }
            }
        });
        visible
    }
}

impl Shown<'_> {
    /// The item, with an alias for each URI that would lead to another server. `owners` are those of tools' pages.
    fn json(&self, listing: Listing, owners: &HashMap<&str, Option<u128>>) -> Cow<'_, str> {
        let (Item { name, json, pages, .. }, server) = (&self.entry.item, self.server);
        let is_foreign = |uri: &str| owners.get(uri).is_some_and(|owner| *owner != Some(server.id));
        if self.has_rival
            && let Some(alias) = alias::of(&server.name, name)
        {
            edited(Json::new(json.as_bytes()), &vec![(listing.key(), Change::Set(string(&alias)))]).into()
        } else if pages.iter().any(|uri| is_foreign(uri)) {
            alias::with_pages(Json::new(json.as_bytes()), |uri| {
                alias::of(&server.name, uri).filter(|_| is_foreign(uri))
            })
            .into()
        } else {
            json.into()
        }
    }
}

/// Answers a request for a list.
pub(super) async fn respond(client: &Rc<Client>, listing: Listing, request: &Message) -> Result<Done, Rejection> {
    let query = search::query(&client.call);
    if listing == Listing::Tools
        && query.is_none()
        && client.route.mcp.as_ref().is_some_and(|service| service.searches_tools)
    {
        return Ok(search::list(client));
    }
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
    let mut visible = lists.visible(client, listing);
    if let Some(query) = query {
        visible = query.best(visible);
    }
    let owners = resources::owners_of_pages(client, &visible).await;
    let mut bytes = 0;
    let page = visible.iter().skip(start).take(ITEMS_MAX).map(|shown| shown.json(listing, &owners));
    let page: Vec<_> = page
        .take_while(|json| {
            let has_room = bytes < BYTES_MAX;
            bytes += json.len() + 1;
            has_room
        })
        .collect();
    let mut body = String::with_capacity(bytes + 512);
    body.extend([r#"{"jsonrpc":"2.0","id":"#, client.call.id(), r#","result":{""#, purpose, r#"":["#]);
    for (index, json) in page.iter().enumerate() {
        body.extend([if index == 0 { "" } else { "," }, json]);
    }
    body.extend(["]", only.map_or("", |list| &list.unknown_members)]);
    if visible.len() > start + page.len() {
        body.extend([
            r#","nextCursor":""#,
            &client.seal().seal(purpose, &((start + page.len()) as u32).to_be_bytes()),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_lists_share_their_items() {
        let memory = Memory::default();
        let kept = |description: &str| {
            let tool = format!(r#"{{"name":"a","description":"{description}"}}"#);
            let entries = vec![Entry::new(Item::read(Listing::Tools, Json::new(tool.as_bytes()), None).unwrap())];
            let list = List { items: Arc::new(Items { entries, ..Items::default() }), ttl: TTL_MAX, ..List::default() };
            let Made(list, _, bytes) = memory.share(1, Listing::Tools, Owner::default(), list);
            assert_eq!(bytes, 0, "the items are counted elsewhere");
            list.unwrap().items.clone()
        };
        let first = kept("of Ann");
        assert!(Arc::ptr_eq(&first, &kept("of Ann")));
        assert!(kept("of Bob").entries[0].item.json.contains("of Bob"));
    }
}
