//! Runs the hooks of one script for one request: resumes its thread, and does what the thread waits for.

use std::{
    cell::{RefCell, RefMut},
    fmt::Display,
    rc::Rc,
    sync::Arc,
};

use bytes::Bytes;
use mlua::{LuaString, Nil, Thread, Value};
use octelium_http::{Code, Rejection, client::Fetched};
use tokio::time::{Instant, timeout_at};

use super::{
    NO_BODY_BEFORE_AUTH, ScriptClient, Shared, failure,
    json::LargeNumbers,
    meter::{self, Limit, Usage, WALL_TIME_MAX},
    share::{self, Share},
    state::{self, State},
    vm::Vm,
};
use crate::{Phase, Reservation, Snapshot, pools::Account};

/// The message that a hook works on: the request or the response.
pub trait Message {
    /// Swaps what the script edits between the message and `state`. Called before and after the script runs.
    fn swap(&mut self, state: &mut State);

    /// The body, whole and decoded.
    async fn read_body(&mut self) -> Result<Bytes, Rejection>;

    /// An empty share of the node's memory for bodies.
    fn reserve(&self) -> Box<dyn Reservation>;
}

/// Why a thread has yielded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pause {
    Preempted,
    Finished,
    AwaitsResponse,
    RequestBody,
    ResponseBody,
    Fetch,
}

impl Pause {
    /// By the numbers that the prelude yields. The interrupt yields nothing.
    const ALL: [Self; 6] =
        [Self::Preempted, Self::Finished, Self::AwaitsResponse, Self::RequestBody, Self::ResponseBody, Self::Fetch];
}

/// What a thread is resumed with.
enum Reply {
    Nothing,
    Value(Value),
    Body(Bytes),
    Fetched(Box<Fetched>),
    /// `nil` and a message.
    Error(String),
}

/// One request's call of one script.
pub struct Run {
    thread: Thread,
    state: Rc<RefCell<State>>,
    /// The argument of the hooks, until the thread gets it.
    ctx: Option<Value>,
    /// The request's body, if the script has read it.
    request_body: Option<Bytes>,
    /// Lent to the VM while the thread runs.
    large_numbers: LargeNumbers,
    client: Rc<dyn ScriptClient>,
    /// Whether the thread is ready for another request.
    is_finished: bool,
    /// Dropped last, as it collects the garbage of the fields above.
    share: Share,
}

impl Run {
    pub fn new(
        plugin: &Arc<Shared>,
        account: &Rc<Account>,
        snapshot: Rc<dyn Snapshot>,
        client: Rc<dyn ScriptClient>,
    ) -> Result<Self, Rejection> {
        let overloaded = |error| plugin.rejection(Code::Overloaded, failure::message(&error));
        let share = Share::new(&plugin.script, account);
        let share = share.map_err(|cause| plugin.rejection(Code::Overloaded, cause))?;
        let (thread, mut tables) = share.vm.take_thread().map_err(overloaded)?;
        let ctx = Some(share.vm.ctx.root(&share.vm.lua, &mut tables, snapshot.is_grpc()).map_err(overloaded)?);
        let state = Rc::new(RefCell::new(State::new(plugin.clone(), snapshot, tables)));
        let large_numbers = LargeNumbers::default();
        Ok(Self { thread, state, ctx, request_body: None, large_numbers, client, is_finished: false, share })
    }

    pub fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    /// After `onRequest`: whether the script has no `onResponse`.
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    fn rejection(&self, code: Code, cause: impl Display) -> Rejection {
        self.state().plugin.rejection(code, cause)
    }

    fn out_of_memory(&self) -> Rejection {
        match self.share.is_node_short() {
            true => {
                self.rejection(Code::Overloaded, "the script needs more memory than the node has left (memoryBytesMax)")
            }
            false => self.rejection(Code::ScriptFailed, Limit::Memory),
        }
    }

