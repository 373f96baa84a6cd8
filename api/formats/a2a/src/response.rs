//! Seals the IDs in an agent's responses and events, in one pass. Parts, artifacts and metadata are skipped unread.

use std::collections::BTreeSet;

use octelium_json::{
    Json, check,
    edit::{self, Change},
};
use octelium_mcp::sse::{self, Decoder, Event};

use crate::{Fault, IdKind, Ids, RAW_ID_BYTES_MAX, write_string};

/// A response of nothing but short IDs would grow to many times its size.
const GROWTH_BYTES_MAX: usize = 4 << 20;

/// The states of a task in 1.0 and 0.3.
const STATES: [(&str, &str); 8] = [
    ("TASK_STATE_SUBMITTED", "submitted"),
    ("TASK_STATE_WORKING", "working"),
    ("TASK_STATE_COMPLETED", "completed"),
    ("TASK_STATE_FAILED", "failed"),
    ("TASK_STATE_CANCELED", "canceled"),
    ("TASK_STATE_INPUT_REQUIRED", "input-required"),
    ("TASK_STATE_REJECTED", "rejected"),
    ("TASK_STATE_AUTH_REQUIRED", "auth-required"),
];

/// What records and marks need of a response or stream. The tasks of a list count only in `listed`.
#[derive(Debug, Clone, Default)]
pub struct Summary {
    /// The first task, as the caller knows it.
    pub task: String,
    /// The first context, as the caller knows it.
    pub context: String,
    /// The tasks of a list, as the caller knows them.
    pub listed: BTreeSet<String>,
    /// The last state, by its name in 1.0.
    pub state: &'static str,
    /// The code of the agent's error.
    pub error_code: Option<i32>,
}

/// One response or event for the caller. A list keeps only the tasks whose raw context is `listed`.
///
/// # Errors
/// If it isn't a whole response of A2A.
pub fn seal(body: &[u8], listed: Option<&str>, ids: &mut impl Ids, summary: &mut Summary) -> Result<Vec<u8>, Fault> {
    let invalid = || Fault::new(Fault::INVALID_RESPONSE, "the agent's response isn't valid A2A");
    let filtered = listed.map(|context| only_context(body, context).ok_or_else(invalid)).transpose()?;
    let body = filtered.as_deref().unwrap_or(body).trim_ascii();

    let out = Vec::with_capacity(body.len() + 512);
    let mut sealer = Sealer { body, copied: 0, out, ids, summary, is_list: listed.is_some(), has_outcome: false };
    if sealer.object(Json::new(body), Shape::Response) != Some(body.len()) || !sealer.has_outcome {
        return Err(invalid());
    }
    sealer.out.extend_from_slice(&body[sealer.copied..]);
    Ok(sealer.out)
}

/// A response to `ListTasks` without the tasks of other contexts, since an agent may ignore the filter.
fn only_context(body: &[u8], context: &str) -> Option<Vec<u8>> {
    check(body).ok()?;
    let response = Json::new(body);
    let tasks = response.get("result").get("tasks");
    let is_kept = |task: &Json<'_>| {
        let mut ids = task.pick(["contextId", "context_id"]).into_iter().filter(|id| id.is_set()).peekable();
        ids.peek().is_some() && ids.all(|id| id.text().as_deref() == Some(context))
    };
    let kept: Vec<_> = tasks.items().filter(is_kept).map(|task| String::from_utf8_lossy(task.raw())).collect();
    if kept.len() == tasks.items().count() {
        return Some(body.to_vec());
    }

    let result = vec![
        ("tasks", Change::Replace(format!("[{}]", kept.join(",")))),
        ("totalSize", Change::Replace(kept.len().to_string())),
        ("total_size", Change::Replace(kept.len().to_string())),
    ];
    Some(edit::apply_exactly(response, &vec![("result", Change::Within(result))]))
}

/// The type of an object.
#[derive(Clone, Copy)]
enum Shape {
    Response,
    /// Any of the next three, bare or in a member that names its type, or a list of tasks. That covers both versions.
    Result,
    Task,
    Message,
    Update,
    Status,
}

/// Its methods take a value with all that follows it, and return the value's length, as [`Json::walk`] needs.
struct Sealer<'a, I> {
    body: &'a [u8],
    /// So much of `body` is in `out`.
    copied: usize,
    out: Vec<u8>,
    ids: &'a mut I,
    summary: &'a mut Summary,
    is_list: bool,
    has_outcome: bool,
}

