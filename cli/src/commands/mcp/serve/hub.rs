//! Knows which of the server's messages belongs to which caller.
//!
//! The server sees only numbers of ours as ids and progress tokens, so callers may use equal ones. Over stdio, a question
//! or a log message doesn't name its call. It goes to a caller only if no other caller has a call under way.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use hyper::StatusCode;
use octelium_mcp::fault::{INTERNAL_ERROR, INVALID_REQUEST, METHOD_NOT_FOUND};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};
use uuid::Uuid;

use super::message::{self, Refusal};

pub const CALLS_MAX: usize = 256;
const CALL_WITHIN: Duration = Duration::from_secs(600);
const SESSIONS_MAX: usize = 4096;
const LISTENERS_MAX: usize = 128;
/// Messages that wait for one caller. Further notifications are dropped.
const QUEUE_MAX: usize = 64;

/// The member of a subscription's filter for each list's notification.
pub const LISTS: [(&str, &str); 3] =
    [("tools", "toolsListChanged"), ("prompts", "promptsListChanged"), ("resources", "resourcesListChanged")];

#[derive(Default)]
pub struct Hub {
    state: Mutex<State>,
    wanted: Notify,
    start_ended: Notify,
}

#[derive(Default)]
struct State {
    /// The server's input, and its result of `initialize`.
    server: Option<(mpsc::Sender<String>, Arc<Value>)>,
    last_number: u64,
    calls: BTreeMap<u64, Call>,
    sessions: HashMap<String, Session>,
    listeners: Vec<Listener>,
}

/// What a caller accepts from the server.
#[derive(Clone, Copy, Default)]
pub struct Accepts {
    pub sampling: bool,
    pub elicitation: bool,
    /// The lowest severity of log messages. `None`: no log messages.
    pub severity: Option<usize>,
}

struct Call {
    events: mpsc::Sender<Value>,
    /// A legacy caller's session, and its own id for the call.
    origin: Option<(String, Value)>,
    accepts: Accepts,
    /// The server's id for each open question, by the random id that the caller sees.
    questions: HashMap<String, Value>,
    deadline: Instant,
}

/// A legacy caller.
pub struct Session {
    pub accepts: Accepts,
    pub uris: BTreeSet<String>,
    stream: Option<mpsc::Sender<Value>>,
    used: Instant,
}

/// A modern caller's `subscriptions/listen`.
struct Listener {
    filter: Value,
    stream: mpsc::Sender<Value>,
}

impl Accepts {
    pub fn new(capabilities: &Value, severity: Option<usize>) -> Self {
        let has = |name: &str| capabilities[name].is_object();
        Self { sampling: has("sampling"), elicitation: has("elicitation"), severity }
    }
}

/// For the callers' side.
impl Hub {
    /// The server's result of `initialize`. Starts the server if it isn't running.
    pub async fn ready(&self) -> Result<Arc<Value>, Refusal> {
        let hello = || self.state.lock().server.as_ref().map(|(_, hello)| hello.clone());
        let start_ended = self.start_ended.notified();
        if hello().is_none() {
            self.wanted.notify_one();
            start_ended.await;
        }
        let text = "the server did not start: see the output of `octeliumctl mcp serve`";
        hello().ok_or_else(|| Refusal::new(StatusCode::BAD_GATEWAY, INTERNAL_ERROR, text))
    }

    /// Sends a request. Returns its number, and the messages for it, of which the response is the last.
    pub fn call(
        &self,
        mut request: Value,
        session: Option<&str>,
        accepts: Accepts,
    ) -> Result<(u64, mpsc::Receiver<Value>), Refusal> {
        let mut state = self.state.lock();
        let number = state.next_number();
        let origin = session.map(|session| (session.to_owned(), request["id"].take()));
        request["id"] = number.into();
        if let Some(token) = request.pointer_mut("/params/_meta/progressToken") {
            *token = number.into();
        }
        if state.calls.len() >= CALLS_MAX || !state.send(&request) {
            return Err(busy("the server has too many requests under way: try again later"));
        }
        let (events, receiver) = mpsc::channel(QUEUE_MAX);
        state.calls.insert(number, Call::new(events, origin, accepts));
        Ok((number, receiver))
    }

    pub fn cancel(&self, number: u64) {
        self.state.lock().cancel(number, "the request was cancelled");
    }

    /// Cancels a call by the id that its session gave it, or all of the session's calls.
    pub fn cancel_in(&self, session: &str, id: Option<&Value>) {
        let is_meant = |(owner, own_id): &(String, Value)| owner == session && id.is_none_or(|id| id == own_id);
        self.state.lock().cancel_if(|call| call.origin.as_ref().is_some_and(is_meant), "the request was cancelled");
    }

