//! Writes a tool's `inputSchema` in JSON Schema 2020-12.
//!
//! It may allow more than the operation does, and never less. So `oneOf` becomes `anyOf`, conditions and negations are left out, and
//! a schema for which there is no room keeps only its type. A provider refuses a whole request for one schema that it dislikes, so
//! every array has `items`, no `enum` repeats a value, and only portable patterns are kept.

use std::collections::VecDeque;

use hashbrown::{HashMap, HashSet};
use serde_json::{Map, Value, json};

use super::{Argument, Target, Wording, patch, unique, word};
use crate::{
    Operation,
    graph::{Graph, Id, Node, Rule, types},
    operation::{Kind, upload},
    visible::prose,
};

/// About the room for the schemas of one tool. Those nearest to the arguments get it first.
const BYTES_MAX: usize = 32 << 10;
const DEPTH_MAX: usize = 16;
const DESCRIPTION_CHARS_MAX: usize = 600;
/// What a schema takes that has only its type.
const BARE_BYTES: usize = 24;
/// A schema up to this size is repeated, and a larger one goes into `$defs`.
const REPEATED_BYTES_MAX: usize = 200;

pub(super) fn write(operation: &Operation, arguments: &[Argument], wording: Wording) -> Value {
    let mut writer = Writer::new(&operation.graph, arguments.iter().flat_map(|argument| &argument.schemas), wording);
    let mut properties = Map::new();
    for argument in arguments {
        let mut schema = writer.all_of(&argument.schemas);
        let description = match (&argument.target, operation.body.as_deref()) {
            (Target::Parameter(index), _) => operation.parameters[*index].description.clone(),
            (Target::Member(_), Some(body)) if body.media[0].kind == Kind::Multipart => {
                let graph = &operation.graph;
                if let Some(Value::Object(files)) = upload::schema_of_files(graph, &argument.schemas) {
                    schema = files;
                }
                graph.note(&argument.schemas, |notes| notes.description.as_deref()).unwrap_or_default().to_owned()
            }
            (Target::PatchFormat, Some(body)) => {
                let names: Vec<_> = patch::formats(body).into_iter().map(|(_, name)| json!(name)).collect();
                schema = of_types(types::STRING);
                schema.insert("enum".into(), distinct(&names));
                patch::ABOUT_FORMAT.to_owned()
            }
            (Target::Body, Some(body))
                if wording.patch_formats(body).iter().any(|(_, name)| *name == patch::JSON_PATCH) =>
            {
                let either = json!([schema, {"type": "array", "items": {"type": "object"}}]);
                schema = Map::from_iter([("anyOf".to_owned(), either)]);
                format!("{} {}", patch::ABOUT_BODY, body.description)
            }
            (Target::Body, Some(body)) => {
                let (media, text) = (&body.media[0], &body.description);
                match media.kind {
                    Kind::Text | Kind::Binary => drop(schema.insert("type".into(), json!("string"))),
                    Kind::Form | Kind::Multipart => drop(schema.entry("type").or_insert(json!("object"))),
                    _ => {}
                }
                match media.kind {
                    Kind::Text => format!("The body, as {}. {text}", media.sent()),
                    Kind::Binary => format!("The body, as {} in Base64. {text}", media.sent()),
                    _ => text.clone(),
                }
            }
            _ => String::new(),
        };
        if !description.trim().is_empty() {
            schema.insert("description".into(), json!(prose(&description, DESCRIPTION_CHARS_MAX)));
        }
        properties.insert(argument.name.clone(), schema.into());
    }
    let mut schema = json!({"type": "object", "properties": properties, "additionalProperties": false});
    let required: Vec<_> =
        arguments.iter().filter(|argument| argument.is_required).map(|argument| &argument.name).collect();
    if !required.is_empty() {
        schema["required"] = json!(required);
    }
    while let Some((id, name)) = writer.pending.pop() {
        schema["$defs"][name] = writer.whole(id).into();
    }
    schema
}

struct Writer<'g> {
    graph: &'g Graph,
    wording: Wording,
    /// The schemas that have room, with whether they go into `$defs`.
    chosen: HashMap<Id, bool>,
    names: HashMap<Id, String>,
    taken: HashSet<String>,
    pending: Vec<(Id, String)>,
}

