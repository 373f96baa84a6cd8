//! Checks `multipart/form-data` (RFC 7578) while it arrives. Text fields are kept, and files pass unread.

mod head;
mod outside;

use hashbrown::HashSet;
use memchr::memmem;

use self::{
    head::{BOUNDARY_BYTES_MAX, PartHead},
    outside::Outside,
};
use super::{
    Operation,
    body::{FIELDS_MAX, check_fields, is_excepted, is_known_charset, of_media_type},
    fields::{Field, Fields, KEYS_MAX, split_key},
};
use crate::{
    Mismatch, Tolerance,
    graph::{Checker, Graph, Id, Ids, Rule, UNREAD, types},
    mismatch::Flaw,
    tape::{Json, TWICE},
};

const HEAD_BYTES_MAX: usize = 8 << 10;
/// Of the names and texts that are kept.
const TEXT_BYTES_MAX: usize = 2 << 20;
/// A longer text isn't kept if any text will do.
const FREE_TEXT_BYTES_MAX: usize = 64 << 10;
/// So much of a whole body is copied at a time.
const PIECE_BYTES: usize = 64 << 10;
/// Generators for Java and .NET may describe a file by the members of its class.
const FILE_CLASSES: [&str; 4] = ["FormDataBodyPart", "FormDataContentDisposition", "MultipartFile", "IFormFile"];
const NO_BOUNDARY: &str = "a line that isn't the boundary of its Content-Type";

/// A form that is being read. Each call takes the operation that made its plan.
#[derive(Clone)]
pub struct Multipart {
    plan: usize,
    /// The boundary with its two hyphens.
    delimiter: Vec<u8>,
    state: State,
    /// What has arrived and may not be sent yet.
    held: Vec<u8>,
    /// So many bytes of it are known to begin no delimiter.
    searched: usize,
    /// Without a text if that isn't read.
    fields: Vec<(String, Option<String>)>,
    /// The names so far of those that take one value.
    singles: HashSet<String>,
    text_bytes: usize,
}

#[derive(Clone, Copy)]
enum State {
    Start(Outside),
    /// Before a delimiter, and the head or the hyphens after it.
    Delimiter,
    Content(Content),
    End(Outside),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Unread,
    Text,
    /// Its schema says no more than `type: string`.
    FreeText,
}

fn malformed(what: &str) -> Flaw {
    Flaw::new(format!("must be a multipart form, and has {what}"))
}

impl Multipart {
    /// `plan` is one that [`Operation::is_multipart`].
    ///
    /// # Errors
    /// Unless `content_type` has exactly one boundary.
    pub fn new(plan: usize, content_type: &[u8]) -> Result<Self, Mismatch> {
        let boundary = str::from_utf8(content_type).ok().and_then(head::boundary);
        let boundary = boundary.ok_or_else(|| of_media_type("must have one plain `boundary`".to_owned()))?;
        Ok(Self::with_boundary(plan, boundary.as_bytes()))
    }

    /// For a body that was made here.
    pub(super) fn by_first_line(plan: usize, body: &[u8]) -> Self {
        let line = body.split(|byte| *byte == b'\r').next().unwrap_or_default();
        // A form without parts has only its last line.
        let line = line.strip_suffix(b"--").unwrap_or(line);
        Self::with_boundary(plan, line.get(2..line.len().min(BOUNDARY_BYTES_MAX)).unwrap_or_default())
    }

    fn with_boundary(plan: usize, boundary: &[u8]) -> Self {
        let (held, fields, singles) = Default::default();
        let delimiter = [b"--", boundary].concat();
        Self {
            plan,
            delimiter,
            state: State::Start(Outside::LineStart),
            held,
            searched: 0,
            fields,
            singles,
            text_bytes: 0,
        }
    }

    /// About the memory that it holds.
    pub fn bytes(&self) -> usize {
        self.held.capacity() + 2 * self.text_bytes + 128 * self.fields.len()
    }

    /// Checks a whole body.
    ///
    /// # Errors
    /// As [`Self::push`] and [`Self::finish`].
    pub fn check(mut self, operation: &Operation, tolerance: &Tolerance, body: &[u8]) -> Result<(), Mismatch> {
        if tolerance.in_body().any(str::is_empty) {
            return Ok(());
        }
        body.chunks(PIECE_BYTES).try_for_each(|piece| self.push(operation, tolerance, piece).map(drop))?;
        self.finish()
    }

    /// Takes the next bytes, and returns those that may be sent. A field is held back until it is whole, and the last
    /// boundary until all fields fit together.
    ///
    /// # Errors
    /// If the form doesn't fit, or servers might divide it in different ways.
    pub fn push(&mut self, operation: &Operation, tolerance: &Tolerance, piece: &[u8]) -> Result<Vec<u8>, Mismatch> {
        let mut bytes = std::mem::take(&mut self.held);
        bytes.extend_from_slice(piece);
        let mut read = 0;
        while let Some(more) = self.step(operation, tolerance, &bytes[read..]).map_err(Flaw::of_body)? {
            read += more;
            self.searched = 0;
        }
        self.held = if read == 0 { std::mem::take(&mut bytes) } else { bytes.split_off(read) };
        Ok(bytes)
    }

