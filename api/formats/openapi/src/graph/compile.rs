//! Turns schemas into nodes. A keyword whose value makes no sense is a warning and isn't checked, because published documents have many.

mod keywords;

use hashbrown::HashMap;
use serde_json::{Map, Value};

use self::keywords::{choices, kubernetes_types, last_word, member, notes, read_types, require, size, tag};
use super::{
    ANYTHING, Either, Graph, Id, Members, Node, Rule, analyse,
    format::Format,
    pattern::Patterns,
    types::{self, Types},
};
use crate::{
    Error,
    error::{Warnings, below},
    text::{items, members},
    visible::shown,
    walk::{address, circle, target},
};

const NODES_MAX: usize = 250_000;
/// Schemas that are nothing but a reference to the next.
const ALIASES_MAX: usize = 512;
const SIZES: [(&str, Types, bool); 6] = [
    ("minLength", types::STRING, false),
    ("maxLength", types::STRING, true),
    ("minItems", types::ARRAY, false),
    ("maxItems", types::ARRAY, true),
    ("minProperties", types::OBJECT, false),
    ("maxProperties", types::OBJECT, true),
];

/// How schemas are read.
#[derive(Clone, Copy)]
pub(crate) struct Dialect {
    /// Whether keywords beside a `$ref` count. They do since OpenAPI 3.1 and draft 2019-09.
    pub has_siblings: bool,
    pub checks_formats: bool,
    /// `readOnly` or `writeOnly`. With `None` it is plain JSON Schema, without `nullable` and `discriminator` either.
    pub hidden_by: Option<&'static str>,
    /// Whether a broken reference is an error. Otherwise anything fits it.
    pub is_strict: bool,
}

pub(crate) struct Compiler<'v> {
    root: &'v Value,
    dialect: Dialect,
    nodes: Vec<Node>,
    /// By the addresses of their sources.
    ids: HashMap<usize, Id>,
    /// A list in place of recursion, since references can form long chains.
    pending: Vec<(Id, &'v Value, String)>,
    names: HashMap<Id, String>,
    patterns: Patterns,
    pub warnings: Warnings,
}

impl<'v> Compiler<'v> {
    pub fn new(root: &'v Value, dialect: Dialect) -> Self {
        let (ids, names, patterns, warnings) = Default::default();
        let nodes = vec![Node::of(types::ANY, Vec::new())];
        Self { root, dialect, nodes, ids, pending: Vec::new(), names, patterns, warnings }
    }

    /// The index that the schema will have.
    pub fn add(&mut self, mut schema: &'v Value, place: &str) -> Result<Id, Error> {
        let (mut aliases, mut reference) = (Vec::new(), None);
        let id = loop {
            if let Some(id) = self.ids.get(&address(schema)) {
                break *id;
            }
            aliases.push(address(schema));
            let Some(next) = schema["$ref"].as_str().filter(|_| members(schema).nth(1).is_none()) else {
                let id = self.push(Node::of(types::ANY, Vec::new()))?;
                self.pending.push((id, schema, abridged(reference.map_or_else(|| place.to_owned(), place_of))));
                break id;
            };
            let found = if aliases.len() > ALIASES_MAX { Err(circle(place)) } else { target(self.root, next, place) };
            match found {
                Ok(found) => (schema, reference) = (found, Some(next)),
                Err(error) => break self.broken(error)?,
            }
        };
        self.ids.extend(aliases.into_iter().map(|alias| (alias, id)));
        if let Some(reference) = reference {
            self.name(id, reference);
        }
        Ok(id)
    }

    pub fn finish(mut self) -> Result<(Graph, Warnings), Error> {
        while let Some((id, schema, place)) = self.pending.pop() {
            self.nodes[id] = match schema {
                Value::Object(keywords) => self.node(schema, keywords, &place)?,
                Value::Bool(false) => Node::of(0, Vec::new()),
                Value::Bool(true) => continue,
                _ => Node::of(types::ANY, vec![self.unchecked(&place, "isn't checked: it is no schema")]),
            };
        }
        for (id, name) in self.names {
            self.nodes[id].notes.get_or_insert_default().name = Some(name);
        }
        let mut graph = Graph { nodes: self.nodes };
        analyse::run(&mut graph, self.dialect.is_strict)?;
        Ok((graph, self.warnings))
    }

