//! Parses text into trees of nodes with positions. Limits are checked before an alias is expanded.

use std::{
    borrow::Cow,
    collections::{HashMap, hash_map},
    rc::Rc,
};

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, Span, StrInput, Tag, options};

use super::{
    ERRORS_MAX, Limits,
    scalar::{quote, shorten},
    source_map::Mark,
};

/// An error in a document.
#[derive(Debug)]
pub(super) struct Error {
    pub at: Mark,
    pub path: String,
    pub message: String,
}

impl Error {
    pub fn new(at: Mark, message: impl Into<String>) -> Self {
        Self { at, path: String::new(), message: message.into() }
    }
}

/// A value and its position. An alias shares the node that it refers to.
#[derive(Debug)]
pub(super) struct Node<'t> {
    pub at: Mark,
    pub content: Content<'t>,
    /// The line on which a literal block (`|`) begins. Only there are the lines of a text those of the file.
    pub first_line: Option<u32>,
    /// The number of nodes of this subtree, the bytes of its scalars and its depth, with aliases expanded.
    nodes: usize,
    bytes: usize,
    levels: usize,
}

#[derive(Debug)]
pub(super) enum Content<'t> {
    /// An unquoted scalar. Its type depends on its text.
    Plain(Cow<'t, str>),
    /// A string.
    Text(Cow<'t, str>),
    List(Vec<Rc<Node<'t>>>),
    Mapping(Vec<Entry<'t>>),
}

/// A member of a mapping.
#[derive(Debug, Clone)]
pub(super) struct Entry<'t> {
    pub key: Cow<'t, str>,
    pub at: Mark,
    pub value: Rc<Node<'t>>,
}

impl<'t> Node<'t> {
    pub fn scalar(at: Mark, content: Content<'t>) -> Self {
        let bytes = match &content {
            Content::Plain(text) | Content::Text(text) => text.len(),
            _ => 0,
        };
        Self { at, content, first_line: None, nodes: 1, bytes, levels: 0 }
    }

    pub fn list(at: Mark, items: Vec<Rc<Self>>) -> Self {
        let mut node = Self::collection(at, items.iter(), 0);
        node.content = Content::List(items);
        node
    }

    pub fn mapping(at: Mark, entries: Vec<Entry<'t>>) -> Self {
        let keys = entries.iter().map(|entry| entry.key.len()).sum();
        let mut node = Self::collection(at, entries.iter().map(|entry| &entry.value), keys);
        node.content = Content::Mapping(entries);
        node
    }

    fn collection<'n>(at: Mark, children: impl Iterator<Item = &'n Rc<Self>>, keys: usize) -> Self
    where
        't: 'n,
    {
        let mut node =
            Self { at, content: Content::List(Vec::new()), first_line: None, nodes: 1, bytes: keys, levels: 0 };
        for child in children {
            node.nodes = node.nodes.saturating_add(child.nodes);
            node.bytes = node.bytes.saturating_add(child.bytes);
            node.levels = node.levels.max(child.levels);
        }
        node.levels += 1;
        node
    }

    /// Whether this is an empty value, `~` or `null`.
    pub fn is_null(&self) -> bool {
        matches!(&self.content, Content::Plain(text) if matches!(&**text, "" | "~" | "null" | "Null" | "NULL"))
    }
}

/// The tree of one document, and errors that don't prevent reading the rest of it.
#[derive(Debug)]
pub(super) struct Tree<'t> {
    pub root: Rc<Node<'t>>,
    pub errors: Vec<Error>,
}

/// An iterator over the documents of a text. It ends after the first error.
pub(super) struct Trees<'t> {
    parser: Parser<'t, StrInput<'t>>,
    limits: Limits,
    documents: usize,
    nodes: usize,
    bytes: usize,
    ended: bool,
}

