//! A caller's request, and the form of it that the agent gets.

mod members;

use std::borrow::Cow;

use bytes::Bytes;
use octelium_json::{
    Json, check,
    edit::{self, Change},
};

use self::members::{
    CONFIGURATION, ID, IN_PARAMS, MESSAGE, MESSAGE_CONTEXT, MESSAGE_ID, MESSAGE_TASK, METHOD, NAMES, NOT_IN_MESSAGE,
    PAGE_TOKEN, PARAMS, PARAMS_CONTEXT, PARAMS_TASK, PUSH_CONFIGS, REFERENCES, Spans,
};
use crate::{Fault, ID_BYTES_MAX, IdKind, Ids, Method, RAW_ID_BYTES_MAX, Version, write_string};

/// For `id` and `messageId`, which may differ from what an approver has seen.
const CALL_ID_BYTES_MAX: usize = 256;
const REFERENCES_MAX: usize = 256;
/// The longest token of a response fits when it is sealed.
const PAGE_TOKEN_BYTES_MAX: usize = RAW_ID_BYTES_MAX / 2 * 3;

/// A valid request.
#[derive(Debug, Clone)]
pub struct Request {
    /// What it asks for.
    pub method: Method,
    /// The version that has its method's name.
    pub version: Version,
    bytes: Bytes,
    spans: Spans,
}

impl Request {
    /// Reads a body of less than 4 GiB.
    ///
    /// # Errors
    /// If it isn't one request of A2A, or an agent might find an ID in it that the gateway doesn't.
    pub fn read(bytes: Bytes) -> Result<Self, Fault> {
        let spans = members::find(&bytes)?;
        let has_id = is_call_id(value(&bytes, &spans, ID));
        let Some(name) = value(&bytes, &spans, METHOD).text().filter(|_| has_id) else {
            let advice =
                format!("send one JSON-RPC request with a `method`, and an `id` of at most {CALL_ID_BYTES_MAX} bytes");
            return Err(Fault::new(Fault::INVALID_REQUEST, advice));
        };
        let Some((method, version)) = Method::named(&name) else {
            return Err(Fault::new(Fault::METHOD_NOT_FOUND, "use a method of A2A 1.0 or 0.3, such as `SendMessage`"));
        };

        let request = Self { method, version, bytes, spans };
        if !method.is_for_push() {
            request.check_members()?;
            request.check_ids()?;
        }
        Ok(request)
    }

    /// The `id` of a body that [`Self::read`] has refused, as JSON. Empty if it has no valid one.
    pub fn id_in(bytes: &[u8]) -> &[u8] {
        let id = Json::new(bytes).get("id");
        if is_call_id(id) && check(id.raw()).is_ok() { id.raw() } else { &[] }
    }

    /// The body, as it was sent.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Its `id`, as JSON.
    pub fn id(&self) -> &[u8] {
        self.get(ID).raw()
    }

