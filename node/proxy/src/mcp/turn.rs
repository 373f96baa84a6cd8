//! One request to a server, from its sending to its response.

use std::{rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderName, StatusCode};
use octelium_actors::router::mcp::Server;
use octelium_consensus::spawn::spawn_local;
use octelium_http::Headers;
use octelium_mcp::{
    Change, Changes, Fault, Json, Kind, Link, Message, Method, edited, fault::METHOD_NOT_FOUND, headers, raw, translate,
};
use tokio::time::{sleep, timeout};

use super::{
    Client,
    client::Outgoing,
    reply::{Incoming, Reply, malformed},
};
use crate::respond::{Code, Rejection};

/// The time limit for a message that needs no response.
const TELL_TIMEOUT: Duration = Duration::from_secs(3);
/// The shortest and the longest pause before a stream is resumed.
const RESUME_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// The most that is read for a request of the gateway's own.
const OWN_BYTES_MAX: usize = 4 << 20;

pub(super) struct Turn {
    client: Rc<Client>,
    server: Arc<Server>,
    pub link: Link,
    /// The request's ID at the server, as JSON.
    id: String,
    pub reply: Reply,
    /// Where the server has offered to resume its stream.
    last_event: Option<Bytes>,
    pause: Duration,
    /// Whether the caller has got that offer too, and resumes the stream itself.
    pub is_resumed_by_caller: bool,
}

/// Tells a legacy server that nobody waits for a request any more, unless it is disarmed before it is dropped.
pub(super) struct Cancellation(pub Option<(Rc<Client>, Arc<Server>, Link, String)>);