    /// Takes the end of the body. If the form is complete, nothing is held back.
    ///
    /// # Errors
    /// If it isn't.
    pub fn finish(&self) -> Result<(), Mismatch> {
        if matches!(self.state, State::End(_)) { Ok(()) } else { Err(malformed("no last boundary").of_body()) }
    }

    /// How many bytes of `rest` it has read; `None` if it needs more.
    fn step(&mut self, operation: &Operation, tolerance: &Tolerance, rest: &[u8]) -> Result<Option<usize>, Flaw> {
        match self.state {
            _ if rest.is_empty() => Ok(None),
            State::Start(Outside::LineStart) if rest[0] == b'-' => self.begin_part(operation, tolerance, rest),
            State::Start(outside) => {
                let next = outside.after(rest[0]).ok_or_else(|| malformed(NO_BOUNDARY))?;
                self.state = State::Start(next);
                Ok(Some(1))
            }
            State::End(outside) => {
                let next = outside.after(rest[0]).ok_or_else(|| malformed("text after its last boundary"))?;
                self.state = State::End(next);
                Ok(Some(1))
            }
            State::Delimiter => self.begin_part(operation, tolerance, rest),
            State::Content(content) => self.read_content(operation, tolerance, content, rest),
        }
    }

    fn begin_part(&mut self, operation: &Operation, tolerance: &Tolerance, rest: &[u8]) -> Result<Option<usize>, Flaw> {
        let (media, schema) = operation.planned(self.plan)?;
        let Some((line, rest)) = rest.split_at_checked(self.delimiter.len() + 2) else { return Ok(None) };
        match line.strip_prefix(&*self.delimiter) {
            Some(b"\r\n") => {}
            Some(b"--") => {
                let fields =
                    self.fields.iter().map(|(keys, text)| Field { keys, text: text.as_deref().unwrap_or(UNREAD) });
                let mut checker = Checker::new(&operation.graph, self.text_bytes);
                check_fields(&mut checker, (media, schema), fields.collect(), tolerance)?;
                self.state = State::End(Outside::LastBoundary);
                return Ok(Some(line.len()));
            }
            _ => return Err(malformed(NO_BOUNDARY)),
        }
        let Some(end) = memmem::find(&rest[..rest.len().min(HEAD_BYTES_MAX)], b"\r\n\r\n") else {
            return if rest.len() < HEAD_BYTES_MAX { Ok(None) } else { Err(malformed("a part with too long headers")) };
        };
        let lines = Some(&rest[..end]).filter(|lines| memmem::find(lines, &self.delimiter).is_none());
        let head = lines.and_then(|lines| head::of_part(&String::from_utf8_lossy(lines)));
        let head = head.ok_or_else(|| malformed("a part whose name servers may read in different ways"))?;
        if self.fields.len() == FIELDS_MAX {
            return Err(Flaw::new(format!("has more than {FIELDS_MAX} fields")));
        }
        let content = match content_of(&operation.graph, schema, &head) {
            _ if is_excepted(&head.name, tolerance) => Content::Unread,
            Content::Text if head.is_encoded => return Err(Flaw::new("must be plain UTF-8").within(&head.name)),
            content => content,
        };
        self.text_bytes += head.name.len();
        self.check_room(0)?;
        // Swagger 2 has no lists of files, so its documents describe several as one.
        let is_further_file = tolerance.is_lenient
            && content == Content::Unread
            && matches!(self.fields.last(), Some((name, None)) if *name == head.name)
            && operation.graph.types(&schemas_of(&operation.graph, schema, &head.name)) & types::ARRAY == 0
            && !head.name.ends_with(']');
        if !is_further_file {
            self.fields.push((head.name, None));
        }
        self.state = State::Content(content);
        Ok(Some(line.len() + end + 4))
    }

    fn check_room(&self, more: usize) -> Result<(), Flaw> {
        match self.text_bytes + more > TEXT_BYTES_MAX {
            true => Err(Flaw::new(format!("has more than {TEXT_BYTES_MAX} bytes in fields that aren't files"))),
            false => Ok(()),
        }
    }

