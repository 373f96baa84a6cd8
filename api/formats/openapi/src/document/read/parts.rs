//! Reads parameters and request bodies. Operations that refer to the same one share it.

use std::sync::Arc;

use hashbrown::HashMap;
use http::HeaderName;
use serde_json::{
    Value,
    value::{RawValue, to_raw_value},
};

use super::best_media_type;
use crate::{
    Deployment, Error,
    error::below,
    graph::{ANYTHING, Compiler},
    operation::{Body, Kind, Media, Parameter, Place, Style},
    text::{members, text_of, weight},
    walk::{address, follow},
};

/// What references may expand the operations to.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
const EXAMPLE_BYTES_MAX: usize = 16 << 10;
const NAME_BYTES_MAX: usize = 256;
/// Of one body.
const MEDIA_TYPES_MAX: usize = 256;
/// The specification ignores the first three. The others aren't the caller's to choose.
const IGNORED_HEADERS: [&str; 5] = ["accept", "content-type", "authorization", "host", "content-length"];

pub(super) struct Parts<'v> {
    pub root: &'v Value,
    pub compiler: Compiler<'v>,
    pub deployment: &'v Deployment,
    /// By the addresses of their sources.
    parameters: HashMap<usize, Option<Arc<Parameter>>>,
    bodies: HashMap<usize, Option<Arc<Body>>>,
    bytes: usize,
}

impl<'v> Parts<'v> {
    pub fn new(root: &'v Value, compiler: Compiler<'v>, deployment: &'v Deployment) -> Self {
        Self { root, compiler, deployment, parameters: HashMap::new(), bodies: HashMap::new(), bytes: 0 }
    }

    pub fn warn(&mut self, place: &str, problem: &str) {
        self.compiler.warnings.add(place, problem);
    }

