//! Turns references to a schema's `$anchor`, `$id` or own `$defs` into the pointers from the root that all other code follows.

use std::rc::Rc;

use hashbrown::HashMap;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Map, Value};

use crate::{
    text::{items, members},
    walk::{Part, Position, resolve, walk},
};

const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Each reference gets a copy of its pointer. It also bounds an `$id` with its base.
const POINTER_BYTES_MAX: usize = 512;
const SCHEMA: Position = Position::One(Part::Schema);

/// Rewrites each `$ref` that has exactly one such target. One that leads somewhere from the root stays, whatever `$id` is above it,
/// because that is what its author means.
pub fn resolve_anchors(root: &mut Value) {
    let mut index = Index { root, way: Vec::new(), scopes: Vec::new(), names: HashMap::new(), references: Vec::new() };
    index.visit(root, Position::One(Part::Root), &Rc::from(""));
    let targets = index.references.iter().filter_map(|reference| Some((reference.holder, index.target(reference)?)));
    let mut targets: HashMap<_, _> = targets.collect();
    if targets.is_empty() {
        return;
    }

    walk(root, Position::One(Part::Root), &mut |object, _| {
        if let Some(pointer) = targets.remove(&address(object)) {
            object["$ref"] = pointer.into();
        }
    });
    // Readers of the published document would resolve the new pointers against an `$id`. Last, as a removal changes addresses.
    walk(root, Position::One(Part::Root), &mut |object, position| {
        object.retain(|key, _| position != SCHEMA || key != "$id")
    });
}

fn address(object: &Map<String, Value>) -> usize {
    std::ptr::from_ref(object).addr()
}

enum Step<'v> {
    Key(&'v str),
    Index(usize),
}

/// A `$ref` that leads nowhere from the root.
struct Reference<'v> {
    /// The address of its object.
    holder: usize,
    text: &'v str,
    /// The nearest `$id` above it, or empty.
    base: Rc<str>,
    /// The pointer to the nearest schema above it from which it leads somewhere.
    scope: Option<String>,
}

struct Index<'v> {
    root: &'v Value,
    way: Vec<Step<'v>>,
    /// The schemas on that way that have an `$id` or definitions, each with its depth. Pydantic writes `#/$defs/…` without an `$id`.
    scopes: Vec<(&'v Value, usize)>,
    /// Pointers by `ID`, `ID#anchor` and `#anchor`; `None` for a name that is given twice.
    names: HashMap<String, Option<String>>,
    references: Vec<Reference<'v>>,
}

impl<'v> Index<'v> {
    fn visit(&mut self, value: &'v Value, position: Position, base: &Rc<str>) {
        let outer_scopes = self.scopes.len();
        let id = if position == SCHEMA { self.add_schema(value, base) } else { None };
        let base = id.as_ref().unwrap_or(base);

        if let Some((object, text)) = value.as_object().zip(value["$ref"].as_str())
            && text.len() <= POINTER_BYTES_MAX
            && resolve(self.root, text).is_none()
        {
            let scope = self.scopes.iter().rfind(|(schema, _)| resolve(schema, text).is_some());
            let scope = scope.and_then(|(_, depth)| pointer(&self.way[..*depth]));
            self.references.push(Reference { holder: address(object), text, base: base.clone(), scope });
        }

        let elements = items(value).iter().enumerate().map(|(index, item)| (Step::Index(index), item, position));
        let members = members(value).filter_map(|(key, member)| Some((Step::Key(key), member, position.child(key)?)));
        for (step, child, position) in elements.chain(members) {
            self.way.push(step);
            self.visit(child, position, base);
            self.way.pop();
        }
        self.scopes.truncate(outer_scopes);
    }

    /// Returns its `$id`, resolved against `base`.
    fn add_schema(&mut self, schema: &'v Value, base: &str) -> Option<Rc<str>> {
        if ["$id", "$defs", "definitions"].iter().any(|key| schema.get(key).is_some()) {
            self.scopes.push((schema, self.way.len()));
        }

        // Drafts before 2019-09 write an anchor as `$id: '#name'`.
        let (id, old_anchor) = split(schema["$id"].as_str().unwrap_or_default());
        let id = (!id.is_empty()).then(|| join(base, id)).filter(|id| id.len() <= POINTER_BYTES_MAX);
        if let Some(id) = &id {
            self.add_name(id.clone());
        }

        let anchor = schema["$anchor"].as_str().or(schema["$dynamicAnchor"].as_str()).unwrap_or(old_anchor);
        if !anchor.is_empty() && !anchor.starts_with('/') {
            self.add_name(format!("#{anchor}"));
            if let Some(base) = Some(id.as_deref().unwrap_or(base)).filter(|base| !base.is_empty()) {
                self.add_name(format!("{base}#{anchor}"));
            }
        }
        id.map(Rc::from)
    }

    fn add_name(&mut self, name: String) {
        self.names.entry(name).and_modify(|pointer| *pointer = None).or_insert_with(|| pointer(&self.way));
    }

    fn target(&self, Reference { text, base, scope, .. }: &Reference<'_>) -> Option<String> {
        let named = |name: &str| self.names.get(name)?.clone();
        let (uri, fragment) = split(text);
        let id = if uri.is_empty() { base.to_string() } else { join(base, uri) };

        if !fragment.is_empty() && !fragment.starts_with('/') {
            return named(&format!("{id}#{fragment}")).or_else(|| named(text));
        }
        let schema = if uri.is_empty() { scope.clone() } else { named(&id) };
        Some(schema? + fragment)
    }
}

fn split(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves a URI against another (RFC 3986 §5.2), as far as identifiers need it.
fn join(base: &str, uri: &str) -> String {
    if uri.split('/').next().is_some_and(|first| first.contains(':')) {
        return uri.to_owned();
    }
    let host = base.find("://").map(|at| at + "://".len());
    let (origin, path) =
        base.split_at(host.map_or(0, |host| base[host..].find('/').map_or(base.len(), |at| host + at)));
    let folder = path.rsplit_once('/').filter(|_| !uri.starts_with('/')).map_or("", |(folder, _)| folder);

    let mut segments = Vec::new();
    for segment in folder.split('/').chain(uri.split('/')) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    format!("{origin}/{}", segments.join("/"))
}

fn pointer(way: &[Step<'_>]) -> Option<String> {
    let mut pointer = "#".to_owned();
    for step in way {
        pointer.push('/');
        match step {
            Step::Key(key) if pointer.len() + key.len() > POINTER_BYTES_MAX => return None,
            Step::Key(key) => pointer.extend(utf8_percent_encode(&key.replace('~', "~0").replace('/', "~1"), ESCAPED)),
            Step::Index(index) => pointer.push_str(&index.to_string()),
        }
    }
    Some(pointer)
}
