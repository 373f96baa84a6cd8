//! Joins the servers' streams of notifications into one: a modern client's `subscriptions/listen`, or a legacy client's GET.
//!
//! A server's stream that ends is opened again, for as long as the caller's lasts.

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    future::{pending, poll_fn},
    pin::pin,
    rc::Rc,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{Either, join_all, maybe_done, select},
};
use http::StatusCode;
use octelium_actors::router::mcp::Server;
use octelium_mcp::{
    Change, Fault, Json, Kind, Link, Message, Method, alias, edited,
    fault::{INVALID_PARAMS, METHOD_NOT_FOUND},
    fields::unpack,
    meta, raw,
    sse::COMMENT,
    string,
};
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Client, Done,
    changes::{self, Watch},
    letters::{Letter, Mailbox, SUBSCRIPTIONS_MAX},
    relay::{Origin, pass},
    reply::{Incoming, Reply},
    resources::{self, Resources},
    standalone,
};
use crate::respond::{Code, Rejection};

/// The first and the longest pause before a server's stream is opened again.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// How long `resources/subscribe` waits until the stream has the subscription.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// What the caller wants of one server.
struct Feed {
    client: Rc<Client>,
    server: Arc<Server>,
    /// Whether it has no stream, because the caller has no session at the server yet.
    is_waiting: Cell<bool>,
    /// A modern caller's filter, with only its resources and tasks that are this server's.
    filter: String,
    /// Where a legacy server's stream is resumed.
    last_event: Option<Bytes>,
    /// Tells of a legacy caller's new subscriptions.
    mailbox: Option<Mailbox>,
}

/// A server's open stream.
struct Open {
    link: Link,
    reply: Reply,
    /// The filter that it honors.
    honored: Map<String, Value>,
    _session: Option<OwnSession>,
}

/// A legacy server's session that exists for one stream alone, as it has only one. It ends when this is dropped.
struct OwnSession(Rc<Client>, Arc<Server>, Link);

impl Drop for OwnSession {
    fn drop(&mut self) {
        let (server, link) = (self.1.clone(), self.2.clone());
        self.0.clone().detach(async move |client| client.hang_up(&server, &link).await);
    }
}

/// Serves `subscriptions/listen`.
pub(super) async fn modern(client: Rc<Client>, request: Message) -> Result<Done, Rejection> {
    let [uris, tasks] = request.filter().pick(["resourceSubscriptions", "taskIds"]);
    if uris.items().count() + tasks.items().count() > SUBSCRIPTIONS_MAX {
        return Err(client
            .call
            .invalid(Fault::new(INVALID_PARAMS, format!("a stream has at most {SUBSCRIPTIONS_MAX} subscriptions"))));
    }
    let tasks: Vec<_> = tasks.items().map(|sealed| client.open_state("taskId", sealed)).collect::<Result<_, _>>()?;
    let resources = if uris.items().next().is_some() { Resources::of(&client).await } else { Resources::default() };
    let owned = uris.items().filter_map(Json::text).map(|uri| match resources.resolve(&client, &uri) {
        Some((server, own)) => (Some(server), own.into()),
        None => (resources.owner(&uri), uri),
    });
    let uris: Vec<_> = owned.collect();
    drop(resources);
    let feed = |client: &Rc<Client>, server: &Arc<Server>| {
        let is_its = |owner: &Arc<Server>| owner.name == server.name;
        let uris = uris
            .iter()
            .filter(|(owner, uri)| owner.is_none_or(is_its) && client.may_ask_for(server, Method::Subscribe, uri));
        let tasks = tasks.iter().filter(|(owner, _)| is_its(owner)).map(|(_, id)| String::from_utf8_lossy(id));
        let changes = vec![
            ("resourceSubscriptions", Change::Replace(uris.map(|(_, uri)| &**uri).collect::<Value>().to_string())),
            ("taskIds", Change::Replace(tasks.collect::<Value>().to_string())),
        ];
        Feed { filter: edited(request.filter(), &changes), ..Feed::new(client, server) }
    };
    join(&client, feed).await
}