    pub fn expire(&self, now: Instant) {
        self.state.lock().cancel_if(|call| call.deadline <= now, "the server did not respond within 10 minutes");
    }

    /// Passes on a response to the question with its id, if this caller was asked it.
    pub fn answer(&self, session: Option<&str>, mut response: Value) {
        let mut state = self.state.lock();
        let mut own = state.calls.values_mut().filter(|call| call.session() == session);
        if let Some(id) = own.find_map(|call| call.questions.remove(response["id"].as_str()?)) {
            response["id"] = id;
            state.send(&response);
        }
    }

    /// Returns the new session's id. If there are too many, the one that has been idle longest ends.
    pub fn open_session(&self, accepts: Accepts) -> String {
        let sessions = &mut self.state.lock().sessions;
        if sessions.len() >= SESSIONS_MAX
            && let Some(idle) = sessions.iter().min_by_key(|(_, session)| session.used).map(|(id, _)| id.clone())
        {
            sessions.remove(&idle);
        }
        let id = Uuid::new_v4().simple().to_string();
        sessions.insert(id.clone(), Session { accepts, uris: BTreeSet::new(), stream: None, used: Instant::now() });
        id
    }

    pub fn session(&self, id: &str) -> Result<MappedMutexGuard<'_, Session>, Refusal> {
        let found = MutexGuard::try_map(self.state.lock(), |state| state.sessions.get_mut(id));
        let text = "the session has ended: send `initialize` again";
        let mut session = found.map_err(|_| Refusal::new(StatusCode::NOT_FOUND, INVALID_REQUEST, text))?;
        session.used = Instant::now();
        Ok(session)
    }

    pub fn end_session(&self, id: &str) {
        self.cancel_in(id, None);
        self.state.lock().sessions.remove(id);
    }

    /// The change notifications for a session. They replace its earlier stream.
    pub fn listen_in(&self, session: &str) -> Result<mpsc::Receiver<Value>, Refusal> {
        let (stream, receiver) = self.state.lock().new_stream()?;
        self.session(session)?.stream = Some(stream);
        Ok(receiver)
    }

    /// The change notifications that pass `filter`, after their acknowledgement.
    pub fn listen(&self, filter: Value) -> Result<mpsc::Receiver<Value>, Refusal> {
        let mut state = self.state.lock();
        let (stream, receiver) = state.new_stream()?;
        let params = json!({ "notifications": filter });
        offer(&stream, message::notification("notifications/subscriptions/acknowledged", params));
        let listener = Listener { filter, stream };
        state.subscribe(listener.uris().map(str::to_owned).collect());
        state.listeners.push(listener);
        Ok(receiver)
    }
}

/// For the server's side.
impl Hub {
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    pub fn started(&self, input: mpsc::Sender<String>, hello: Value) {
        let mut state = self.state.lock();
        state.server = Some((input, Arc::new(hello)));
        let of_sessions = state.sessions.values().flat_map(|session| session.uris.iter().cloned());
        let uris = state.listeners.iter().flat_map(Listener::uris).map(str::to_owned).chain(of_sessions).collect();
        state.subscribe(uris);
        self.start_ended.notify_waiters();
    }

    pub fn failed_to_start(&self) {
        self.start_ended.notify_waiters();
    }

    pub fn stopped(&self) {
        let mut state = self.state.lock();
        state.server = None;
        state.cancel_if(|_| true, "the server ended before it responded; the next request starts it again");
    }

    pub fn fail_only_call(&self, text: &str) {
        let mut state = self.state.lock();
        if state.calls.len() == 1 {
            state.cancel_if(|_| true, text);
        }
    }

    /// Takes a message of the server.
    pub fn receive(&self, message: Value) {
        let mut state = self.state.lock();
        let params = &message["params"];
        match (message["method"].as_str(), message.get("id")) {
            (None, id) => {
                if let Some(call) = id.and_then(|id| state.calls.remove(&id.as_u64()?)) {
                    call.events.try_send(message).ok();
                }
            }
            (Some("ping"), Some(id)) => _ = state.send(&message::result(id, json!({}))),
            (Some(_), Some(_)) => state.ask(message),
            (Some("notifications/progress"), None) => {
                if let Some(call) = params["progressToken"].as_u64().and_then(|number| state.calls.get(&number)) {
                    offer(&call.events, message);
                }
            }
            (Some("notifications/message"), None) => {
                let severity = message::severity(&params["level"]);
                let is_wanted = |call: &&mut Call| call.accepts.severity.is_some_and(|min| severity >= Some(min));
                if let Some(call) = state.only_caller().filter(is_wanted) {
                    offer(&call.events, message);
                }
            }
            (Some(method), None) => state.announce(method, &message),
        }
    }
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns whether the server runs and has room for it.
    fn send(&self, message: &Value) -> bool {
        self.server.as_ref().is_some_and(|(input, _)| input.try_send(message.to_string()).is_ok())
    }

