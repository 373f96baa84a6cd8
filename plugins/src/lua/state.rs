//! What the library functions know of the request whose script is running.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use http::StatusCode;
use mlua::LuaString;
use octelium_http::{Headers, client::Fetch};

use super::{Shared, ctx::Tables};
use crate::{RequestEdits, Snapshot};

/// One request's state in one script.
pub struct State {
    pub plugin: Arc<Shared>,
    pub snapshot: Rc<dyn Snapshot>,
    /// The lazy tables of `ctx`.
    pub tables: Tables,
    /// The edits of all plugins so far: borrowed from the call while `onRequest` runs, a copy in `onResponse`.
    pub edits: RequestEdits,
    /// Why an edit was refused.
    pub refused_edit: Option<String>,
    pub new_request_body: Option<LuaString>,
    /// In `onRequest` the headers that the script has set. Borrowed from the response while `onResponse` runs.
    pub response_headers: Headers,
    pub status: StatusCode,
    pub new_response_body: Option<LuaString>,
    pub has_exited: bool,
    /// Whether `onResponse` is running.
    pub is_responding: bool,
    /// Whether the response's body may never end.
    pub is_streamed: bool,
    /// The HTTP request that the script is about to wait for.
    pub fetch: Option<Box<Fetch>>,
    pub log_lines: usize,
}

thread_local! {
    static RUNNING: RefCell<Option<Rc<RefCell<State>>>> = const { RefCell::new(None) };
}

impl State {
    pub fn new(plugin: Arc<Shared>, snapshot: Rc<dyn Snapshot>, tables: Tables) -> Self {
        Self {
            plugin,
            snapshot,
            tables,
            edits: RequestEdits::default(),
            refused_edit: None,
            new_request_body: None,
            response_headers: Headers::new(),
            status: StatusCode::OK,
            new_response_body: None,
            has_exited: false,
            is_responding: false,
            is_streamed: false,
            fetch: None,
            log_lines: 0,
        }
    }

    /// Escaped path and query, as edited so far.
    pub fn target(&self) -> &str {
        self.edits.target().unwrap_or_else(|| self.snapshot.head().target)
    }
}

/// Makes `state` the one that [`with`] finds while `work` runs.
pub fn enter<T>(state: &Rc<RefCell<State>>, work: impl FnOnce() -> T) -> T {
    RUNNING.set(Some(state.clone()));
    let result = work();
    RUNNING.set(None);
    result
}

/// Lends out the state of the running script. `work` must not run Lua code.
pub fn with<T>(work: impl FnOnce(&mut State) -> T) -> T {
    RUNNING.with_borrow(|state| work(&mut state.as_ref().expect("only a running script calls this").borrow_mut()))
}
