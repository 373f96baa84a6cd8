//! Reads the operations of a parsed document.

mod parts;
mod servers;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use hashbrown::HashSet;
use http::{HeaderValue, Method};
use serde_json::Value;

use self::parts::Parts;
use super::{About, Document};
use crate::{
    Deployment, Error, Operation,
    error::below,
    graph::{ANYTHING, Compiler, Dialect},
    operation::{Kind, Parameter, Place, Style},
    template::Template,
    text::{items, members, text_of, weight},
    variants,
    visible::shown,
    walk::{METHODS, Part, Position, follow, walk},
};

const OPERATIONS_MAX: usize = 20_000;
/// Of one operation.
const PARAMETERS_MAX: usize = 512;
const ID_BYTES_MAX: usize = 512;
const KEYS_MAX: usize = 64;

pub(super) fn document(text: &str, mut root: Value, deployment: &Deployment) -> Result<Document, Error> {
    let has_siblings = match text_of(&root["openapi"]).split('.').collect::<Vec<_>>()[..] {
        ["3", "0", ..] => false,
        ["3", "1" | "2", ..] => true,
        _ if root.get("swagger").is_some() => return Err(Error::Swagger),
        _ => return Err(Error::Version),
    };
    crate::resolve_anchors(&mut root);
    let mut outside = None;
    walk(&mut root, Position::One(Part::Root), &mut |object, _| {
        let reference = object.get("$ref").and_then(Value::as_str).filter(|reference| !reference.starts_with('#'));
        outside = outside.take().or_else(|| reference.map(|reference| Error::Outside(shown(reference, 200))));
    });
    outside.map_or(Ok(()), Err)?;

    let dialect = Dialect { has_siblings, checks_formats: true, hidden_by: Some("readOnly"), is_strict: true };
    let mut parts = Parts::new(&root, Compiler::new(&root, dialect), deployment);
    let (mut about, sources) = (about(&root, &mut parts)?, operations_of(&root)?);
    let base_paths = servers::base_paths(&sources, &mut about, &mut parts)?;
    for (path, _) in members(&root["paths"]).filter(|(_, item)| item.get("additionalOperations").is_some()) {
        parts.warn(&below("paths", path), "has `additionalOperations`, whose requests count as unknown");
    }
    let mut reader = Reader { parts, about: &about, ids: HashSet::new() };
    let mut operations = Vec::new();
    for (source, base_path) in sources.iter().zip(&base_paths) {
        operations.push(reader.operation(source, &base_path[about.root.len()..])?);
    }
    let (graph, mut warnings) = reader.parts.compiler.finish()?;
    let graph = Arc::new(graph);
    operations.iter_mut().for_each(|operation| operation.graph = graph.clone());
    let routes = variants::routes(&mut operations, &mut warnings);
    let (warnings, tools, responses) = (warnings.finish(), OnceLock::new(), OnceLock::new());
    Ok(Document { text: text.into(), about, operations, routes, warnings, tools, responses })
}

/// An operation as it is written.
pub(crate) struct Source<'v> {
    pub path: &'v str,
    pub method: &'static str,
    pub operation: &'v Value,
    /// The members of its path item that operations inherit.
    pub shared: BTreeMap<&'static str, &'v Value>,
}

/// In the order of [`Document::operations`].
pub(crate) fn operations_of(root: &Value) -> Result<Vec<Source<'_>>, Error> {
    if !matches!(root["paths"], Value::Null | Value::Object(_)) {
        return Err(Error::invalid("paths", "must be an object"));
    }
    let mut found = Vec::new();
    for (path, own) in members(&root["paths"]).filter(|(path, _)| !path.starts_with("x-")) {
        let place = below("paths", path);
        let referred = follow(root, own, &place)?;
        let get = |key: &str| own.get(key).or(referred.get(key));
        let shared = ["parameters", "summary", "description", "servers"].map(|key| Some((key, get(key)?)));
        for (method, operation) in METHODS.into_iter().filter_map(|method| Some((method, get(method)?))) {
            let operation = follow(root, operation, &below(&place, method))?;
            if !operation.is_object() {
                return Err(Error::invalid(&below(&place, method), "must be an object"));
            }
            found.push(Source { path, method, operation, shared: shared.into_iter().flatten().collect() });
        }
        if found.len() > OPERATIONS_MAX {
            return Err(Error::TooLarge(format!("it has more than {OPERATIONS_MAX} operations")));
        }
    }
    Ok(found)
}

