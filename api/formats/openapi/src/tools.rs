//! The operations as tools of MCP: their definitions, and the request that a call becomes.

mod former;
mod input_schema;
mod patch;

use std::{collections::BTreeMap, sync::Arc};

use hashbrown::{HashMap, HashSet};
use http::Method;
use serde_json::{Value, json, value::RawValue};

use self::former::Wording;
use crate::{
    Document, Mismatch, MismatchKind, Operation, Outgoing,
    graph::{ANYTHING, Graph, Id, Rule, types},
    mismatch::Flaw,
    operation::{Input, Kind, Parameter, Place},
    tape::{Item, Tape},
    visible::{prose, shown, visible},
};

/// A body with more members is one argument.
const FLATTENED_MAX: usize = 200;
const DEFINITION_BYTES_MAX: usize = 128 << 10;
const ALL_DEFINITIONS_BYTES_MAX: usize = 32 << 20;
const DESCRIPTION_CHARS_MAX: usize = 2000;
/// Leaves room for a suffix within the 64 characters that providers allow.
const ARGUMENT_BYTES_MAX: usize = 52;
/// Arguments that the refusal of an unknown one lists.
const SHOWN_MAX: usize = 30;

/// No argument sets these headers: they route a request, frame it, or say who sends it.
const RESERVED_HEADERS: [&str; 19] = [
    "accept-encoding",
    "connection",
    "cookie",
    "expect",
    "forwarded",
    "http2-settings",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "true-client-ip",
    "upgrade",
    "via",
    "x-client-ip",
    "x-host",
    "x-method-override",
    "x-real-ip",
    "x-rewrite-url",
    "x-url-scheme",
];
const RESERVED_PREFIXES: [&str; 6] =
    ["content-", "proxy-", "x-forwarded-", "x-http-method", "x-octelium-", "x-original-"];

/// The tools of a document.
#[derive(Debug, Default)]
pub struct Tools {
    /// In the order of their operations.
    pub all: Vec<Tool>,
    /// The IDs of the other operations, each with why it can't be a tool.
    pub left_out: Vec<(Arc<str>, String)>,
    index: HashMap<Arc<str>, usize>,
}

/// An operation as a tool.
#[derive(Debug)]
pub struct Tool {
    /// Unique, and made from the operation's ID with letters, digits, `_` and `-`. It may have more than 64 of them.
    pub name: Arc<str>,
    /// The index of its operation.
    pub operation: usize,
    /// The JSON of a `Tool` of MCP. The same document always gives the same.
    pub definition: String,
    arguments: Vec<Argument>,
    /// Whether the body is an object whose members are arguments.
    is_flattened: bool,
}

#[derive(Debug)]
struct Argument {
    name: String,
    target: Target,
    /// It must fit all of them.
    schemas: Vec<Id>,
    is_required: bool,
}

#[derive(Debug)]
enum Target {
    /// An index into the operation's parameters.
    Parameter(usize),
    Member(String),
    Body,
    /// Which of several kinds of patches the body is.
    PatchFormat,
}

impl Tools {
    /// The tool of this name.
    pub fn named(&self, name: &str) -> Option<&Tool> {
        self.index.get(name).map(|at| &self.all[*at])
    }

    pub(crate) fn of(document: &Document) -> Self {
        let (mut tools, mut bytes) = (Self::default(), 0);
        // An ID that is a name already keeps it.
        let mut taken: HashSet<_> = document.operations().iter().map(|operation| operation.id.to_string()).collect();
        for (index, operation) in document.operations().iter().enumerate() {
            let name = match word(&operation.id, "-", "operation") {
                name if name == *operation.id => name,
                name => unique(name, &mut taken),
            };
            let tool = match bytes > ALL_DEFINITIONS_BYTES_MAX {
                true => Err(format!("the definitions before it have more than {ALL_DEFINITIONS_BYTES_MAX} bytes")),
                false => Tool::of(document, index, name.into(), Wording::Current),
            };
            match tool {
                Ok(tool) => {
                    bytes += tool.definition.len();
                    tools.index.insert(tool.name.clone(), tools.all.len());
                    tools.all.push(tool);
                }
                Err(why) => tools.left_out.push((operation.id.clone(), why)),
            }
        }
        tools
    }
}

/// `text` with one `_` for each run of characters other than letters, digits, `_` and `signs`.
fn word(text: &str, signs: &str, fallback: &str) -> String {
    let pieces = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && !signs.contains(c));
    let word = pieces.filter(|piece| !piece.is_empty()).collect::<Vec<_>>().join("_");
    if word.is_empty() { fallback.to_owned() } else { word }
}