impl<'g> Writer<'g> {
    fn new<'a>(graph: &'g Graph, roots: impl Iterator<Item = &'a Id>, wording: Wording) -> Self {
        let mut queue: VecDeque<_> = roots.map(|id| (*id, 0)).collect();
        let (mut chosen, mut left, mut looked_at) = (HashMap::new(), BYTES_MAX, HashMap::new());
        while let Some((id, depth)) = queue.pop_front() {
            if let Some(is_large) = looked_at.get(&id) {
                chosen.entry(id).and_modify(|is_shared| *is_shared = *is_large);
                continue;
            }
            let measured = measure(graph, &graph[id], left, wording).filter(|_| depth <= DEPTH_MAX);
            looked_at.insert(
                id,
                measured.as_ref().is_some_and(|(bytes, inner)| *bytes > REPEATED_BYTES_MAX || !inner.is_empty()),
            );
            if let Some((bytes, inner)) = measured {
                left -= bytes;
                chosen.insert(id, false);
                queue.extend(inner.into_iter().map(|id| (id, depth + 1)));
            }
        }
        Self { graph, wording, chosen, names: HashMap::new(), taken: HashSet::new(), pending: Vec::new() }
    }

    fn schema(&mut self, id: Id) -> Map<String, Value> {
        match self.chosen.get(&id) {
            None => self.of_types(id, self.graph[id].possible),
            Some(false) => self.whole(id),
            Some(true) => {
                let name = self.names.entry(id).or_insert_with(|| {
                    let name = self.graph.note(&[id], |notes| notes.name.as_deref()).unwrap_or_default();
                    let name = unique(word(name, ".-", "schema"), &mut self.taken);
                    self.pending.push((id, name.clone()));
                    name
                });
                Map::from_iter([("$ref".to_owned(), json!(format!("#/$defs/{name}")))])
            }
        }
    }

    fn of_types(&self, id: Id, types: types::Types) -> Map<String, Value> {
        if self.wording == Wording::Current {
            return of_types(types);
        }
        let implied = self.graph.parts(&[id]).iter().fold(0, |all, part| all | self.graph[*part].implied_types);
        let mut schema = of_types(if types == types::ANY { types } else { types & !implied });
        schema.remove("items");
        schema
    }

    fn all_of(&mut self, ids: &[Id]) -> Map<String, Value> {
        match ids {
            [] => Map::new(),
            [id] => self.schema(*id),
            _ => Map::from_iter([("allOf".to_owned(), self.list(ids))]),
        }
    }

    fn list(&mut self, ids: &[Id]) -> Value {
        ids.iter().map(|id| Value::from(self.schema(*id))).collect()
    }

    fn whole(&mut self, id: Id) -> Map<String, Value> {
        let (node, mut bases) = (&self.graph[id], Vec::new());
        let mut schema = self.of_types(id, node.types);
        for rule in &node.rules {
            match rule {
                Rule::All(base) => bases.push(Value::from(self.schema(*base))),
                Rule::Either(either) if schema.contains_key("anyOf") => {
                    bases.push(json!({"anyOf": self.list(&either.branches)}))
                }
                _ => self.rule(rule, &mut schema),
            }
        }
        match &mut bases[..] {
            [] => {}
            [Value::Object(base)] if schema.is_empty() => schema = std::mem::take(base),
            _ => drop(schema.insert("allOf".into(), bases.into())),
        }
        if node.is_nullable {
            schema = or_null(schema);
        }
        if let Some(notes) = &node.notes {
            let description = notes.description.as_deref().map(|text| json!(prose(text, DESCRIPTION_CHARS_MAX)));
            let all = [
                ("description", description),
                ("format", self.wording.format(notes).clone().map(Value::from)),
                ("default", notes.default.clone()),
            ];
            schema.extend(all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        }
        schema
    }

    fn rule(&mut self, rule: &Rule, schema: &mut Map<String, Value>) {
        let mut set = |key: &str, value: Value| drop(schema.insert(key.to_owned(), value));
        let is_former = self.wording == Wording::Former;
        match rule {
            Rule::Choices(choices) if is_former => set("enum", choices.values.clone().into()),
            Rule::Choices(choices) if !choices.values.is_empty() => set("enum", distinct(&choices.values)),
            Rule::Bound { limit, is_max, is_exclusive } => {
                let keys =
                    if *is_exclusive { ["exclusiveMinimum", "exclusiveMaximum"] } else { ["minimum", "maximum"] };
                set(keys[usize::from(*is_max)], json!(limit));
            }
            Rule::MultipleOf(factor) => set("multipleOf", json!(factor)),
            Rule::Pattern(pattern) if is_former || is_portable(&pattern.source) => {
                set("pattern", json!(pattern.source))
            }
            Rule::Size { of, limit, is_max } => {
                let unit = match *of {
                    types::STRING => "Length",
                    types::ARRAY => "Items",
                    _ => "Properties",
                };
                set(&[if *is_max { "max" } else { "min" }, unit].concat(), json!(limit));
            }
            Rule::Unique => set("uniqueItems", json!(true)),
            Rule::Items { prefix, rest } => {
                if !prefix.is_empty() {
                    set("prefixItems", self.list(prefix));
                }
                set("items", self.all_of(rest.as_slice()).into());
            }
            Rule::Members(members) => {
                let graph = self.graph;
                let shown = || members.list.iter().filter(|member| member.schema.is_none_or(|id| !graph[id].is_hidden));
                let properties = shown().filter_map(|member| Some((&*member.name, self.schema(member.schema?))));
                let properties: Map<_, _> = properties.map(|(name, schema)| (name.to_owned(), schema.into())).collect();
                let required: Vec<_> =
                    shown().filter(|member| member.is_required).map(|member| &*member.name).collect();
                if !properties.is_empty() {
                    set("properties", properties.into());
                }
                if !required.is_empty() {
                    set("required", json!(required));
                }
                // Without a pattern, `additionalProperties` would apply to its members too.
                if !is_former && !members.patterns.iter().all(|(pattern, _)| is_portable(&pattern.source)) {
                    return;
                }
                if !members.patterns.is_empty() {
                    set(
                        "patternProperties",
                        members.patterns.iter().map(|(pattern, id)| (&*pattern.source, self.schema(*id))).collect(),
                    );
                }
                match members.others {
                    Some(id) if graph[id].possible == 0 => set("additionalProperties", json!(false)),
                    Some(id) => set("additionalProperties", self.schema(id).into()),
                    None => {}
                }
            }
            Rule::Either(either) if is_former || !either.branches.is_empty() => {
                set("anyOf", self.list(&either.branches))
            }
            _ => {}
        }
    }
}