fn about(root: &Value, parts: &mut Parts<'_>) -> Result<About, Error> {
    let (url, base_path) = servers::url_and_path(&root["servers"][0]);
    if base_path.is_none() {
        parts.warn("servers[0].url", servers::NO_BASE_PATH);
    }
    let (schemes, mut keys) = (&root["components"]["securitySchemes"], Vec::new());
    for (name, scheme) in members(schemes) {
        let scheme = follow(root, scheme, &below("components.securitySchemes", name))?;
        let key = (text_of(&scheme["in"]), text_of(&scheme["name"]));
        keys.extend((scheme["type"] == "apiKey" && !keys.contains(&key)).then_some(key));
        if keys.len() > KEYS_MAX {
            return Err(Error::TooLarge(format!("it has more than {KEYS_MAX} API keys")));
        }
    }
    Ok(About {
        title: text_of(&root["info"]["title"]),
        version: text_of(&root["info"]["version"]),
        description: text_of(&root["info"]["description"]),
        server: (url.contains("://") && !url.contains('{')).then_some(url),
        base_path: base_path.unwrap_or_default(),
        root: String::new(),
        own_prefixes: Vec::new(),
        deployment: parts.deployment.clone(),
        has_security: members(schemes).next().is_some(),
        keys,
    })
}

/// Of a `content`: JSON if it has that, and else the first.
pub(crate) fn best_media_type(content: &Value) -> Option<(&String, &Value)> {
    let is_json = |name: &str| Kind::of(name.split(';').next().unwrap_or_default().trim().as_bytes()) == Kind::Json;
    members(content).min_by_key(|(name, _)| (name.contains('*'), *name != "application/json", !is_json(name)))
}

struct Reader<'v, 'a> {
    parts: Parts<'v>,
    about: &'a About,
    ids: HashSet<Arc<str>>,
}

