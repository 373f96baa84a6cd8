//! Brings a legacy server's questions to a modern client, which can't be asked within a call.
//!
//! The client gets `input_required`, while the call stays open in a task. The repeated request may reach any node. It sends the
//! answer to the server, and fetches what follows from that task, one letter at a time.

use std::{future::poll_fn, pin::pin, rc::Rc, sync::Arc, task::Poll, time::Duration};

use bytes::Bytes;
use futures_util::future::{Either, select};
use http::StatusCode;
use octelium_actors::router::mcp::{Server, hash};
use octelium_mcp::{
    Change, Fault, Json, Kind, Link, Message, Method, edited,
    fault::{INTERNAL_ERROR, INVALID_PARAMS},
    fields::{pack, unpack},
    raw,
    sse::Decoder,
};
use tokio::time::timeout;

use super::{
    CALL_TIMEOUT, Client, Done, admit,
    letters::{BODY_BYTES_MAX, Mailbox},
    stream::Job,
};
use crate::respond::{Code, Rejection};

/// Not that of a server's own state, with which an older node would call the tool a second time.
const PURPOSE: &str = "suspended";
const KEY: &str = "question";
/// Letters to the task. Any other is the address to which it sends its next piece.
const PING: Bytes = Bytes::new();
const CANCEL: Bytes = Bytes::from_static(b"cancel");
/// How often a request that waits makes sure that the task's node is still there.
const PING_EVERY: Duration = Duration::from_secs(5);

/// What a `requestState` holds.
pub(super) struct State<'a> {
    pub server: &'a Arc<Server>,
    task: u128,
    link: Link,
    /// The question's ID at the server, as JSON.
    id: Bytes,
}

/// A call at its server.
struct Running {
    job: Job,
    /// The questions on its own stream, and on that of its session.
    questions: [Mailbox; 2],
}

/// Whether a modern client's request can be answered with a question.
pub(super) fn can_ask(client: &Client, request: &Message) -> bool {
    matches!(request.method, Method::CallTool | Method::GetPrompt | Method::ReadResource)
        && client.introduction()[0].pick(["elicitation", "sampling"]).iter().any(|one| one.is_object())
}

/// The address for questions within this request.
pub(super) fn of_call(client: &Client) -> u128 {
    hash(&[b"call", client.request.id.to_string().as_bytes()])
}

/// The address for questions that name no call. The client's latest call takes them.
pub(super) fn of_session(client: &Client, server: &Server) -> u128 {
    hash(&[b"calls", &server.id.to_be_bytes(), &client.session_key(server).holder.to_be_bytes()])
}

/// Returns whether a call has taken the question.
pub(super) fn offer(client: &Client, address: u128, link: &Link, question: &Message) -> bool {
    matches!(&*question.method_name(), "elicitation/create" | "sampling/createMessage")
        && client.proxy.mcp.post.deliver(address, pack(&[&link.encode(), question.bytes()]).into())
}

/// Binds a state to its request, whose rules and guards apply to the result.
fn purpose(client: &Client) -> Option<String> {
    let request = client.call.message.get()?;
    let digest = hash(&[request.method.name().as_bytes(), request.name().as_bytes(), request.arguments().raw()]);
    Some(format!("{PURPOSE} {digest:x}"))
}

/// The state in a request that continues a suspended call.
pub(super) fn state_in<'a>(client: &'a Client, request: &Message) -> Option<State<'a>> {
    let text = request.request_state().escaped()?;
    let [server, task, link, id] = unpack(&mut client.seal().open(&purpose(client)?, text)?)?;
    let task = u128::from_be_bytes(*task.first_chunk()?);
    Some(State { server: client.servers.named(&server)?, task, link: Link::decode(&link)?, id })
}

fn input_required(client: &Client, server: &Server, task: u128, link: &[u8], question: Json<'_>) -> Done {
    let state = pack(&[server.name.as_bytes(), &task.to_be_bytes(), link, question.get("id").raw()]);
    let state = client.seal().seal(&purpose(client).unwrap_or_default(), &state);
    let question = edited(question, &vec![("jsonrpc", Change::Remove), ("id", Change::Remove)]);
    client.call.report.borrow_mut().result_type = "input_required".to_owned();
    client.call.result(&format!(
        r#"{{"resultType":"input_required","inputRequests":{{"{KEY}":{question}}},"requestState":"{state}"}}"#
    ))
}

/// Runs a call until its end or its first question.
pub(super) async fn run(client: &Rc<Client>, server: &Server, job: Job) -> Result<Done, Rejection> {
    let questions = [of_call(client), of_session(client, server)].map(|address| client.mailbox(address));
    let mut running = Running { job, questions };
    let [link, question] = match running.next().await {
        Either::Left(outcome) => return outcome,
        Either::Right(mut question) => unpack(&mut question).unwrap_or_default(),
    };
    let permit = client.proxy.mcp.task(client.request.owner());
    let permit = permit.ok_or_else(|| Rejection::new(Code::Overloaded, "too many MCP calls wait for answers"))?;
    let task = client.random_id();
    let letters = client.mailbox(task);
    let hold = client.proxy.in_flight.hold();
    client.clone().detach(async move |client| {
        let _held = (permit, hold);
        timeout(CALL_TIMEOUT, running.serve(client, letters)).await.ok();
    });
    Ok(input_required(client, server, task, &link, Json::new(&question)))
}

impl Running {
    /// Its outcome, or a question.
    async fn next(&mut self) -> Either<Result<Done, Rejection>, Bytes> {
        let [own, of_session] = &mut self.questions;
        match select(&mut self.job, select(pin!(own.next()), pin!(of_session.next()))).await {
            Either::Left((outcome, _)) => Either::Left(outcome),
            Either::Right((question, _)) => Either::Right(question.factor_first().0),
        }
    }