/// Serves GET: the session's own stream, or the rest of one that has broken off.
pub(super) async fn legacy(client: Rc<Client>) -> Result<Done, Rejection> {
    let mut resumed = None;
    if let Some(text) = client.request.headers.get("last-event-id") {
        let state = client.seal().open_in_session("event", client.session_id(), text);
        let opened = state.and_then(|mut state| unpack(&mut state));
        let opened = opened.and_then(|[server, origin, link, id]| {
            Some((client.servers.named(&server)?, origin, Link::decode(&link)?, id))
        });
        let unknown = || client.call.invalid(Fault::new(INVALID_PARAMS, "`Last-Event-ID` is none of this session"));
        let (server, origin, link, id) = opened.filter(|(server, ..)| client.may_use(server)).ok_or_else(unknown)?;
        if origin == [Origin::Call as u8][..] {
            return resume_call(&client, server, &link, &id).await;
        }
        resumed = (client.known_link(server) == Some(link)).then_some((&server.name, id));
    }
    let resumed = RefCell::new(resumed);
    let feed = |client: &Rc<Client>, server: &Arc<Server>| Feed {
        last_event: resumed.borrow_mut().take_if(|(name, _)| **name == server.name).map(|(_, id)| id),
        mailbox: Some(client.mailbox(client.address("subscriptions", server.name.as_bytes()))),
        ..Feed::new(client, server)
    };
    join(&client, feed).await
}

async fn resume_call(client: &Client, server: &Server, link: &Link, last_event: &[u8]) -> Result<Done, Rejection> {
    let gone = || Rejection::new(Code::UpstreamClosed, "the server can't resume the stream");
    let reply = client
        .open_stream(server, link, Some(last_event))
        .await
        .inspect_err(|failure| client.call.warn_of(&server.name, failure));
    let mut reply = reply.ok().filter(Reply::is_stream).ok_or_else(gone)?;
    client.emit_bytes(COMMENT).await;
    while let Some(incoming) = reply.next(client).await? {
        let is_last = incoming.message.as_ref().is_some_and(|message| message.kind == Kind::Response);
        pass(client, server, link, incoming, Origin::Call).await?;
        if is_last {
            break;
        }
    }
    Ok(Done::empty(StatusCode::OK))
}

/// Serves a legacy client's `resources/subscribe` or `resources/unsubscribe` for a modern server.
pub(super) async fn subscribe(
    client: &Client,
    server: &Server,
    request: &Message,
    uri: &str,
) -> Result<Done, Rejection> {
    let address = client.address("subscriptions", server.name.as_bytes());
    if request.method == Method::Subscribe && client.proxy.mcp.post.wishes(address).len() >= SUBSCRIPTIONS_MAX {
        let message = format!("a session has at most {SUBSCRIPTIONS_MAX} subscriptions at one server");
        return Err(client.call.invalid(Fault::new(INVALID_PARAMS, message)));
    }
    let mut confirmation = client.mailbox(client.address("subscribed", uri.as_bytes()));
    let letter = if request.method == Method::Subscribe { Letter::Add } else { Letter::Remove };
    if client.tell_nodes(letter, address, uri.as_bytes()).await {
        timeout(SUBSCRIBE_TIMEOUT, confirmation.next()).await.ok();
    }
    Ok(client.call.result("{}"))
}