impl<I: Ids> Sealer<'_, I> {
    fn object(&mut self, value: Json<'_>, shape: Shape) -> Option<usize> {
        if value.is_object() { value.walk(|key, value| self.member(shape, &key, value)) } else { null(value) }
    }

    fn member(&mut self, shape: Shape, key: &[u8], value: Json<'_>) -> Option<usize> {
        use Shape::{Message, Response, Result, Status, Task, Update};

        match (shape, key) {
            (Response, b"result") => {
                self.has_outcome |= value.is_object();
                self.object(value, Result)
            }
            (Response, b"error") if value.is_object() => {
                self.has_outcome = true;
                self.summary.error_code = value.get("code").number().map(|code| code as i32);
                skip(value)
            }
            (Result | Task, b"id") | (Result | Message | Update, b"taskId" | b"task_id") => {
                self.id(value, IdKind::Task, true)
            }
            (Result | Task | Message | Update, b"contextId" | b"context_id") => self.id(value, IdKind::Context, true),
            (Result | Message, b"referenceTaskIds" | b"reference_task_ids") => {
                list(value, |id| self.id(id, IdKind::Task, false))
            }
            (Result, b"task") => self.object(value, Task),
            (Result, b"tasks") if self.is_list => list(value, |task| self.object(task, Task)),
            (Result, b"tasks") => null(value),
            (Result, b"nextPageToken" | b"next_page_token") if self.is_list => self.id(value, IdKind::Page, false),
            (Result, b"statusUpdate" | b"status_update" | b"artifactUpdate" | b"artifact_update") => {
                self.object(value, Update)
            }
            (Result | Status, b"message") => self.object(value, Message),
            (Result | Task, b"history") => list(value, |message| self.object(message, Message)),
            (Result | Task | Update, b"status") => self.object(value, Status),
            (Status, b"state") if !self.is_list => {
                let state = value.alone()?;
                let name = state.escaped().unwrap_or_default();
                let known = STATES.iter().find(|(current, old)| name == current.as_bytes() || name == old.as_bytes());
                self.summary.state = known.map_or("TASK_STATE_UNSPECIFIED", |(current, _)| *current);
                Some(state.raw().len())
            }
            _ => skip(value),
        }
    }

    fn id(&mut self, value: Json<'_>, kind: IdKind, is_recorded: bool) -> Option<usize> {
        let start = self.body.len() - value.raw().len();
        let id = value.alone().filter(|id| id.raw().len() <= RAW_ID_BYTES_MAX)?;
        if !id.is_set() || id.raw() == b"\"\"" {
            return Some(id.raw().len());
        }

        let shown = self.ids.seal(kind, &id.text()?);
        let Summary { task, context, listed, .. } = &mut *self.summary;
        let recorded = if kind == IdKind::Task { task } else { context };
        if is_recorded && self.is_list && kind == IdKind::Task {
            listed.insert(shown.to_owned());
        } else if is_recorded && recorded.is_empty() {
            recorded.push_str(shown);
        }

        self.out.extend_from_slice(&self.body[self.copied..start]);
        write_string(&mut self.out, shown);
        self.copied = start + id.raw().len();
        (self.out.len() <= self.copied + GROWTH_BYTES_MAX).then_some(id.raw().len())
    }
}

fn list(value: Json<'_>, mut visit: impl FnMut(Json<'_>) -> Option<usize>) -> Option<usize> {
    if value.is_array() { value.walk(|_, item| visit(item)) } else { null(value) }
}

fn null(value: Json<'_>) -> Option<usize> {
    value.raw().starts_with(b"null").then_some("null".len())
}

fn skip(value: Json<'_>) -> Option<usize> {
    Some(value.alone()?.raw().len())
}

/// Seals a stream, wherever the network has cut it.
#[derive(Debug)]
pub struct Events(Decoder);

impl Default for Events {
    fn default() -> Self {
        // Some agents send an error as `event: error`.
        Self(Decoder::of_all_types())
    }
}

impl Events {
    /// Takes the stream's next bytes, and appends the events that they complete to `out`.
    ///
    /// # Errors
    /// At an event that [`seal`] refuses. Those before it are in `out`.
    pub fn push(
        &mut self,
        piece: &[u8],
        ids: &mut impl Ids,
        summary: &mut Summary,
        out: &mut Vec<u8>,
    ) -> Result<(), Fault> {
        let length_before = out.len();
        self.0.push(piece);
        while let Some(event) = self.0.event() {
            if !event.data.is_empty() {
                let data = seal(&event.data, None, ids, summary)?.into();
                out.extend_from_slice(&Event { data, ..event }.encode());
            }
        }

        // The decoder drops the comments with which an agent keeps a silent stream open.
        if !piece.is_empty() && out.len() == length_before && self.held_bytes() == 0 {
            out.extend_from_slice(&sse::COMMENT);
        }
        Ok(())
    }

    /// The bytes that it holds of an unfinished event. The caller must bound them.
    pub fn held_bytes(&self) -> usize {
        self.0.held_bytes()
    }
}