/// A list or mapping that isn't complete yet.
enum Frame<'t> {
    List { at: Mark, anchor: usize, items: Vec<Rc<Node<'t>>> },
    Mapping { at: Mark, anchor: usize, entries: Vec<Entry<'t>>, seen: HashMap<Cow<'t, str>, Mark>, key: Key<'t> },
}

/// The key of a mapping's next entry.
enum Key<'t> {
    Awaited,
    Given(Cow<'t, str>, Mark),
    /// The key is invalid. Its value is skipped.
    Invalid,
}

impl<'t> Trees<'t> {
    pub fn new(text: &'t str, limits: &Limits) -> Self {
        let options = options! { emit_comments: false };
        Self {
            parser: Parser::new_from_str_with_options(text, options),
            limits: limits.clone(),
            documents: 0,
            nodes: 0,
            bytes: 0,
            ended: false,
        }
    }

    fn document(&mut self) -> Option<Result<Tree<'t>, Error>> {
        loop {
            match self.parser.next_event()? {
                Err(error) => return Some(Err(self.scan_error(&error))),
                Ok((Event::StreamEnd { .. }, _)) => return None,
                Ok((Event::DocumentStart { .. }, span)) => {
                    self.documents += 1;
                    if self.documents > self.limits.documents_max {
                        let message = format!("more than {} documents", self.limits.documents_max);
                        return Some(Err(Error::new(mark(&span), message)));
                    }
                    return Some(self.tree());
                }
                Ok(_) => {}
            }
        }
    }

    /// The tree after a document's start.
    fn tree(&mut self) -> Result<Tree<'t>, Error> {
        let mut stack: Vec<Frame<'t>> = Vec::new();
        let mut anchors: HashMap<usize, Rc<Node<'t>>> = HashMap::new();
        let mut errors = Vec::new();
        loop {
            let (event, span) = match self.parser.next_event() {
                Some(Ok(next)) => next,
                Some(Err(error)) => return Err(self.scan_error(&error)),
                None => return Err(Error::new((0, 0), "the text ends within a document")),
            };
            let at = mark(&span);
            let (node, anchor, at) = match event {
                Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                    self.spend(at, 1, text.len())?;
                    // The parser's position of a block is that of its first line that isn't empty.
                    let empty_lines = text.bytes().take_while(|byte| *byte == b'\n').count() as u32;
                    let first_line =
                        matches!(style, ScalarStyle::Literal { .. }).then(|| at.0.saturating_sub(empty_lines));
                    let content =
                        content(text, style, tag.as_deref()).map_err(|message| Error::new(tag_mark(&span), message))?;
                    (Rc::new(Node { first_line, ..Node::scalar(at, content) }), anchor, at)
                }
                Event::Alias { anchor_id: id, .. } => {
                    let Some(node) = anchors.get(&id) else {
                        return Err(Error::new(at, "this alias refers to what it is part of"));
                    };
                    // Counted before it is used, so that nested aliases ("billion laughs") hit the limit and not the memory.
                    self.spend(at, node.nodes, node.bytes)?;
                    self.deepen(at, stack.len() + node.levels)?;
                    (node.clone(), 0, at)
                }
                Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                    self.spend(at, 1, 0)?;
                    self.deepen(at, stack.len() + 1)?;
                    core_tag(tag.as_deref(), "seq").map_err(|message| Error::new(tag_mark(&span), message))?;
                    stack.push(Frame::List { at, anchor, items: Vec::new() });
                    continue;
                }
                Event::MappingStart { anchor_id: anchor, tag, .. } => {
                    self.spend(at, 1, 0)?;
                    self.deepen(at, stack.len() + 1)?;
                    core_tag(tag.as_deref(), "map").map_err(|message| Error::new(tag_mark(&span), message))?;
                    stack.push(Frame::Mapping {
                        at,
                        anchor,
                        entries: Vec::new(),
                        seen: HashMap::new(),
                        key: Key::Awaited,
                    });
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => match stack.pop() {
                    Some(Frame::List { at, anchor, items }) => (Rc::new(Node::list(at, items)), anchor, at),
                    Some(Frame::Mapping { at, anchor, entries, .. }) => {
                        (Rc::new(Node::mapping(at, entries)), anchor, at)
                    }
                    None => return Err(Error::new(at, "a list or mapping ends that did not begin")),
                },
                Event::DocumentEnd { .. } => return Err(Error::new(at, "the document ends without a value")),
                _ => continue,
            };
            if anchor > 0 {
                anchors.insert(anchor, node.clone());
            }
            match stack.last_mut() {
                None => return Ok(Tree { root: node, errors }),
                Some(Frame::List { items, .. }) => items.push(node),
                Some(Frame::Mapping { entries, seen, key, .. }) => {
                    if let Err(mut error) = insert(entries, seen, key, node, at)
                        && errors.len() <= ERRORS_MAX
                    {
                        error.path = join(&path(&stack), &error.path);
                        errors.push(error);
                    }
                }
            }
        }
    }

    fn spend(&mut self, at: Mark, nodes: usize, bytes: usize) -> Result<(), Error> {
        self.nodes = self.nodes.saturating_add(nodes);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.nodes > self.limits.nodes_max {
            return Err(Error::new(at, format!("more than {} values, aliases expanded", self.limits.nodes_max)));
        }
        let bytes_max = self.limits.bytes_max.saturating_mul(2);
        if self.bytes > bytes_max {
            return Err(Error::new(at, format!("more than {bytes_max} bytes, aliases expanded")));
        }
        Ok(())
    }

    fn deepen(&self, at: Mark, levels: usize) -> Result<(), Error> {
        if levels > self.limits.depth_max { Err(self.too_deep(at)) } else { Ok(()) }
    }

    fn too_deep(&self, at: Mark) -> Error {
        Error::new(at, format!("nested deeper than {} levels", self.limits.depth_max))
    }

    fn scan_error(&self, error: &granit_parser::ScanError) -> Error {
        let at = (number(error.marker().line()), number(error.marker().col() + 1));
        match error.kind() {
            ErrorKind::RecursionLimitExceeded => self.too_deep(at),
            kind => Error::new(at, format!("{}{}", error.info(), hint(kind))),
        }
    }
}