    /// The next message for the client, after a question's link; or the cause of a failure, without a message. `last` holds the
    /// final one while a notification goes first.
    async fn message(&mut self, client: &Client, last: &mut Option<(Bytes, bool)>) -> (Bytes, bool) {
        let mut next = pin!(self.next());
        poll_fn(|cx| {
            if last.is_none()
                && client.call.outbox.borrow().is_empty()
                && let Poll::Ready(next) = next.as_mut().poll(cx)
            {
                *last = Some(match next {
                    Either::Left(Ok(done)) => (pack(&[b"", &done.body]).into(), true),
                    Either::Left(Err(failure)) => (pack(&[failure.cause.as_bytes(), b""]).into(), true),
                    Either::Right(question) => (question, false),
                });
            }
            let mut events = Decoder::default();
            events.push(&client.call.outbox.take());
            let notification = events.event().map(|event| (pack(&[b"", &event.data]).into(), false));
            notification.or_else(|| last.take()).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Sends a piece for each letter that asks for one. Its first byte says whether it completes a message.
    async fn serve(mut self, client: &Client, mut letters: Mailbox) -> Option<()> {
        let (mut rest, mut is_final, mut last) = (Bytes::new(), false, None);
        while !is_final || !rest.is_empty() {
            let address = u128::from_be_bytes(*order(&mut letters).await.first_chunk()?);
            if rest.is_empty() {
                // A second request with the same state ends the call too.
                match select(pin!(self.message(client, &mut last)), pin!(order(&mut letters))).await {
                    Either::Left((message, _)) => (rest, is_final) = message,
                    Either::Right(_) => return None,
                }
            }
            let piece = rest.split_to(rest.len().min(BODY_BYTES_MAX - 1));
            client.reach(address, [&[u8::from(rest.is_empty())], &piece[..]].concat().into()).await.then_some(())?;
        }
        Some(())
    }
}

/// The next letter that is no ping.
async fn order(letters: &mut Mailbox) -> Bytes {
    loop {
        let letter = letters.next().await;
        if letter != PING {
            return letter;
        }
    }
}

/// Ends a task whose client has left, unless it is disarmed before it is dropped.
struct Abort(Option<(Rc<Client>, u128)>);

impl Drop for Abort {
    fn drop(&mut self) {
        if let Some((client, task)) = self.0.take() {
            client.detach(async move |client| _ = client.reach(task, CANCEL).await);
        }
    }
}

/// Continues a call with the client's answer, until its end or its next question.
pub(super) async fn resume(client: &Rc<Client>, request: &Message, state: State<'_>) -> Result<Done, Rejection> {
    let State { server, task, link, id } = state;
    if !client.reach(task, PING).await {
        let message = "the call of this `requestState` has ended; send the request again without it";
        return Err(client.call.invalid(Fault::new(INVALID_PARAMS, message)));
    }
    client.call.report.borrow_mut().is_resumed = true;
    let mut abort = Abort(Some((client.clone(), task)));
    let (id, answer) = (String::from_utf8_lossy(&id), request.params().get("inputResponses").get(KEY));
    let answer = match answer.is_object() {
        true => Message::response(&id, raw(answer)),
        false => Fault::new(INTERNAL_ERROR, "the client gave no answer").response(&id),
    };
    let failed = |cause: &str| Rejection::new(Code::UpstreamFailed, cause);
    client.tell(server, &link, "", answer.into()).await.map_err(|failure| failed(&failure.cause))?;
    loop {
        let gone = || Rejection::new(Code::UpstreamClosed, "the node that held the call doesn't have it any more");
        let [link, message] = fetch(client, task).await.ok_or_else(gone)?;
        let message =
            admit::parse(&client.request, &message).await?.map_err(|_| failed(&String::from_utf8_lossy(&link)))?;
        if message.kind == Kind::Notification {
            let token = request.params().get("_meta").get("progressToken");
            if token.is_set() || message.method != Method::Progress {
                let token = vec![("progressToken", Change::Replace(raw(token).to_owned()))];
                let changes = (message.method == Method::Progress).then_some(("params", Change::Within(token)));
                client.emit(message.edited(&changes.into_iter().collect()).into()).await;
            }
            continue;
        }
        abort.0.take();
        if message.kind == Kind::Request {
            return Ok(input_required(client, server, task, &link, Json::new(message.bytes())));
        }
        client.call.note_response(&message);
        let body = message.edited(&vec![("id", Change::Set(client.call.id().to_owned()))]);
        return Ok(Done { status: StatusCode::OK, body });
    }
}

/// The task's next [message](Running::message).
async fn fetch(client: &Client, task: u128) -> Option<[Bytes; 2]> {
    let address = client.random_id();
    let (mut pieces, mut whole) = (client.mailbox(address), Vec::new());
    loop {
        let mut letter = Bytes::copy_from_slice(&address.to_be_bytes());
        let piece = loop {
            let is_there = client.reach(task, std::mem::replace(&mut letter, PING)).await;
            // It ends with its last piece, which may be here already.
            match timeout(if is_there { PING_EVERY } else { Duration::ZERO }, pieces.next()).await {
                Ok(piece) => break piece,
                Err(_) => is_there.then_some(())?,
            }
        };
        let (is_last, piece) = piece.split_first()?;
        whole.extend_from_slice(piece);
        if *is_last == 1 {
            return unpack(&mut whole.into());
        }
    }
}