fn unique(mut name: String, taken: &mut HashSet<String>) -> String {
    let stem = name.len();
    // After a few, a number that is rarely taken.
    for number in (2..10).chain(taken.len() + 10..) {
        if taken.insert(name.clone()) {
            break;
        }
        name.replace_range(stem.., &format!("_{number}"));
    }
    name
}

impl Tool {
    fn of(document: &Document, index: usize, name: Arc<str>, wording: Wording) -> Result<Self, String> {
        let operation = &document.operations()[index];
        if operation.is_shadowed {
            return Err("an earlier operation has the same method and path".to_owned());
        }
        if operation.method == Method::TRACE {
            return Err("TRACE would return the upstream's credential".to_owned());
        }
        if operation.path.split_once('?').is_some_and(|(_, query)| query.contains(['{', '}'])) {
            return Err("its path has a query with a variable".to_owned());
        }
        if operation
            .prefix
            .split('/')
            .chain(operation.path.split(['/', '?']))
            .any(|segment| matches!(segment, "." | ".."))
        {
            return Err("its path has a dot segment".to_owned());
        }
        let (arguments, is_flattened) = arguments(document, operation, wording)?;
        let is_reading = matches!(operation.method, Method::GET | Method::HEAD | Method::OPTIONS);
        let is_idempotent = is_reading || matches!(operation.method, Method::PUT | Method::DELETE);
        let mut definition = json!({
            "name": &*name,
            "description": description(operation),
            "inputSchema": input_schema::write(operation, &arguments, wording),
            // A POST may be a refund.
            "annotations": {"readOnlyHint": is_reading, "destructiveHint": !is_reading, "idempotentHint": is_idempotent},
        });
        if !operation.summary.trim().is_empty() {
            definition["title"] = json!(shown(operation.summary.trim(), 200));
        }
        let definition = made_visible(definition).to_string();
        if definition.len() > DEFINITION_BYTES_MAX {
            return Err(format!("its definition has more than {DEFINITION_BYTES_MAX} bytes"));
        }
        Ok(Self { name, operation: index, definition, arguments, is_flattened })
    }
}

fn description(operation: &Operation) -> String {
    let (summary, text) = (prose(&operation.summary, 200), prose(&operation.description, DESCRIPTION_CHARS_MAX));
    let text = match (summary.is_empty() || text.starts_with(&summary), text.is_empty()) {
        (true, true) => format!("{} {}", operation.method, operation.path),
        (true, false) => text,
        (false, true) => summary,
        (false, false) => format!("{summary}\n\n{text}"),
    };
    if operation.is_deprecated { format!("Deprecated. {text}") } else { text }
}

/// A model reads names, patterns and the values of an `enum` as well.
fn made_visible(value: Value) -> Value {
    match value {
        Value::String(text) => visible(&text).into(),
        Value::Array(items) => items.into_iter().map(made_visible).collect(),
        Value::Object(members) => {
            members.into_iter().map(|(key, value)| (visible(&key).into_owned(), made_visible(value))).collect()
        }
        other => other,
    }
}

fn is_reserved(document: &Document, parameter: &Parameter) -> bool {
    match parameter.place {
        Place::Path => false,
        Place::Query => document.is_always_reserved_in_query(&parameter.name),
        Place::Cookie => true,
        Place::Header => {
            // CGI and its heirs don't tell `_` from `-`.
            let name = parameter.key.replace('_', "-");
            RESERVED_HEADERS.contains(&&*name)
                || RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                || document.key_headers().any(|key| key.replace('_', "-").eq_ignore_ascii_case(&name))
        }
    }
}

/// With whether the body is flattened.
fn arguments(document: &Document, operation: &Operation, wording: Wording) -> Result<(Vec<Argument>, bool), String> {
    let (mut all, mut taken) = (Vec::new(), HashSet::new());
    let mut add = |name: &str, place: &str, target, schemas: &[Id], is_required| {
        let mut name = word(name, ".-", "argument");
        name.truncate(ARGUMENT_BYTES_MAX);
        let name = unique(if taken.contains(&name) { format!("{name}_{place}") } else { name }, &mut taken);
        all.push(Argument { name, target, schemas: schemas.to_vec(), is_required });
    };
    for (index, parameter) in operation.parameters.iter().enumerate() {
        let place = parameter.place.name();
        if wording == Wording::Current && document.deployment().supplies(place, &parameter.name) {
            continue;
        }
        match (is_reserved(document, parameter), parameter.is_declared_required) {
            (true, true) => {
                return Err(format!(
                    "it needs `{}` in the {place}, which no argument may set",
                    shown(&parameter.name, 64)
                ));
            }
            (true, false) => {}
            (false, is_required) => {
                add(&parameter.name, place, Target::Parameter(index), &[parameter.schema], is_required)
            }
        }
    }
    let Some(body) = &operation.body else {
        return Ok((all, false));
    };
    let formats = wording.patch_formats(body);
    let (graph, media) = (&*operation.graph, &body.media[formats.first().map_or(0, |(index, _)| *index)]);
    if media.kind == Kind::Multipart && media.sent() != "multipart/form-data"
        || media.kind == Kind::Binary && media.name.ends_with("/*") && media.name != "*/*"
    {
        return Err(format!("its body is `{}`", shown(&media.name, 64)));
    }
    let schema =
        media.schema.filter(|_| matches!(media.kind, Kind::Json | Kind::Form | Kind::Multipart)).unwrap_or(ANYTHING);
    let parts = graph.parts(&[schema]);
    let properties = graph.properties(&parts, FLATTENED_MAX + 1);
    let is_flattened = graph[schema].possible & types::OBJECT != 0
        && !properties.is_empty()
        && is_record(graph, &parts)
        && formats.iter().all(|(_, name)| *name != patch::JSON_PATCH);
    if !is_flattened {
        add("body", "body", Target::Body, &[schema], body.is_required);
    }
    for property in properties.iter().filter(|_| is_flattened) {
        add(property.name, "body", Target::Member(property.name.to_owned()), &property.schemas, property.is_required);
    }
    if !formats.is_empty() {
        add("contentType", "header", Target::PatchFormat, &[], false);
    }
    Ok((all, is_flattened))
}