/// Advice for the most common mistakes.
fn hint(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::TabNotAllowed | ErrorKind::TabInBlockIndentation => "; indent with blanks",
        ErrorKind::InvalidTrailingDoubleQuotedScalar | ErrorKind::MappingValueNotAllowed => {
            "; if this is an expression or text, put the whole of it in single quotes"
        }
        _ => "",
    }
}

impl<'t> Iterator for Trees<'t> {
    type Item = Result<Tree<'t>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let next = self.document();
        self.ended = !matches!(next, Some(Ok(_)));
        next
    }
}

/// Adds a complete node to a mapping, as key or as value. The path of an error is relative to the mapping.
fn insert<'t>(
    entries: &mut Vec<Entry<'t>>,
    seen: &mut HashMap<Cow<'t, str>, Mark>,
    key: &mut Key<'t>,
    node: Rc<Node<'t>>,
    at: Mark,
) -> Result<(), Error> {
    let fail = |path: &str, message: String| Err(Error { at, path: path.to_owned(), message });
    match std::mem::replace(key, Key::Invalid) {
        Key::Given(name, at) => {
            entries.push(Entry { key: name, at, value: node });
            *key = Key::Awaited;
        }
        Key::Invalid => *key = Key::Awaited,
        Key::Awaited => {
            let name = match &node.content {
                Content::Text(text) | Content::Plain(text) if !node.is_null() => text.clone(),
                _ => return fail("", "a key must be text".to_owned()),
            };
            if matches!(&node.content, Content::Plain(text) if text == "<<") {
                return fail("", "merge keys (`<<`) are not supported; write the members out".to_owned());
            }
            match seen.entry(name.clone()) {
                hash_map::Entry::Occupied(first) => {
                    let (line, column) = first.get();
                    return fail(&shorten(&name), format!("this key is given twice, first at {line}:{column}"));
                }
                hash_map::Entry::Vacant(free) => free.insert(at),
            };
            *key = Key::Given(name, at);
        }
    }
    Ok(())
}