    fn push(&mut self, node: Node) -> Result<Id, Error> {
        if self.nodes.len() == NODES_MAX {
            return Err(Error::TooLarge(format!("it has more than {NODES_MAX} schemas")));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn name(&mut self, id: Id, reference: &str) {
        self.names.entry(id).or_insert_with(|| shown(last_word(reference), 64));
    }

    fn broken(&mut self, error: Error) -> Result<Id, Error> {
        if self.dialect.is_strict { Err(error) } else { self.push(Node::of(types::ANY, vec![Rule::Unchecked])) }
    }

    fn unchecked(&mut self, place: &str, why: &str) -> Rule {
        self.warnings.add(place, why);
        Rule::Unchecked
    }

    fn child(&mut self, schema: &'v Value, key: &str, place: &str) -> Result<Option<Id>, Error> {
        schema.get(key).map(|child| self.add(child, &below(place, key))).transpose()
    }

    fn children(&mut self, schema: &'v Value, key: &str, place: &str) -> Result<Vec<Id>, Error> {
        let children = items(&schema[key]).iter().enumerate();
        children.map(|(index, child)| self.add(child, &format!("{place}.{key}[{index}]"))).collect()
    }

    fn node(&mut self, schema: &'v Value, keywords: &'v Map<String, Value>, place: &str) -> Result<Node, Error> {
        let mut node = Node::of(types::ANY, Vec::new());
        if let Some(hidden_by) = self.dialect.hidden_by {
            node.is_nullable = schema["nullable"] == true;
            node.is_hidden = schema[hidden_by] == true;
            node.notes = notes(schema);
        }
        if let Some(reference) = schema["$ref"].as_str() {
            let id = match target(self.root, reference, place) {
                Ok(found) => self.add(found, &place_of(reference))?,
                Err(error) => self.broken(error)?,
            };
            self.name(id, reference);
            node.rules.push(Rule::All(id));
            if !self.dialect.has_siblings {
                return Ok(node);
            }
        }
        if let Some(names) = schema.get("type") {
            match read_types(names) {
                Some(types) if self.dialect.hidden_by.is_some() => {
                    node.implied_types = kubernetes_types(schema, place) & !types;
                    node.types = types | node.implied_types;
                }
                Some(types) => node.types = types,
                None => node.rules.push(self.unchecked(&below(place, "type"), "isn't checked: it names no type")),
            }
        }
        for (key, value) in keywords {
            match self.simple(&mut node, schema, key, value) {
                Ok(rule) => node.rules.extend(rule),
                Err(why) => node.rules.push(self.unchecked(&below(place, key), why)),
            }
        }
        self.arrays(&mut node.rules, schema, place)?;
        self.objects(&mut node.rules, schema, place)?;
        self.combinations(&mut node.rules, schema, place)?;
        node.rules.shrink_to_fit();
        Ok(node)
    }

    /// A keyword that holds no schema. The error says why it isn't checked.
    fn simple(
        &mut self,
        node: &mut Node,
        schema: &Value,
        key: &str,
        value: &Value,
    ) -> Result<Option<Rule>, &'static str> {
        const SENSELESS: &str = "isn't checked: its value has the wrong type";
        let number = || value.as_number().cloned().ok_or(SENSELESS);
        Ok(Some(match key {
            "enum" => choices(node, value.as_array().ok_or(SENSELESS)?.clone())?,
            "const" => choices(node, vec![value.clone()])?,
            "minimum" | "maximum" => {
                let is_max = key == "maximum";
                let is_exclusive = schema[if is_max { "exclusiveMaximum" } else { "exclusiveMinimum" }] == true;
                Rule::Bound { limit: number()?, is_max, is_exclusive }
            }
            "exclusiveMinimum" | "exclusiveMaximum" if !value.is_boolean() => {
                Rule::Bound { limit: number()?, is_max: key == "exclusiveMaximum", is_exclusive: true }
            }
            "multipleOf" if value.as_f64().is_some_and(|factor| factor > 0.0) => Rule::MultipleOf(number()?),
            "multipleOf" => return Err("isn't checked: it must be a number above 0"),
            "pattern" => Rule::Pattern(self.patterns.get(value.as_str().ok_or(SENSELESS)?)?),
            "format" if self.dialect.checks_formats => match value.as_str().and_then(Format::named) {
                Some(format) => Rule::Format(format),
                // It may be all that tells two alternatives apart.
                None if node.types & types::STRING != 0 => Rule::Unchecked,
                None => return Ok(None),
            },
            "uniqueItems" if value == true => Rule::Unique,
            "required" if !value.is_array() => {
                return Err("isn't checked: it must be a list of the object's members");
            }
            "$dynamicRef" | "$recursiveRef" => {
                return Err("isn't checked: only `$ref` is followed");
            }
            _ => match SIZES.iter().find(|(name, ..)| *name == key) {
                Some(&(_, of, is_max)) => Rule::Size { of, limit: size(value).ok_or(SENSELESS)?, is_max },
                None => return Ok(None),
            },
        }))
    }

    fn arrays(&mut self, rules: &mut Vec<Rule>, schema: &'v Value, place: &str) -> Result<(), Error> {
        let (prefix, rest) =
            if schema["items"].is_array() { ("items", "additionalItems") } else { ("prefixItems", "items") };
        let (prefix, rest) = (self.children(schema, prefix, place)?, self.child(schema, rest, place)?);
        if !prefix.is_empty() || rest.is_some() {
            rules.push(Rule::Items { prefix: prefix.into(), rest });
        }
        if let Some(id) = self.child(schema, "contains", place)? {
            let (min, max) = (size(&schema["minContains"]), size(&schema["maxContains"]));
            rules.push(Rule::Contains { schema: id, min: min.unwrap_or(1), max: max.unwrap_or(usize::MAX) });
        }
        Ok(())
    }

    fn objects(&mut self, rules: &mut Vec<Rule>, schema: &'v Value, place: &str) -> Result<(), Error> {
        let mut all = Members { others: self.child(schema, "additionalProperties", place)?, ..Members::default() };
        for (name, property) in members(&schema["properties"]) {
            member(&mut all, name).schema = Some(self.add(property, &below(&below(place, "properties"), name))?);
        }
        require(&mut all, &schema["required"]);
        for (source, property) in members(&schema["patternProperties"]) {
            let place = below(&below(place, "patternProperties"), source);
            match self.patterns.get(source) {
                Ok(pattern) => all.patterns.push((pattern, self.add(property, &place)?)),
                Err(why) => {
                    // Any other member may be one that the pattern allows.
                    all.others = Some(ANYTHING);
                    rules.push(self.unchecked(&place, why));
                }
            }
        }
        if !all.list.is_empty() || !all.patterns.is_empty() || all.others.is_some() {
            rules.push(Rule::Members(Box::new(all)));
        }
        rules.extend(self.child(schema, "propertyNames", place)?.map(Rule::Names));
        for key in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, needed) in members(&schema[key]) {
                let then = if needed.is_array() {
                    let mut others = Members::default();
                    require(&mut others, needed);
                    self.push(Node::of(types::ANY, vec![Rule::Members(Box::new(others))]))?
                } else {
                    self.add(needed, &below(&below(place, key), name))?
                };
                rules.push(Rule::When { name: name.as_str().into(), then });
            }
        }
        Ok(())
    }

    fn combinations(&mut self, rules: &mut Vec<Rule>, schema: &'v Value, place: &str) -> Result<(), Error> {
        rules.extend(self.children(schema, "allOf", place)?.into_iter().map(Rule::All));
        for (key, is_exclusive) in [("oneOf", true), ("anyOf", false)] {
            let branches = self.children(schema, key, place)?;
            if !branches.is_empty() {
                let tag = self.dialect.hidden_by.and_then(|_| tag(&schema["discriminator"], &schema[key], &branches));
                rules.push(Rule::Either(Box::new(Either { branches, is_exclusive, tag })));
            }
        }
        rules.extend(self.child(schema, "not", place)?.map(Rule::Not));
        if let Some(test) = self.child(schema, "if", place)? {
            let (then, otherwise) = (self.child(schema, "then", place)?, self.child(schema, "else", place)?);
            rules.push(Rule::If { test, then: then.unwrap_or(ANYTHING), otherwise: otherwise.unwrap_or(ANYTHING) });
        }
        for (key, of) in [("unevaluatedProperties", types::OBJECT), ("unevaluatedItems", types::ARRAY)] {
            rules.extend(self.child(schema, key, place)?.map(|schema| Rule::Unevaluated { of, schema }));
        }
        Ok(())
    }
}

/// `components.schemas.Order`.
fn place_of(reference: &str) -> String {
    shown(reference.trim_start_matches(['#', '/']), 200).replace('/', ".").replace("~1", "/")
}

/// Each pending schema keeps its place, so a deep one must not make all those below it large.
fn abridged(place: String) -> String {
    const END_BYTES: usize = 100;
    if place.len() <= 2 * END_BYTES {
        return place;
    }
    let (head, tail) = (place.floor_char_boundary(END_BYTES), place.ceil_char_boundary(place.len() - END_BYTES));
    [&place[..head], "…", &place[tail..]].concat()
}