/// Opens all streams, tells the caller so, and then passes their messages on.
async fn join(client: &Rc<Client>, feed_of: impl Fn(&Rc<Client>, &Arc<Server>) -> Feed) -> Result<Done, Rejection> {
    let (servers, has_api) = client.usable_upstreams();
    let feeds = servers.iter().map(|server| feed_of(client, server));
    let mut openings: Vec<_> = feeds.map(|feed| Box::pin(maybe_done(async { (feed.open().await, feed) }))).collect();
    timeout(Duration::from_secs(3), join_all(openings.iter_mut().map(|opening| opening.as_mut()))).await.ok();
    let (mut honored, mut failure, mut is_any_open) = (list_filter(client), None, has_api);
    for opening in &mut openings {
        match opening.as_mut().output_mut() {
            Some((Ok(Some(open)), feed)) => {
                is_any_open = true;
                feed.acknowledge(std::mem::take(&mut open.honored), &mut honored);
            }
            Some((Err(error), feed)) => {
                client.call.warn_of(&feed.server.name, error);
                failure = Some(error.clone());
            }
            // A stream may still come, and the gateway has changes of its own to announce.
            Some((Ok(None), _)) | None => is_any_open = true,
        }
    }
    match failure {
        Some(failure) if !is_any_open && (client.call.is_modern() || !client.servers.is_federated) => {
            return Err(failure);
        }
        _ if client.call.is_modern() => {
            let params = format!(
                r#"{{"_meta":{{"{}":{}}},"notifications":{}}}"#,
                meta::SUBSCRIPTION,
                client.call.id(),
                Value::from(honored)
            );
            client.emit(Bytes::from(Message::request("", Method::Acknowledged.name(), &params)).into()).await;
        }
        _ => client.emit_bytes(COMMENT).await,
    }
    let watch = &Watch { client: RefCell::new(client.clone()), due: Default::default() };
    let feeding = openings.into_iter().map(async |mut opening| {
        opening.as_mut().await;
        match opening.as_mut().take_output() {
            Some((first, feed)) => Box::pin(feed.run(first, watch)).await,
            None => pending().await,
        }
    });
    let running: Vec<_> = servers.iter().map(|server| server.id).zip(feeding.map(FutureExt::boxed_local)).collect();
    let running = RefCell::new(running);
    let watching = watch.run(|client| {
        let (mut running, servers) = (running.borrow_mut(), client.usable_upstreams().0);
        running.retain(|(id, _)| servers.iter().any(|server| server.id == *id));
        for server in servers {
            if running.iter().all(|(id, _)| *id != server.id) {
                let feed = feed_of(client, server);
                let feeding = async move {
                    let first = feed.open().await;
                    Box::pin(feed.run(first, watch)).await
                };
                running.push((server.id, feeding.boxed_local()));
            }
        }
    });
    let feeding = poll_fn(|cx| {
        running
            .borrow_mut()
            .iter_mut()
            .map(|(_, feed)| feed.poll_unpin(cx))
            .find(Poll::is_ready)
            .unwrap_or(Poll::Pending)
    });
    // In this order, so that a feed is polled as soon as it is added.
    let Either::Right((Err(done), _)) = select(Box::pin(watching), feeding).await;
    Ok(done)
}

/// The members of a filter for the changes of lists that the caller wants.
fn list_filter(client: &Client) -> Map<String, Value> {
    changes::wanted(client).filter_map(|(method, _)| Some((method.subscribed_by()?.to_owned(), true.into()))).collect()
}

impl Feed {
    fn new(client: &Rc<Client>, server: &Arc<Server>) -> Self {
        let (is_waiting, filter, last_event, mailbox) = Default::default();
        Self { client: client.clone(), server: server.clone(), is_waiting, filter, last_event, mailbox }
    }

    /// The catalog with its link, if the caller needs no session of its own yet.
    async fn shared_session(&self) -> Result<Option<(Rc<Client>, Link)>, Rejection> {
        let lister = self.client.lister(&self.server).await;
        if !lister.is_catalog || Json::new(self.filter.as_bytes()).get("resourceSubscriptions").items().next().is_some()
        {
            return Ok(None);
        }
        let link = lister.link(&self.server).await?;
        Ok((!link.session.is_empty()).then_some((lister, link)))
    }

    /// Waits until the caller has a session. Meanwhile, the node hears of changes in the catalog's. Returns what to confirm.
    async fn until_connected(&self) -> Option<Bytes> {
        let Self { client, server, .. } = self;
        let mut connected = client.mailbox(client.address("connected", server.name.as_bytes()));
        while let Some((catalog, link)) = self.shared_session().await.ok()? {
            standalone::keep_open(&catalog, server, &link).await;
            timeout(standalone::IDLE_TIMEOUT / 2, connected.next()).await.ok();
        }
        Some(Bytes::copy_from_slice(server.name.as_bytes()))
    }