/// Whether a few named members are all that the schemas speak of.
fn is_record(graph: &Graph, parts: &[Id]) -> bool {
    let is_simple = |rule: &Rule| match rule {
        Rule::Members(members) => {
            members.patterns.is_empty() && members.others.is_none_or(|id| graph[id].possible == 0)
        }
        Rule::Unevaluated { schema, .. } => graph[*schema].possible == 0,
        Rule::Choices(_) | Rule::Items { .. } | Rule::If { .. } => false,
        _ => true,
    };
    let members = parts.iter().filter_map(|id| graph[*id].members()).map(|members| members.list.len());
    members.sum::<usize>() <= FLATTENED_MAX
        && graph.choice(parts).is_none()
        && parts.iter().all(|id| graph[*id].rules.iter().all(is_simple))
}

impl Document {
    /// The request for a call of one of this document's tools. `arguments` is a JSON object, or empty. Null stands for an absent
    /// argument, except for a member of the body that may be null.
    ///
    /// # Errors
    /// If an argument is unknown, or the request wouldn't fit its operation or would be taken for another.
    pub fn call(&self, tool: &Tool, arguments: &[u8]) -> Result<Outgoing, Mismatch> {
        let of_arguments = |flaw: Flaw| flaw.of("arguments", MismatchKind::Parameter);
        let arguments = if matches!(arguments.trim_ascii(), b"" | b"null") { b"{}" } else { arguments };
        let is_object = matches!(Tape::parse(arguments).map_err(of_arguments)?.root().item(), Item::Map { .. });
        let given = serde_json::from_slice::<BTreeMap<String, &RawValue>>(arguments).ok().filter(|_| is_object);
        let given = given.ok_or_else(|| of_arguments(Flaw::new("must be an object")))?;
        if let Some(unknown) = given.keys().find(|name| !tool.arguments.iter().any(|known| known.name == **name)) {
            let known: Vec<_> = tool.arguments.iter().take(SHOWN_MAX).map(|known| &*known.name).collect();
            let more = if tool.arguments.len() > SHOWN_MAX { " and more" } else { "" };
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(of_arguments(Flaw::new(format!("is unknown; the tool has {known}{more}")).within(unknown)));
        }
        let operation = &self.operations()[tool.operation];
        let (mut input, mut members, mut format) = (Input::default(), BTreeMap::new(), None);
        for (argument, value) in
            tool.arguments.iter().filter_map(|argument| Some((argument, *given.get(&argument.name)?)))
        {
            let may_be_null = argument.is_required || operation.graph.types(&argument.schemas) & types::NULL != 0;
            match (&argument.target, value.get() == "null") {
                (Target::Parameter(index), false) => input.parameters.push((&operation.parameters[*index], value)),
                (Target::Member(name), is_null) if !is_null || may_be_null => members.extend([(name, value)]),
                (Target::Body, is_null) if !is_null || argument.is_required => input.body = Some(value),
                (Target::PatchFormat, false) => format = Some(value),
                _ => {}
            }
        }
        let is_sent =
            tool.is_flattened && (!members.is_empty() || operation.body.as_ref().is_some_and(|body| body.is_required));
        let object = is_sent.then(|| serde_json::value::to_raw_value(&members).ok()).flatten();
        input.body = input.body.or(object.as_deref());
        if let Some(body) = &operation.body {
            input.media = patch::choose(body, format, input.body).map_err(of_arguments)?;
        }
        self.request(tool.operation, &input)
    }
}