    fn cancel_if(&mut self, is_meant: impl Fn(&Call) -> bool, text: &str) {
        let numbers: Vec<_> = self.calls.iter().filter(|(_, call)| is_meant(call)).map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.cancel(number, text));
    }

    fn cancel(&mut self, number: u64, text: &str) {
        let Some(call) = self.calls.remove(&number) else { return };
        call.events.try_send(message::error(&Value::Null, INTERNAL_ERROR, text)).ok();
        for id in call.questions.values() {
            self.send(&message::error(id, INTERNAL_ERROR, text));
        }
        self.send(&message::notification("notifications/cancelled", json!({ "requestId": number })));
        // The server may ask questions for the call until it has read that. A ping counts as a call until then, so that
        // they don't go to another caller.
        let ping = self.next_number();
        if call.deadline > Instant::now() && self.send(&message::request(ping, "ping", json!({}))) {
            self.calls.insert(ping, Call::new(mpsc::channel(1).0, None, Accepts::default()));
        }
    }

    /// The newest call, if all calls are one caller's.
    fn only_caller(&mut self) -> Option<&mut Call> {
        let mut calls = self.calls.values_mut();
        let newest = calls.next_back()?;
        calls.all(|call| call.session().is_some() && call.session() == newest.session()).then_some(newest)
    }

    fn ask(&mut self, mut question: Value) {
        let (id, key) = (question["id"].take(), Uuid::new_v4().simple().to_string());
        question["id"] = key.as_str().into();
        let text = match self.only_caller() {
            None => "the bridge can't tell which caller this request is for",
            Some(call) => {
                let is_accepted = match question["method"].as_str() {
                    Some("sampling/createMessage") => call.accepts.sampling,
                    Some("elicitation/create") => call.accepts.elicitation,
                    _ => false,
                };
                if is_accepted && call.questions.len() < QUEUE_MAX && offer(&call.events, question) {
                    call.questions.insert(key, id);
                    return;
                }
                "the caller does not accept this request"
            }
        };
        self.send(&message::error(&id, METHOD_NOT_FOUND, text));
    }

    fn announce(&self, method: &str, message: &Value) {
        let list = method.strip_prefix("notifications/").and_then(|rest| rest.strip_suffix("/list_changed"));
        let flag = LISTS.iter().find(|(name, _)| Some(*name) == list).map(|(_, flag)| *flag);
        let uri = message["params"]["uri"].as_str().filter(|_| method == "notifications/resources/updated");
        let sessions = self.sessions.values();
        let sessions = sessions.filter(|session| flag.is_some() || uri.is_some_and(|uri| session.uris.contains(uri)));
        let listeners = self.listeners.iter().filter(|listener| {
            flag.is_some_and(|flag| listener.filter[flag] == true) || listener.uris().any(|other| Some(other) == uri)
        });
        for stream in sessions.flat_map(|session| &session.stream).chain(listeners.map(|listener| &listener.stream)) {
            offer(stream, message.clone());
        }
    }

    fn subscribe(&mut self, uris: BTreeSet<String>) {
        for uri in uris {
            let number = self.next_number();
            self.send(&message::request(number, "resources/subscribe", json!({ "uri": uri })));
        }
    }

    fn new_stream(&mut self) -> Result<(mpsc::Sender<Value>, mpsc::Receiver<Value>), Refusal> {
        self.listeners.retain(|listener| !listener.stream.is_closed());
        let of_sessions = self.sessions.values().flat_map(|session| &session.stream);
        if self.listeners.len() + of_sessions.filter(|stream| !stream.is_closed()).count() >= LISTENERS_MAX {
            return Err(busy("too many callers listen for changes: try again later"));
        }
        Ok(mpsc::channel(QUEUE_MAX))
    }
}

impl Call {
    fn new(events: mpsc::Sender<Value>, origin: Option<(String, Value)>, accepts: Accepts) -> Self {
        Self { events, origin, accepts, questions: HashMap::new(), deadline: Instant::now() + CALL_WITHIN }
    }

    fn session(&self) -> Option<&str> {
        self.origin.as_ref().map(|(session, _)| session.as_str())
    }
}

impl Listener {
    fn uris(&self) -> impl Iterator<Item = &str> {
        self.filter["resourceSubscriptions"].as_array().into_iter().flatten().filter_map(Value::as_str)
    }
}

/// Queues a message unless it would take the last place, which is the response's.
fn offer(queue: &mpsc::Sender<Value>, message: Value) -> bool {
    queue.capacity() > 1 && queue.try_send(message).is_ok()
}

fn busy(text: &str) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, INTERNAL_ERROR, text)
}