impl<'v> Reader<'v, '_> {
    fn operation(&mut self, source: &Source<'v>, prefix: &str) -> Result<Operation, Error> {
        let (operation, path_place) = (source.operation, below("paths", source.path));
        let place = below(&path_place, source.method);
        self.parts.charge(weight(operation) + source.shared.values().map(|value| weight(value)).sum::<usize>())?;
        let method = Method::from_bytes(source.method.to_uppercase().as_bytes()).expect("the methods are tokens");
        let mut template =
            Template::parse(prefix, source.path).map_err(|problem| Error::invalid(&path_place, problem))?;
        let parameters = self.parameters(source, &template, &path_place)?;
        let is_multi = |name: &String| {
            self.about.deployment.multi_segment.contains(name)
                || parameters.iter().any(|it| it.place == Place::Path && it.is_multi && it.name == *name)
        };
        template.multi = template.segments.iter().rposition(|segment| segment.is_bare() && is_multi(&segment.names[0]));

        let inherited = |key: &str| operation.get(key).or(source.shared.get(key).copied()).unwrap_or(&Value::Null);
        let body = operation.get("requestBody").map(|body| self.parts.body(body, &below(&place, "requestBody")));
        Ok(Operation {
            id: self.id(
                text_of(&operation["operationId"]),
                format!("{method} {}", shown(source.path, usize::MAX)),
                &place,
            ),
            method,
            path: source.path.into(),
            prefix: prefix.into(),
            tags: items(&operation["tags"]).iter().map(|tag| text_of(tag).into()).collect(),
            summary: text_of(inherited("summary")),
            description: text_of(inherited("description")),
            is_deprecated: operation["deprecated"] == true,
            sunset: text_of(&operation["x-sunset"]),
            template,
            parameters,
            body: body.transpose()?.flatten(),
            accept: self.accept(&operation["responses"], &place)?,
            is_shadowed: false,
            variant: None,
            graph: Arc::default(),
        })
    }

    fn id(&mut self, given: String, mut fallback: String, place: &str) -> Arc<str> {
        let is_usable =
            given.len() <= ID_BYTES_MAX && shown(&given, ID_BYTES_MAX) == given && !self.ids.contains(&*given);
        while self.ids.contains(&*fallback) {
            fallback.push('_');
        }
        if !is_usable {
            let problem =
                format!("is known as `{fallback}`: its `operationId` is taken, too long or has invisible characters");
            self.parts.warn(place, &problem);
        }
        let id: Arc<str> = if is_usable && !given.is_empty() { given } else { fallback }.into();
        self.ids.insert(id.clone());
        id
    }

    fn parameters(
        &mut self,
        source: &Source<'v>,
        template: &Template,
        path_place: &str,
    ) -> Result<Vec<Arc<Parameter>>, Error> {
        let place = below(path_place, source.method);
        let lists =
            [(source.shared.get("parameters").copied(), path_place), (source.operation.get("parameters"), &place)];
        let mut all: Vec<Arc<Parameter>> = Vec::new();
        for (list, place) in lists {
            let list = list.map_or(&[][..], items);
            if list.len() > PARAMETERS_MAX {
                let problem = format!(
                    "has more than {PARAMETERS_MAX} parameters: of the rest, only the path's are checked and seen by rules"
                );
                self.parts.warn(place, &problem);
            }
            for (index, parameter) in list.iter().enumerate() {
                let place = format!("{place}.parameters[{index}]");
                let Some(parameter) = self.parts.parameter(parameter, &place)? else {
                    continue;
                };
                if index >= PARAMETERS_MAX && parameter.place != Place::Path {
                    continue;
                }
                if parameter.place == Place::Path && !template.names().any(|name| name == parameter.name) {
                    self.parts.warn(&place, "is ignored: the path doesn't have it");
                // The gateway sets the credential, so callers needn't.
                } else if !self.about.is_key(parameter.place.name(), &parameter.name) {
                    match all.iter().position(|other| (other.place, &other.key) == (parameter.place, &parameter.key)) {
                        Some(inherited) => all[inherited] = parameter,
                        None => all.push(parameter),
                    }
                }
            }
        }
        for name in template.names() {
            if !all.iter().any(|parameter| parameter.place == Place::Path && parameter.name == name) {
                self.parts
                    .warn(&place, &format!("doesn't declare `{}` of its path, which may be anything", shown(name, 64)));
                all.push(Arc::new(undeclared(name)));
            }
        }
        all.sort_by_key(|parameter| parameter.place);
        Ok(all)
    }

    /// The media type of the first success that has one.
    fn accept(&mut self, responses: &'v Value, place: &str) -> Result<Option<HeaderValue>, Error> {
        for (status, response) in members(responses).filter(|(status, _)| status.starts_with('2')) {
            let Ok(response) = follow(self.parts.root, response, place) else {
                self.parts.warn(&below(&below(place, "responses"), status), "has a broken reference");
                continue;
            };
            self.parts.charge(members(&response["content"]).map(|(name, _)| name.len() + 16).sum())?;
            if let Some((name, _)) = best_media_type(&response["content"]) {
                return Ok(HeaderValue::try_from(name).ok());
            }
        }
        Ok(None)
    }
}

fn undeclared(name: &str) -> Parameter {
    Parameter {
        name: name.to_owned(),
        key: name.to_owned(),
        place: Place::Path,
        style: Style::Simple,
        is_exploded: false,
        is_required: true,
        is_declared_required: true,
        allows_empty: false,
        is_multi: false,
        schema: ANYTHING,
        description: String::new(),
        example: None,
    }
}