    /// Runs the next hook to its end: first the top level with `onRequest`, then `onResponse`.
    pub async fn hook(&mut self, message: &mut impl Message) -> Result<(), Rejection> {
        let mut reply = self.ctx.take().map_or(Reply::Nothing, Reply::Value);
        let (mut usage, mut deadline) = (Usage::default(), None);
        loop {
            message.swap(&mut self.state());
            let pause = self.resume(reply, &mut usage);
            message.swap(&mut self.state());
            let pause = pause?;
            if matches!(pause, Pause::Finished | Pause::AwaitsResponse) {
                self.is_finished = pause == Pause::Finished;
                return Ok(());
            }
            let now = Instant::now();
            let deadline = *deadline.get_or_insert(now + WALL_TIME_MAX);
            let is_due = usage.take_slice();
            let waiting = async {
                if is_due {
                    share::next_slice(self.share.account()).await;
                }
                self.wait(pause, message).await
            };
            // Boxed: most hooks never wait. No timer is set for what is ready at once.
            let waited = Box::pin(timeout_at(deadline, waiting)).await.ok().filter(|_| now < deadline);
            reply = waited.ok_or_else(|| self.rejection(Code::ScriptFailed, Limit::WallTime))??;
        }
    }

    fn resume(&mut self, reply: Reply, usage: &mut Usage) -> Result<Pause, Rejection> {
        let Self { thread, state, large_numbers, share, .. } = self;
        share.vm.ctx.json.large_numbers.replace(std::mem::take(large_numbers));
        let (result, exceeded) = share.spend(|Vm { lua, .. }, bytes_max| {
            let resume = || match reply {
                Reply::Nothing => thread.resume::<Option<usize>>(()),
                Reply::Value(value) => thread.resume(value),
                Reply::Body(bytes) => thread.resume(lua.create_string(bytes)?),
                Reply::Fetched(fetched) => thread.resume(super::fetch::to_table(&fetched, lua)?),
                Reply::Error(message) => thread.resume((Nil, message)),
            };
            state::enter(state, || meter::measure(lua, usage, bytes_max, resume))
        });
        *large_numbers = share.vm.ctx.json.large_numbers.take();
        let refused_edit = self.state().refused_edit.take();
        match (refused_edit, exceeded, result) {
            (Some(reason), ..) => Err(self.rejection(Code::EditRefused, reason)),
            (_, Some(Limit::Memory), _) => Err(self.out_of_memory()),
            (_, Some(limit), _) => Err(self.rejection(Code::ScriptFailed, limit)),
            (.., Err(error)) if failure::message(&error) == failure::OUT_OF_MEMORY => Err(self.out_of_memory()),
            (.., Err(error)) => Err(self.rejection(Code::ScriptFailed, failure::describe(&error))),
            (.., Ok(number)) => Ok(Pause::ALL[number.unwrap_or(0)]),
        }
    }

    async fn wait(&mut self, pause: Pause, message: &mut impl Message) -> Result<Reply, Rejection> {
        if let Some(reply) = self.known_body(pause) {
            return Ok(reply);
        }
        match pause {
            Pause::RequestBody if self.state().plugin.phase == Phase::PreAuth => {
                Err(self.rejection(Code::ScriptFailed, NO_BODY_BEFORE_AUTH))
            }
            Pause::RequestBody | Pause::ResponseBody => {
                let body = message.read_body().await.map_err(|refused| self.rejection(refused.code, refused.cause))?;
                if pause == Pause::RequestBody {
                    self.request_body = Some(body.clone());
                }
                Ok(Reply::Body(body))
            }
            Pause::Fetch => {
                let fetch = self.state().fetch.take().expect("the prelude prepares a request before it yields");
                let plugin = self.state().plugin.clone();
                let fetched =
                    self.client.fetch(*fetch, &plugin.destinations, self.share.account(), message.reserve()).await;
                Ok(fetched.map_or_else(Reply::Error, |fetched| Reply::Fetched(Box::new(fetched))))
            }
            Pause::Preempted | Pause::Finished | Pause::AwaitsResponse => Ok(Reply::Nothing),
        }
    }

    /// The reply to a script that asks for a body, unless that must be read from the message.
    fn known_body(&self, pause: Pause) -> Option<Reply> {
        let state = self.state();
        let replaced = |body: &Option<LuaString>| body.clone().map(|body| Reply::Value(Value::String(body)));
        let gone = || Reply::Error("the body was sent already; read it in onRequest".to_owned());
        match pause {
            Pause::RequestBody => replaced(&state.new_request_body)
                .or_else(|| self.request_body.clone().map(Reply::Body))
                .or_else(|| state.is_responding.then(gone)),
            Pause::ResponseBody => replaced(&state.new_response_body)
                .or_else(|| (state.is_streamed || !state.is_responding).then(|| Reply::Body(Bytes::new()))),
            _ => None,
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.is_finished && self.share.is_small() {
            self.share.vm.put_thread(self.thread.clone(), std::mem::take(&mut self.state().tables));
        }
    }
}