    /// Counts what a reference may have repeated.
    pub fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes += bytes;
        match self.bytes > EXPANDED_BYTES_MAX {
            true => {
                Err(Error::TooLarge(format!("its references expand its operations beyond {EXPANDED_BYTES_MAX} bytes")))
            }
            false => Ok(()),
        }
    }

    /// `None` for one that is ignored.
    pub fn parameter(&mut self, source: &'v Value, place: &str) -> Result<Option<Arc<Parameter>>, Error> {
        let source = follow(self.root, source, place)?;
        if let Some(known) = self.parameters.get(&address(source)) {
            return Ok(known.clone());
        }
        let parameter = self.new_parameter(source, place)?.map(Arc::new);
        self.parameters.insert(address(source), parameter.clone());
        Ok(parameter)
    }

    fn new_parameter(&mut self, source: &'v Value, at: &str) -> Result<Option<Parameter>, Error> {
        if source["in"] == "querystring" {
            self.warn(at, "isn't checked: it stands for the whole query");
            return Ok(None);
        }
        let name = text_of(&source["name"]);
        let place = Place::ALL.into_iter().find(|place| source["in"] == place.name());
        let Some(place) = place.filter(|_| (1..=NAME_BYTES_MAX).contains(&name.len())) else {
            return Err(Error::invalid(
                at,
                "needs a `name` of up to 256 bytes, and `in: path`, `query`, `header` or `cookie`",
            ));
        };
        let key = if place == Place::Header { name.to_ascii_lowercase() } else { name.clone() };
        if place == Place::Header && HeaderName::try_from(&key).is_err() {
            self.warn(at, "is ignored: no header can have its name");
            return Ok(None);
        }
        if place == Place::Header && IGNORED_HEADERS.contains(&&*key) {
            return Ok(None);
        }
        let (mut style, is_exploded) = self.style(source, place, at);
        let mut holder = source;
        if let Some((media_type, media)) = best_media_type(&source["content"]) {
            let is_json = Kind::of(essence(media_type).as_bytes()) == Kind::Json;
            // What another media type means can't be checked.
            (style, holder) = if is_json {
                (Style::Json, follow(self.root, media, at).unwrap_or(media))
            } else {
                (style, &Value::Null)
            };
        }
        let schema = holder.get("schema").map(|schema| self.compiler.add(schema, &below(at, "schema"))).transpose()?;
        let is_supplied = self.deployment.supplies(place.name(), &name);
        Ok(Some(Parameter {
            name,
            key,
            place,
            style,
            is_exploded,
            is_required: place == Place::Path || source["required"] == true && !is_supplied,
            is_declared_required: place == Place::Path || source["required"] == true,
            allows_empty: place == Place::Query && source["allowEmptyValue"] == true,
            is_multi: source["x-multi-segment"] == true,
            schema: schema.unwrap_or(ANYTHING),
            description: text_of(&source["description"]),
            example: self.example(if source.get("example").is_some() { source } else { holder })?,
        }))
    }

    /// With `explode`.
    fn style(&mut self, source: &Value, place: Place, at: &str) -> (Style, bool) {
        let default = if matches!(place, Place::Query | Place::Cookie) { Style::Form } else { Style::Simple };
        let style = match (source["style"].as_str(), place) {
            (Some("label"), Place::Path) => Style::Label,
            (Some("matrix"), Place::Path) => Style::Matrix,
            (Some("spaceDelimited"), Place::Query) => Style::Space,
            (Some("pipeDelimited"), Place::Query) => Style::Pipe,
            (Some("deepObject"), Place::Query) => Style::Deep,
            (None, _)
            | (Some("cookie"), Place::Cookie)
            | (Some("simple"), Place::Path | Place::Header)
            | (Some("form"), Place::Query | Place::Cookie) => default,
            _ => {
                self.warn(&below(at, "style"), "is ignored: there is no such style in this place");
                default
            }
        };
        (style, source["explode"].as_bool().unwrap_or(style == Style::Form))
    }

    fn example(&mut self, holder: &'v Value) -> Result<Option<Box<RawValue>>, Error> {
        let named =
            || members(&holder["examples"]).find_map(|(_, example)| follow(self.root, example, "").ok()?.get("value"));
        let Some(example) = holder.get("example").or_else(named).filter(|example| !example.is_null()) else {
            return Ok(None);
        };
        let bytes = weight(example);
        self.charge(bytes)?;
        Ok((bytes <= EXAMPLE_BYTES_MAX).then(|| to_raw_value(example).ok()).flatten())
    }

    /// `None` for one without media types.
    pub fn body(&mut self, source: &'v Value, place: &str) -> Result<Option<Arc<Body>>, Error> {
        let source = follow(self.root, source, place)?;
        if let Some(known) = self.bodies.get(&address(source)) {
            return Ok(known.clone());
        }
        if members(&source["content"]).nth(MEDIA_TYPES_MAX).is_some() {
            return Err(Error::invalid(place, format!("has more than {MEDIA_TYPES_MAX} media types")));
        }
        let place = below(place, "content");
        let media =
            members(&source["content"]).map(|(name, media)| self.media(essence(name), media, &below(&place, name)));
        let mut media = media.collect::<Result<Vec<_>, _>>()?;
        media.sort_by_key(|media| (media.kind, media.name.contains('*'), media.name != "application/json"));
        let (is_required, description) = (source["required"] == true, text_of(&source["description"]));
        let body = (!media.is_empty()).then(|| Arc::new(Body { is_required, description, media }));
        self.bodies.insert(address(source), body.clone());
        Ok(body)
    }

    fn media(&mut self, name: String, source: &'v Value, place: &str) -> Result<Media, Error> {
        let source = follow(self.root, source, place).unwrap_or(source);
        self.charge(weight(&source["encoding"]))?;
        if source.get("itemSchema").is_some() {
            self.warn(&below(place, "itemSchema"), "isn't checked: a sequence of items streams through");
        }
        let referred = follow(self.root, &source["schema"], place).unwrap_or(&Value::Null);
        let is_file = referred["format"] == "binary" && referred["type"] == "string";
        let schema = source.get("schema").filter(|_| !is_file);
        let schema = schema.map(|schema| self.compiler.add(schema, &below(place, "schema"))).transpose()?;
        // Converted documents and Springfox write `*/*` for JSON.
        let is_json = matches!(&*name, "*/*" | "application/*") && schema.is_some();
        let encoding = |(name, encoding): (&String, &Value)| {
            let (style, is_exploded) = self.style(encoding, Place::Query, &below(&below(place, "encoding"), name));
            (name.clone(), style, is_exploded)
        };
        let mut encodings: Vec<_> = members(&source["encoding"]).map(encoding).collect();
        encodings.sort_by(|one, other| one.0.cmp(&other.0));
        let kind = if is_json { Kind::Json } else { Kind::of(name.as_bytes()) };
        Ok(Media { name, kind, schema, encodings, example: self.example(source)? })
    }
}

fn essence(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