    /// Its own task or context, as the caller knows it.
    pub fn shown(&self, kind: IdKind) -> Option<Cow<'_, str>> {
        self.own(kind).text().filter(|id| !id.is_empty())
    }

    /// All its IDs as the caller knows them, those of the tasks that it refers to included.
    pub fn all_shown(&self) -> impl Iterator<Item = (IdKind, Cow<'_, str>)> {
        self.ids().filter_map(|(kind, value)| Some((kind, value.text().filter(|id| !id.is_empty())?)))
    }

    /// The body for the agent.
    ///
    /// # Errors
    /// If an ID isn't the caller's, or the gateway doesn't serve what it asks for. The latter is found only here, so that rules
    /// and records see the method.
    pub fn open(&self, ids: &mut impl Ids) -> Result<Bytes, Fault> {
        self.check_support()?;

        let mut edits = Vec::new();
        for (kind, value) in self.ids() {
            let Some(shown) = value.text().filter(|id| !id.is_empty()) else { continue };
            let unknown = || match kind {
                IdKind::Page => Fault::new(Fault::INVALID_PARAMS, "use a `pageToken` that this Service gave you"),
                _ => Fault::new(Fault::TASK_NOT_FOUND, "task not found: use an ID that this Service gave you"),
            };
            let raw = ids.open(kind, &shown).ok_or_else(unknown)?;
            let start = value.raw().as_ptr().addr() - self.bytes.as_ptr().addr();
            edits.push((start..start + value.raw().len(), raw.to_owned()));
        }
        if edits.is_empty() {
            return Ok(self.bytes.clone());
        }

        edits.sort_unstable_by_key(|(span, _)| span.start);
        let mut out = Vec::with_capacity(self.bytes.len() + crate::context::PREFIX_BYTES);
        let mut copied = 0;
        for (span, raw) in edits {
            out.extend_from_slice(&self.bytes[copied..span.start]);
            write_string(&mut out, &raw);
            copied = span.end;
        }
        out.extend_from_slice(&self.bytes[copied..]);
        Ok(out.into())
    }

    fn get(&self, member: usize) -> Json<'_> {
        value(&self.bytes, &self.spans, member)
    }

    fn own(&self, kind: IdKind) -> Json<'_> {
        match (self.method, kind) {
            (Method::SendMessage | Method::SendStreamingMessage, IdKind::Task) => self.get(MESSAGE_TASK),
            (Method::SendMessage | Method::SendStreamingMessage, IdKind::Context) => self.get(MESSAGE_CONTEXT),
            (Method::GetTask | Method::CancelTask | Method::SubscribeToTask, IdKind::Task) => self.get(PARAMS_TASK),
            (Method::ListTasks, IdKind::Context) => self.get(PARAMS_CONTEXT),
            (Method::ListTasks, IdKind::Page) => self.get(PAGE_TOKEN),
            _ => Json::default(),
        }
    }

    /// Each place of an ID, in the order that [`Ids::open`] promises.
    fn ids(&self) -> impl Iterator<Item = (IdKind, Json<'_>)> {
        let own = [IdKind::Task, IdKind::Context, IdKind::Page].map(|kind| (kind, self.own(kind)));
        own.into_iter().chain(self.get(REFERENCES).items().map(|id| (IdKind::Task, id)))
    }

    fn check_members(&self) -> Result<(), Fault> {
        for member in [PARAMS, MESSAGE, CONFIGURATION] {
            if self.get(member).is_set() && !self.get(member).is_object() {
                return invalid(format!("`{}` must be an object", NAMES[member]));
            }
        }

        let allowed: &[usize] = match self.method {
            Method::SendMessage | Method::SendStreamingMessage => &[MESSAGE, CONFIGURATION],
            Method::GetTask | Method::CancelTask | Method::SubscribeToTask => &[PARAMS_TASK],
            Method::ListTasks => &[PARAMS_CONTEXT, PAGE_TOKEN],
            _ => &[],
        };
        for member in IN_PARAMS.chain(NOT_IN_MESSAGE) {
            if self.get(member).is_set() && !allowed.contains(&member) {
                let object = if IN_PARAMS.contains(&member) { "params" } else { "params.message" };
                return invalid(format!("remove `{object}.{}`, which this method doesn't have", NAMES[member]));
            }
        }

        if allowed.contains(&PARAMS_TASK) && self.shown(IdKind::Task).is_none() {
            return invalid("`params.id` must be the ID of a task");
        }
        Ok(())
    }

    fn check_ids(&self) -> Result<(), Fault> {
        let references = self.get(REFERENCES);
        let is_short_list = references.is_array() && references.items().nth(REFERENCES_MAX).is_none();
        if references.is_set() && !is_short_list {
            return invalid(format!("`referenceTaskIds` must be a list of at most {REFERENCES_MAX} IDs"));
        }

        // JavaScript's SDK would take `["id"]` for `"id"`.
        for (kind, id) in self.ids() {
            let bytes_max = if kind == IdKind::Page { PAGE_TOKEN_BYTES_MAX } else { ID_BYTES_MAX };
            if id.is_set() && !is_string(id, bytes_max) {
                return invalid(format!("an ID or page token must be a string of at most {bytes_max} bytes"));
            }
        }
        if self.get(MESSAGE_ID).is_set() && !is_call_id(self.get(MESSAGE_ID)) {
            return invalid(format!("`messageId` must be a string of at most {CALL_ID_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    fn check_support(&self) -> Result<(), Fault> {
        if self.method.is_for_push() || PUSH_CONFIGS.map(|member| self.get(member)).any(Json::is_set) {
            let advice = "push notifications would bypass the gateway: subscribe to the task, or poll it";
            return Err(Fault::new(Fault::PUSH_UNSUPPORTED, advice));
        }
        if self.method == Method::ListTasks && self.shown(IdKind::Context).is_none() {
            return Err(Fault::new(Fault::UNSUPPORTED, "`ListTasks` needs a `contextId` at this Service"));
        }
        Ok(())
    }
}

/// A body without what an SDK changes when it repeats a call: `id` and `messageId`. `None` unless it is a JSON object.
pub fn repeatable(body: &[u8]) -> Option<Vec<u8>> {
    let request = Json::new(body);
    let params = vec![("message", Change::Within(vec![("messageId", Change::Remove)]))];
    let changes = vec![("id", Change::Remove), ("params", Change::Within(params))];
    (request.is_object() && check(body).is_ok()).then(|| edit::apply(request, &changes))
}

fn value<'a>(body: &'a [u8], spans: &Spans, member: usize) -> Json<'a> {
    Json::new(&body[spans[member].start as usize..spans[member].end as usize])
}

fn is_string(value: Json<'_>, bytes_max: usize) -> bool {
    value.escaped().is_some_and(|text| text.len() <= bytes_max)
}

fn is_call_id(id: Json<'_>) -> bool {
    is_string(id, CALL_ID_BYTES_MAX) || (id.raw().len() <= CALL_ID_BYTES_MAX && id.number().is_some())
}

fn invalid(message: impl Into<Cow<'static, str>>) -> Result<(), Fault> {
    Err(Fault::new(Fault::INVALID_PARAMS, message))
}