    fn read_content(
        &mut self,
        operation: &Operation,
        tolerance: &Tolerance,
        content: Content,
        rest: &[u8],
    ) -> Result<Option<usize>, Flaw> {
        let found = memmem::find(&rest[self.searched..], &self.delimiter).map(|at| self.searched + at);
        self.searched = rest.len().saturating_sub(self.delimiter.len());
        // The line break before a delimiter is no content.
        let length = found.unwrap_or(self.searched).saturating_sub(2);
        let is_kept = content == Content::Text || content == Content::FreeText && length <= FREE_TEXT_BYTES_MAX;
        if is_kept {
            self.check_room(length)?;
        } else {
            self.state = State::Content(Content::Unread);
        }
        let Some(end) = found else { return Ok(Some(length).filter(|length| !is_kept && *length > 0)) };
        // Some servers take a boundary for one wherever it stands. A part may end with its head.
        if end > 0 && !rest[..end].ends_with(b"\r\n") {
            return Err(malformed("its boundary within a part"));
        }
        if is_kept && let Some((name, _)) = self.fields.pop() {
            let text = String::from_utf8_lossy(&rest[..length]).into_owned();
            self.check_single(operation, tolerance, &name, &text).map_err(|flaw| flaw.within(&name))?;
            self.text_bytes += text.len();
            self.fields.push((name, Some(text)));
        }
        self.state = State::Delimiter;
        Ok(Some(end))
    }

    /// Checks a field that takes one plain value before it is sent, since a server may act on a form that breaks off.
    fn check_single(
        &mut self,
        operation: &Operation,
        tolerance: &Tolerance,
        name: &str,
        text: &str,
    ) -> Result<(), Flaw> {
        // It tells servers how to decode the other fields.
        if name == "_charset_" && !is_known_charset(text) {
            return Err(Flaw::new("must be UTF-8"));
        }
        let graph = &*operation.graph;
        let parts = graph.parts(&[operation.planned(self.plan)?.1]);
        let schemas: Ids = parts.iter().filter_map(|id| graph[*id].members()?.get(name)?.schema).collect();
        if graph.types(&schemas) & (types::ARRAY | types::OBJECT) != 0 || tolerance.is_lenient && text.is_empty() {
            return Ok(());
        }
        if !self.singles.insert(name.to_owned()) {
            return Err(Flaw::new(TWICE));
        }
        let mut checker = Checker::new(graph, text.len());
        let mut reader = Fields::new(&mut checker, false);
        reader.value(&schemas, &mut [Field { keys: "", text }], None, 0)?;
        let items = reader.items;
        schemas.iter().try_for_each(|id| checker.judge(*id, Json(&items)))
    }
}

/// The schema decides what is a file. A file name alone would let any value pass unread.
fn content_of(graph: &Graph, form: Id, head: &PartHead) -> Content {
    let mut parts = graph.possibilities(&schemas_of(graph, form, &head.name));
    let is_free = !parts.is_empty()
        && parts.iter().all(|id| graph[*id].possible & !types::NULL == types::STRING && graph[*id].rules.is_empty());
    let elements = graph.possibilities(&graph.of_element(&parts, 0));
    parts.extend(elements);
    parts.retain(|id| graph[*id].possible & !(types::ARRAY | types::NULL) != 0);
    let takes_anything = |id: &Id| {
        let says_nothing =
            |rule: &Rule| matches!(rule, Rule::All(_) | Rule::Either(_) | Rule::Items { .. } | Rule::Unchecked);
        graph[*id].possible & (types::STRING | types::OBJECT) != 0 && graph[*id].rules.iter().all(says_nothing)
    };
    let has_format =
        |name: &str| parts.iter().any(|id| graph.note(&[*id], |notes| notes.format.as_deref()) == Some(name));
    let is_file_class =
        |id: &Id| graph.note(&[*id], |notes| notes.name.as_deref()).is_some_and(|name| FILE_CLASSES.contains(&name));
    // Django REST framework describes a file by the URL that it will have.
    let may_be_file =
        has_format("uri") || has_format("byte") || parts.iter().any(is_file_class) || parts.iter().all(takes_anything);
    if has_format("binary") || head.has_file_name && may_be_file {
        Content::Unread
    } else if is_free {
        Content::FreeText
    } else {
        Content::Text
    }
}

/// What the form's schema says of a field such as `note` or `pages[0][scan]`.
fn schemas_of(graph: &Graph, form: Id, mut keys: &str) -> Ids {
    let mut schemas = Ids::from([form]);
    for _ in 0..=KEYS_MAX {
        if keys.is_empty() || schemas.is_empty() {
            break;
        }
        let parts = graph.possibilities(&schemas);
        let is_named = parts.iter().any(|id| graph[*id].members().is_some_and(|all| all.get(keys).is_some()));
        let (key, rest) = if is_named { (keys, "") } else { split_key(keys) };
        schemas = graph.of_member(&parts, key);
        if schemas.is_empty() {
            // Some servers ignore letter case. Go also folds `ſ` and the Kelvin sign.
            let folded = (!key.is_ascii()).then(|| key.replace('ſ', "s").replace('\u{212a}', "k"));
            let key = folded.as_deref().unwrap_or(key);
            let all = parts.iter().filter_map(|id| graph[*id].members()).flat_map(|members| &members.list);
            schemas.extend(all.filter(|member| member.name.eq_ignore_ascii_case(key)).find_map(|member| member.schema));
        }
        schemas.extend(graph.of_element(&parts, 0));
        keys = rest;
    }
    schemas
}