/// The path of the innermost list or mapping.
fn path(stack: &[Frame<'_>]) -> String {
    let mut path = String::new();
    for frame in stack.iter().rev().skip(1).rev() {
        match frame {
            Frame::List { items, .. } => path.push_str(&format!("[{}]", items.len())),
            Frame::Mapping { key: Key::Given(name, _), .. } => path = join(&path, &shorten(name)),
            Frame::Mapping { .. } => {}
        }
    }
    path
}

/// `path.name`, or the one that isn't empty.
pub(super) fn join(path: &str, name: &str) -> String {
    match (path, name) {
        ("", name) => name.to_owned(),
        (path, "") => path.to_owned(),
        (path, name) => format!("{path}.{name}"),
    }
}

fn content<'t>(text: Cow<'t, str>, style: ScalarStyle, tag: Option<&Tag>) -> Result<Content<'t>, String> {
    let open = matches!(style, ScalarStyle::Plain { .. });
    match tag {
        None if open => Ok(Content::Plain(text)),
        None => Ok(Content::Text(text)),
        Some(tag) => match tag.core_suffix() {
            Some("str" | "binary") => Ok(Content::Text(text)),
            Some("int" | "float" | "bool" | "null") => Ok(Content::Plain(text)),
            _ if tag.original() == "!" => Ok(Content::Text(text)),
            _ => Err(format!("the tag {} is not supported", quote(&tag.original()))),
        },
    }
}

fn core_tag(tag: Option<&Tag>, expected: &str) -> Result<(), String> {
    match tag {
        Some(tag) if tag.core_suffix() != Some(expected) && tag.original() != "!" => {
            Err(format!("the tag {} is not supported here", quote(&tag.original())))
        }
        _ => Ok(()),
    }
}

/// The position of a value's tag.
fn tag_mark(span: &Span) -> Mark {
    span.tag_start().map_or_else(|| mark(span), |marker| (number(marker.line()), number(marker.col() + 1)))
}

fn mark(span: &Span) -> Mark {
    (number(span.start.line()), number(span.start.col() + 1))
}

fn number(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// Converts JSON to a tree without positions.
pub(super) fn from_json<'t>(value: &'t serde_json::Value, limits: &Limits) -> Result<Rc<Node<'t>>, Error> {
    json_node(value, limits.depth_max)
        .ok_or_else(|| Error::new((0, 0), format!("nested deeper than {} levels", limits.depth_max)))
}

fn json_node(value: &serde_json::Value, levels: usize) -> Option<Rc<Node<'_>>> {
    use serde_json::Value;
    let at = (0, 0);
    Some(Rc::new(match value {
        Value::Null => Node::scalar(at, Content::Plain("null".into())),
        Value::Bool(value) => Node::scalar(at, Content::Plain(value.to_string().into())),
        Value::Number(number) => Node::scalar(at, Content::Plain(number.to_string().into())),
        Value::String(text) => Node::scalar(at, Content::Text(text.into())),
        Value::Array(items) => {
            let levels = levels.checked_sub(1)?;
            Node::list(at, items.iter().map(|item| json_node(item, levels)).collect::<Option<_>>()?)
        }
        Value::Object(members) => {
            let levels = levels.checked_sub(1)?;
            let entries = members
                .iter()
                .map(|(key, value)| Some(Entry { key: key.into(), at, value: json_node(value, levels)? }))
                .collect::<Option<_>>()?;
            Node::mapping(at, entries)
        }
    }))
}