    /// `None` if there is no stream.
    async fn open(&self) -> Result<Option<Open>, Rejection> {
        let Self { client, server, .. } = self;
        self.is_waiting.set(self.shared_session().await?.is_some());
        if self.is_waiting.get() {
            return Ok(None);
        }
        let open = async |link: Link| match (link.version.is_modern(), client.call.is_modern()) {
            (true, _) => self.listen(link).await,
            (false, false) => self.get(link, None).await,
            (false, true) => self.in_own_session().await,
        };
        Box::pin(client.over(server, client.link(server).await?, open)).await
    }

    async fn listen(&self, link: Link) -> Result<Option<Open>, Rejection> {
        let Self { client, server, .. } = self;
        let mut filter = self.filter.clone();
        if !client.call.is_modern() {
            let mut all = Value::from(list_filter(client));
            let uris = client.proxy.mcp.post.wishes(client.address("subscriptions", server.name.as_bytes()));
            let uris = uris.iter().map(|uri| String::from_utf8_lossy(uri));
            all["resourceSubscriptions"] =
                uris.filter(|uri| client.may_ask_for(server, Method::Subscribe, uri)).collect();
            filter = all.to_string();
        }
        let mut turn = client.ask(server, link, Method::Listen, &format!(r#"{{"notifications":{filter}}}"#)).await?;
        loop {
            let Some(message) = turn.next().await?.and_then(|incoming| incoming.message) else { continue };
            match message.error_code() {
                Some(METHOD_NOT_FOUND) => return Ok(None),
                _ if message.method == Method::Acknowledged => {
                    let honored = serde_json::from_slice(message.filter().raw()).unwrap_or_default();
                    turn.reply.bytes_left = usize::MAX;
                    return Ok(Some(Open { link: turn.link, reply: turn.reply, honored, _session: None }));
                }
                _ if message.kind == Kind::Response => {
                    return Err(Rejection::new(Code::UpstreamFailed, "the server refused the subscription"));
                }
                _ => {}
            }
        }
    }

    async fn get(&self, link: Link, session: Option<OwnSession>) -> Result<Option<Open>, Rejection> {
        let last_event = self.last_event.as_deref().filter(|_| session.is_none());
        match self.client.open_stream(&self.server, &link, last_event).await? {
            reply if reply.is_stream() => Ok(Some(Open { link, reply, honored: Map::new(), _session: session })),
            reply if matches!(reply.status, StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_FOUND) => Ok(None),
            reply => Err(reply.unexpected()),
        }
    }

    /// Subscribes at a legacy server for a modern caller.
    async fn in_own_session(&self) -> Result<Option<Open>, Rejection> {
        let Self { client, server, .. } = self;
        let greeting = client.begin_own_session(server, "{}").await?;
        let session = OwnSession(client.clone(), server.clone(), greeting.link.clone());
        let Some(mut open) = self.get(greeting.link.clone(), Some(session)).await? else { return Ok(None) };
        let filter = Json::new(self.filter.as_bytes());
        let mut uris = Vec::new();
        for uri in filter.get("resourceSubscriptions").items() {
            let mut turn = client
                .ask(server, greeting.link.clone(), Method::Subscribe, &format!(r#"{{"uri":{}}}"#, raw(uri)))
                .await?;
            if turn.response().await?.result().is_set() {
                uris.extend(uri.text().map(Value::from));
            }
        }
        open.honored.extend((!uris.is_empty()).then(|| ("resourceSubscriptions".to_owned(), uris.into())));
        Ok(Some(open))
    }

    /// Adds what this server honors to what `all` do.
    fn acknowledge(&self, honored: Map<String, Value>, all: &mut Map<String, Value>) {
        for (member, mut value) in honored {
            if let ("taskIds", Value::Array(ids)) = (member.as_str(), &mut value) {
                ids.iter_mut().for_each(|id| {
                    *id = self.client.seal_state("taskId", &self.server, id.as_str().unwrap_or_default()).into()
                });
            }
            if let ("resourceSubscriptions", Value::Array(uris), Some(request)) =
                (member.as_str(), &mut value, self.client.call.message.get())
            {
                let asked: Vec<_> = request.filter().get(&member).items().filter_map(Json::text).collect();
                for uri in uris {
                    let alias = alias::of(&self.server.name, uri.as_str().unwrap_or_default());
                    if let Some(alias) = alias.filter(|alias| asked.iter().any(|one| one == alias)) {
                        *uri = alias.into();
                    }
                }
            }
            match (all.entry(member).or_insert(Value::Null), value) {
                (Value::Array(known), Value::Array(more)) => {
                    let new: Vec<_> =
                        more.into_iter().take(SUBSCRIPTIONS_MAX).filter(|one| !known.contains(one)).collect();
                    known.extend(new);
                }
                (known @ (Value::Null | Value::Bool(false)), value) => *known = value,
                _ => {}
            }
        }
    }

    /// Passes the server's messages on. It ends only if the one server ends a subscription, with its response.
    async fn run(mut self, mut opened: Result<Option<Open>, Rejection>, watch: &Watch) -> Result<Infallible, Done> {
        let link_of = |opened: &Result<Option<Open>, _>| opened.iter().flatten().next().map(|open| open.link.clone());
        let mut pause = PAUSES.0;
        loop {
            let (began, client) = (Instant::now(), self.client.clone());
            let before = link_of(&opened);
            let wish = match opened {
                Ok(Some(open)) => self.pump(open).await?,
                Ok(None) if self.is_waiting.get() => self.until_connected().await,
                Ok(None) => pending().await,
                Err(failure) => {
                    client.call.warn_of(&self.server.name, &failure);
                    self.last_event = None;
                    None
                }
            };
            if wish.is_none() {
                pause = if began.elapsed() > PAUSES.1 { PAUSES.0 } else { pause };
                sleep(pause).await;
                pause = (2 * pause).min(PAUSES.1);
            }
            self.client = watch.client.borrow().clone();
            opened = self.open().await;
            if wish.is_none() && opened.is_ok() && link_of(&opened) != before {
                // The server may have restarted with other lists.
                client.proxy.mcp.note_change(self.server.id);
                watch.due.notify_one();
            }
            if let Some(uri) = wish {
                client.mail(client.address("subscribed", &uri), &Bytes::new()).await.ok();
            }
        }
    }

    /// Passes one stream on until it ends, or until the caller's subscriptions change, by the resource that is returned.
    async fn pump(&mut self, mut open: Open) -> Result<Option<Bytes>, Done> {
        let (client, server) = (&self.client, &self.server);
        loop {
            let next = match self.mailbox.as_mut().filter(|_| open.link.version.is_modern()) {
                Some(mailbox) => match select(pin!(open.reply.next(client)), pin!(mailbox.next())).await {
                    Either::Left((next, _)) => next,
                    Either::Right((uri, _)) => return Ok(Some(uri)),
                },
                None => open.reply.next(client).await,
            };
            let Ok(Some(mut incoming)) = next.inspect_err(|failure| client.call.warn_of(&server.name, failure)) else {
                return Ok(None);
            };
            self.last_event = incoming.event.id.clone().or(self.last_event.take());
            if let Incoming { message: Some(response), .. } = &incoming
                && response.kind == Kind::Response
            {
                if client.servers.is_federated || !client.call.is_modern() {
                    return Ok(None);
                }
                let result = format!(
                    r#"{{"resultType":"complete","_meta":{{{}:{}}}}}"#,
                    string(meta::SUBSCRIPTION),
                    client.call.id()
                );
                return Err(client.call.result(&result));
            }
            if let Some(update) = incoming.message.take_if(|message| message.method == Method::ResourceUpdated) {
                incoming.message = Some(Box::pin(resources::with_aliases(client, server, update)).await);
            }
            pass(client, server, &open.link, incoming, Origin::Subscription).await.ok();
        }
    }
}
