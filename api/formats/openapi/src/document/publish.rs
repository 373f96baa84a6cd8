//! Writes a document that has some of the operations, and nothing that only the others need.

use hashbrown::{HashMap, HashSet};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::{Document, read::operations_of};
use crate::{
    text::{items, members, weight},
    walk::{Part, Position, follow, resolve, walk},
};

/// References can point into each other's targets, each of which is copied.
const COPIED_BYTES_MAX: usize = 128 << 20;

pub(super) fn document(document: &Document, url: &str, keeps: &dyn Fn(usize) -> bool) -> Value {
    let mut source = document.source();
    // These and extensions name other hosts, the upstream's credentials, and operations that may be left out.
    walk(&mut source, Position::One(Part::Root), &mut |object, position| match position {
        Position::One(Part::PathItem | Part::Operation) => {
            object.retain(|key, _| key != "servers" && key != "security" && !key.starts_with("x-"))
        }
        Position::One(Part::Response) => drop(object.remove("links")),
        _ => {}
    });
    let is_key = |parameter: &Value| {
        let parameter = follow(&source, parameter, "").unwrap_or(parameter);
        let (place, name) = (parameter["in"].as_str(), parameter["name"].as_str());
        let (place, name) = (place.unwrap_or_default(), name.unwrap_or_default());
        document.about.is_key(place, name) || document.deployment().supplies(place, name)
    };
    let (usual_prefix, _) = document.prefixes();
    let servers = |prefix: &str| json!([{"url": format!("{url}{prefix}")}]);
    let (mut paths, mut tags) = (json!({}), HashSet::new());
    for (index, found) in
        operations_of(&source).unwrap_or_default().into_iter().enumerate().filter(|(at, _)| keeps(*at))
    {
        let item = &mut paths[found.path];
        for (key, value) in found.shared.into_iter().chain([(found.method, found.operation)]) {
            item[key] = value.clone();
        }
        for pointer in ["/parameters".to_owned(), format!("/{}/parameters", found.method)] {
            if let Some(Value::Array(parameters)) = item.pointer_mut(&pointer) {
                parameters.retain(|parameter| !is_key(parameter));
            }
        }
        if *document.operations[index].prefix != *usual_prefix {
            item[found.method]["servers"] = servers(&document.operations[index].prefix);
        }
        tags.extend(document.operations[index].tags.iter().map(|tag| &**tag));
    }
    let mut published = json!({"paths": paths, "servers": servers(usual_prefix), "security": [{"bearer": []}]});
    for (key, value) in members(&source) {
        if ["openapi", "info", "jsonSchemaDialect", "externalDocs"].contains(&key.as_str()) {
            published[key] = value.clone();
        }
    }
    let is_used = |tag: &&Value| tag["name"].as_str().is_some_and(|name| tags.contains(name));
    published["tags"] = items(&source["tags"]).iter().filter(is_used).cloned().collect();
    keep_reached(&mut published, &source);
    published["components"]["securitySchemes"] = json!({"bearer": {"type": "http", "scheme": "bearer"}});
    published
}

/// Gives `document`, an object, as its `components` those of `whole` that it reaches. What it refers to elsewhere in `whole` becomes
/// a component too.
pub fn keep_reached(document: &mut Value, whole: &Value) {
    let mut reach = Reach { whole, pending: Vec::new(), names: HashMap::new(), bytes: 0 };
    document["components"] = json!({});
    walk(document, Position::One(Part::Root), &mut |object, position| reach.visit(object, position));
    while let Some((part, name, mut component)) = reach.pending.pop() {
        walk(&mut component, Position::One(part), &mut |object, position| reach.visit(object, position));
        document["components"][part.section().unwrap_or_default()][name] = component;
    }
}

struct Reach<'v> {
    whole: &'v Value,
    pending: Vec<(Part, String, Value)>,
    /// The name of each component that was reached, by its pointer in `whole`.
    names: HashMap<String, String>,
    bytes: usize,
}

impl Reach<'_> {
    fn visit(&mut self, object: &mut Map<String, Value>, position: Position) {
        let Position::One(part) = position else {
            return;
        };
        if let Some(Value::String(reference)) = object.get_mut("$ref") {
            self.reach(reference, part);
        }
        let mapping = object.get_mut("discriminator").and_then(|tag| tag.get_mut("mapping")?.as_object_mut());
        for target in mapping.into_iter().flat_map(Map::values_mut) {
            match target {
                Value::String(reference) if reference.starts_with('#') => self.reach(reference, Part::Schema),
                Value::String(name) => self.reach(&mut format!("#/components/schemas/{name}"), Part::Schema),
                _ => {}
            }
        }
    }

    fn reach(&mut self, reference: &mut String, part: Part) {
        let pointer = percent_decode_str(reference.trim_start_matches('#')).decode_utf8_lossy().into_owned();
        if let ["", "components", section, name, ..] = pointer.split('/').collect::<Vec<_>>()[..]
            && let Some(part) = Part::in_section(section)
        {
            let own = format!("/components/{section}/{name}");
            self.take(self.whole.pointer(&own), own, part, name.replace("~1", "/").replace("~0", "~"));
        } else if let (Some(section), Some(target)) = (part.section(), resolve(self.whole, reference)) {
            let mut free = (self.names.len()..).map(|number| format!("part{number}"));
            let name = free.find(|name| self.whole["components"][section].get(name).is_none()).unwrap_or_default();
            let key = format!("{section}{pointer}");
            self.take(Some(target), key.clone(), part, name);
            *reference = format!("#/components/{section}/{}", self.names[&key]);
        }
    }

    fn take(&mut self, component: Option<&Value>, key: String, part: Part, name: String) {
        if let Some(component) = component.filter(|_| !self.names.contains_key(&key)) {
            self.bytes += weight(component);
            self.names.insert(key, name.clone());
            self.pending.push((part, name, if self.bytes > COPIED_BYTES_MAX { json!({}) } else { component.clone() }));
        }
    }
}