/// About the bytes of a schema in which those within have only their types, and those within. `None` if it is more than `max`.
fn measure(graph: &Graph, node: &Node, max: usize, wording: Wording) -> Option<(usize, Vec<Id>)> {
    let mut bytes = node.notes.as_deref().map_or(0, |notes| {
        let length = |text: &Option<String>| text.as_ref().map_or(0, |text| text.len() + 16);
        length(&notes.description).min(DESCRIPTION_CHARS_MAX)
            + length(wording.format(notes))
            + notes.default.as_ref().map_or(0, crate::text::weight)
    });
    let mut inner = Vec::new();
    for rule in &node.rules {
        bytes += match rule {
            Rule::Choices(choices) => choices.bytes,
            Rule::Pattern(pattern) => pattern.source.len(),
            Rule::Items { prefix, .. } => BARE_BYTES * (prefix.len() + 1),
            Rule::Members(members) => BARE_BYTES * (members.list.len() + members.patterns.len()),
            Rule::Either(either) => BARE_BYTES * either.branches.len(),
            _ => BARE_BYTES,
        };
        match rule {
            _ if bytes > max => return None,
            Rule::Items { prefix, rest } => inner.extend(prefix.iter().chain(rest)),
            Rule::Members(members) => {
                bytes += members.list.iter().map(|member| member.name.len()).sum::<usize>();
                inner.extend(members.list.iter().filter_map(|member| member.schema).filter(|id| !graph[*id].is_hidden));
                inner.extend(members.patterns.iter().map(|(_, id)| *id).chain(members.others));
            }
            Rule::Either(either) => inner.extend(&either.branches),
            Rule::All(base) => inner.push(*base),
            _ => {}
        }
    }
    (bytes <= max).then_some((bytes, inner))
}

fn of_types(types: types::Types) -> Map<String, Value> {
    let (key, value) = match types::names(types).collect::<Vec<_>>()[..] {
        _ if types == types::ANY => return Map::new(),
        [] => ("not", json!({})),
        [name] => ("type", json!(name)),
        ref names => ("type", json!(names)),
    };
    let items = (types & types::ARRAY != 0).then(|| ("items".to_owned(), json!({})));
    [(key.to_owned(), value)].into_iter().chain(items).collect()
}

fn distinct(values: &[Value]) -> Value {
    let mut seen = HashSet::new();
    // `1.0` is `1`.
    values.iter().filter(|value| seen.insert(value.to_string().trim_end_matches(".0").to_owned())).cloned().collect()
}

/// Whether Python's `re` reads it too, with which OpenAI checks a schema.
fn is_portable(pattern: &str) -> bool {
    let mut escapes = pattern.split(r"\\").flat_map(|piece| piece.split('\\').skip(1));
    let is_common = |rest: &str| match rest.as_bytes() {
        [b'x' | b'u', next, ..] => *next != b'{',
        [b'd' | b'D' | b's' | b'S' | b'w' | b'W', b'-', next, ..] if rest.contains(']') => *next == b']',
        [letter, ..] => !letter.is_ascii_alphabetic() || b"bBdDsSwWfnrtv".contains(letter),
        [] => false,
    };
    escapes.all(is_common)
        && pattern.split("(?").skip(1).all(|group| group.starts_with(':'))
        && !pattern.contains("[^]")
}

fn or_null(mut schema: Map<String, Value>) -> Map<String, Value> {
    if ["$ref", "allOf", "anyOf", "not"].iter().any(|key| schema.contains_key(*key)) {
        return Map::from_iter([("anyOf".to_owned(), json!([schema, {"type": "null"}]))]);
    }
    for (key, none) in [("type", json!("null")), ("enum", Value::Null)] {
        match schema.get_mut(key) {
            Some(Value::Array(values)) if !values.contains(&none) => values.push(none),
            Some(one @ Value::String(_)) if *one != none => *one = json!([one, none]),
            _ => {}
        }
    }
    schema
}