impl Drop for Cancellation {
    fn drop(&mut self) {
        let Some((client, server, link, id)) = self.0.take() else { return };
        client.detach(async move |client| {
            let body = Message::request("", Method::Cancelled.name(), &format!(r#"{{"requestId":{id}}}"#));
            client.tell(&server, &link, Method::Cancelled.name(), body.into()).await.ok();
        });
    }
}

/// The headers that a modern server needs with a message of this method and subject.
pub(super) fn mirrored(link: &Link, method: &str, name: &str) -> Headers {
    let mut all = Headers::new();
    if link.version.is_modern() {
        all.try_append(&const { HeaderName::from_static(headers::METHOD) }, method.as_bytes());
        if !name.is_empty() {
            all.append_valid(headers::NAME.as_bytes(), headers::encode(name).as_bytes());
        }
    }
    all
}

impl Turn {
    /// Sends a request whose ID is `id`.
    pub async fn begin(
        client: &Rc<Client>,
        server: &Arc<Server>,
        link: Link,
        id: String,
        outgoing: Outgoing<'_>,
    ) -> Result<Self, Rejection> {
        let reply = client.send(server, &link, outgoing).await?;
        let (client, server) = (client.clone(), server.clone());
        Ok(Self {
            client,
            server,
            link,
            id,
            reply,
            last_event: None,
            pause: RESUME_PAUSES.0,
            is_resumed_by_caller: false,
        })
    }

    /// What the server sends next, up to the response. `None` if the caller is to resume the stream.
    ///
    /// # Errors
    /// If the response doesn't come, or is that of another request.
    pub async fn next(&mut self) -> Result<Option<Incoming>, Rejection> {
        loop {
            let incoming = match (self.reply.next(&self.client).await, self.last_event.take()) {
                (Ok(Some(incoming)), last_event) => {
                    self.last_event = incoming
                        .event
                        .id
                        .clone()
                        .or(last_event)
                        .filter(|id| !id.is_empty() && !self.link.version.is_modern());
                    incoming
                }
                (Ok(None) | Err(Rejection { code: Code::UpstreamClosed, .. }), Some(_))
                    if self.is_resumed_by_caller =>
                {
                    return Ok(None);
                }
                (Ok(None) | Err(Rejection { code: Code::UpstreamClosed, .. }), Some(last_event)) => {
                    Box::pin(self.resume(last_event)).await?;
                    continue;
                }
                (Ok(None), None) => return Err(self.reply.unexpected()),
                (Err(error), _) => return Err(error),
            };
            if let Some(millis) = incoming.event.retry {
                self.pause = Duration::from_millis(millis.into()).clamp(RESUME_PAUSES.0, RESUME_PAUSES.1);
            }
            match &incoming.message {
                Some(response) if response.kind == Kind::Response => {
                    // A server that refuses a request unread doesn't know its ID.
                    if response.id().is_set() && !response.has_id(Json::new(self.id.as_bytes())) {
                        return Err(match self.reply.status.is_success() {
                            true => malformed("the server responded with the ID of another request"),
                            false => self.reply.unexpected(),
                        });
                    }
                    self.reply.drain();
                }
                _ if !self.reply.is_stream() => return Err(self.reply.unexpected()),
                _ => {}
            }
            return Ok(Some(incoming));
        }
    }

    async fn resume(&mut self, last_event: Bytes) -> Result<(), Rejection> {
        sleep(self.pause).await;
        let reply =
            self.client.open_stream(&self.server, &self.link, Some(&last_event)).await.ok().filter(Reply::is_stream);
        let mut reply = reply.ok_or_else(|| self.reply.unexpected())?;
        reply.bytes_left = self.reply.bytes_left;
        (self.reply, self.last_event) = (reply, Some(last_event));
        Ok(())
    }

    /// The response to a request of the gateway's own.
    pub async fn response(&mut self) -> Result<Message, Rejection> {
        loop {
            match self.next().await?.and_then(|incoming| incoming.message) {
                Some(message) if message.kind == Kind::Response => return Ok(message),
                Some(question) if question.kind == Kind::Request => {
                    self.client.decline(&self.server, &self.link, &question).await
                }
                _ => {}
            }
        }
    }
}

impl Client {
    /// Runs work that outlasts the request. That ends by its own time limits.
    pub(super) fn detach(self: Rc<Self>, work: impl AsyncFnOnce(&Rc<Self>) + 'static) {
        // When a worker stops, its requests are dropped outside of its runtime.
        if tokio::runtime::Handle::try_current().is_ok() {
            spawn_local(async move { work(&self).await });
        }
    }

    /// The changes of `_meta` that make a request of a legacy caller, or of the gateway, modern.
    pub(super) fn envelope(&self) -> Changes {
        let [capabilities, client] = self.introduction();
        let level =
            self.call.session.get().map(|_| self.proxy.mcp.post.wishes(self.address("level", b""))).unwrap_or_default();
        translate::envelope(capabilities, client, level.first().map(|level| Json::new(level)).unwrap_or_default())
    }

    /// Sends a request of the gateway's own. `params` is a JSON object.
    pub(super) async fn ask(
        self: &Rc<Self>,
        server: &Arc<Server>,
        link: Link,
        method: Method,
        params: &str,
    ) -> Result<Turn, Rejection> {
        let (id, headers) = (self.next_id(), mirrored(&link, method.name(), ""));
        // All callers share what discovery finds, so none may make it fail.
        let none = Json::default();
        let envelope =
            || if method == Method::Discover { translate::envelope(none, none, none) } else { self.envelope() };
        let changes = if link.version.is_modern() { vec![("_meta", Change::Within(envelope()))] } else { Vec::new() };
        let body = Bytes::from(Message::request(&id, method.name(), &edited(Json::new(params.as_bytes()), &changes)));
        let begin = || {
            let outgoing =
                Outgoing { method: http::Method::POST, headers: &headers, body: body.clone(), is_callers: false };
            Box::pin(Turn::begin(self, server, link.clone(), id.clone(), outgoing))
        };
        let mut turn = match begin().await {
            // The connection may have been an idle one that the server was closing.
            Err(error) if error.code == Code::UpstreamClosed => begin().await,
            turn => turn,
        }?;
        turn.reply.bytes_left = OWN_BYTES_MAX;
        Ok(turn)
    }

    /// Sends a notification or an answer.
    pub(super) async fn tell(
        &self,
        server: &Server,
        link: &Link,
        method: &str,
        body: Bytes,
    ) -> Result<StatusCode, Rejection> {
        let headers = mirrored(link, method, "");
        self.briefly(server, link, Outgoing { method: http::Method::POST, headers: &headers, body, is_callers: false })
            .await
    }

    /// Ends a server's session, if it has one.
    pub(super) async fn hang_up(&self, server: &Server, link: &Link) {
        if !link.session.is_empty() {
            let outgoing = Outgoing {
                method: http::Method::DELETE,
                headers: &Headers::new(),
                body: Bytes::new(),
                is_callers: false,
            };
            self.briefly(server, link, outgoing).await.ok();
        }
    }

    async fn briefly(&self, server: &Server, link: &Link, outgoing: Outgoing<'_>) -> Result<StatusCode, Rejection> {
        let mut reply = within(TELL_TIMEOUT, Box::pin(self.send(server, link, outgoing))).await?;
        reply.drain();
        Ok(reply.status)
    }

    /// Answers a server's question that no client will see.
    pub(super) async fn decline(&self, server: &Server, link: &Link, question: &Message) {
        let answer = match question.method {
            Method::Ping => Message::response(raw(question.id()), "{}"),
            _ => Fault::new(METHOD_NOT_FOUND, "the client can't be asked here").response(raw(question.id())),
        };
        self.tell(server, link, "", answer.into()).await.ok();
    }

    /// Asks a legacy server for its own stream, or for the rest of one.
    pub(super) async fn open_stream(
        &self,
        server: &Server,
        link: &Link,
        last_event: Option<&[u8]>,
    ) -> Result<Reply, Rejection> {
        let mut headers = Headers::new();
        last_event.map(|id| headers.try_append(&HeaderName::from_static("last-event-id"), id));
        let outgoing = Outgoing { method: http::Method::GET, headers: &headers, body: Bytes::new(), is_callers: false };
        Box::pin(self.send(server, link, outgoing)).await
    }
}

/// Limits the wait for a server.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Rejection>>,
) -> Result<T, Rejection> {
    let late = |_| {
        Rejection::new(Code::UpstreamTimeout, format!("the server didn't respond within {} s", limit.as_secs_f32()))
    };
    timeout(limit, work).await.map_err(late)?
}
