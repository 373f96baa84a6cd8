//! The items of a server's lists: tools, prompts, resources and their templates.

use std::{borrow::Cow, sync::Arc};

use aws_lc_rs::digest;

use crate::{Change, Json, Method, alias, edited, folded, headers, raw, string};

/// The longest name of a function that OpenAI and Anthropic accept.
const NAME_BYTES_MAX: usize = 64;
/// So much of an input schema is searched for arguments that headers repeat.
const MIRRORED_MAX: usize = 64;
const DEPTH_MAX: usize = 8;

/// One of a server's lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Listing {
    Tools,
    Prompts,
    Resources,
    Templates,
}

impl Listing {
    /// The one that a method asks for.
    pub fn of(method: Method) -> Option<Self> {
        [Self::Tools, Self::Prompts, Self::Resources, Self::Templates].into_iter().find(|list| list.method() == method)
    }

    /// The method that asks for it.
    pub fn method(self) -> Method {
        match self {
            Self::Tools => Method::ListTools,
            Self::Prompts => Method::ListPrompts,
            Self::Resources => Method::ListResources,
            Self::Templates => Method::ListTemplates,
        }
    }

    /// The method that uses one of its items.
    pub fn used_by(self) -> Method {
        match self {
            Self::Tools => Method::CallTool,
            Self::Prompts => Method::GetPrompt,
            Self::Resources | Self::Templates => Method::ReadResource,
        }
    }

    /// The member of a result that holds it.
    pub fn member(self) -> &'static str {
        match self {
            Self::Tools => "tools",
            Self::Prompts => "prompts",
            Self::Resources => "resources",
            Self::Templates => "resourceTemplates",
        }
    }

    /// The member by which requests name an item.
    pub fn key(self) -> &'static str {
        match self {
            Self::Tools | Self::Prompts => "name",
            Self::Resources => "uri",
            Self::Templates => "uriTemplate",
        }
    }
}

/// A tool's `annotations`, with the protocol's defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the protocol defines them")]
pub struct Hints {
    pub title: String,
    pub is_read_only: bool,
    pub is_destructive: bool,
    pub is_idempotent: bool,
    pub is_open_world: bool,
}

impl Hints {
    /// Reads them. What is no boolean counts as missing. The protocol gives `destructiveHint` and `idempotentHint` a meaning
    /// only for tools that write.
    pub fn read(annotations: Json<'_>) -> Self {
        let [title, read_only, destructive, idempotent, open_world] =
            annotations.pick(["title", "readOnlyHint", "destructiveHint", "idempotentHint", "openWorldHint"]);
        let is_read_only = read_only.raw() == b"true";
        Self {
            title: title.text().unwrap_or_default().into_owned(),
            is_read_only,
            is_destructive: !is_read_only && destructive.raw() != b"false",
            is_idempotent: is_read_only || idempotent.raw() == b"true",
            is_open_world: open_world.raw() != b"false",
        }
    }
}

/// An item of a list.
#[derive(Debug, Clone)]
pub struct Item {
    /// Its name or URI, as callers see it.
    pub name: Arc<str>,
    /// The same at its server.
    pub own_name: Arc<str>,
    /// Its JSON, as callers see it.
    pub json: String,
    /// What its server claims of it.
    pub hints: Hints,
    /// The URIs of the pages that show its results.
    pub pages: Vec<String>,
    /// The names of its arguments.
    properties: Vec<String>,
    /// The headers that repeat arguments, each with the path of its argument.
    mirrored: Vec<(String, Vec<String>)>,
}

impl Item {
    /// Reads an item of a valid message; `None` if it has no name. With a `prefix`, tools and prompts are renamed.
    pub fn read(listing: Listing, item: Json<'_>, prefix: Option<&str>) -> Option<Self> {
        let [name, annotations, schema, meta] = item.pick([listing.key(), "annotations", "inputSchema", "_meta"]);
        let own_name: Arc<str> = name.text()?.into();
        let name = prefix
            .filter(|_| listing.key() == "name")
            .map_or_else(|| own_name.clone(), |prefix| prefixed(prefix, &own_name).into());
        let json = if name == own_name {
            raw(item).to_owned()
        } else {
            edited(item, &vec![("name", Change::Set(string(&name)))])
        };
        let properties =
            schema.get("properties").members().map(|member| String::from_utf8_lossy(&member.key).into_owned());
        let mut mirrored = Vec::new();
        if memchr::memmem::find(schema.raw(), b"x-mcp-header").is_some() {
            find_mirrored(schema, &mut Vec::new(), &mut mirrored);
        }
        let hints = Hints::read(if listing == Listing::Tools { annotations } else { Json::default() });
        let pages = alias::pages(meta).into_iter().filter_map(Json::text).map(Cow::into_owned).collect();
        Some(Self { name, own_name, json, hints, pages, properties: properties.collect(), mirrored })
    }

    /// About how much memory it takes.
    pub fn bytes(&self) -> usize {
        let paths = self.mirrored.iter().flat_map(|(_, path)| path);
        let names: usize = self.properties.iter().chain(paths).chain(&self.pages).map(|name| name.len() + 32).sum();
        size_of::<Self>() + self.json.len() + 2 * (self.name.len() + self.hints.title.len()) + names
    }

    /// The argument of its schema that `arguments` spell in another case. Rules would miss it, and a server might not.
    pub fn misspelled(&self, arguments: Json<'_>) -> Option<&str> {
        let mut known: Option<Vec<_>> = None;
        for member in arguments.members() {
            // A schema may have many properties, and a request many more.
            if known.is_none() && self.properties.iter().take(64).any(|name| name.as_bytes() == &*member.key) {
                continue;
            }
            let known = known.get_or_insert_with(|| {
                let mut known: Vec<_> = self.properties.iter().map(|name| (folded(name), name.as_str())).collect();
                known.sort_unstable();
                known
            });
            let key = String::from_utf8_lossy(&member.key);
            let alike = folded(&key);
            if let Err(at) = known.binary_search_by(|(other, name)| (other, *name).cmp(&(&alike, &key)))
                && let Some((_, name)) = known[at.saturating_sub(1)..].iter().take(2).find(|(other, _)| *other == alike)
            {
                return Some(name);
            }
        }
        None
    }

    /// The `Mcp-Param-*` headers that its schema asks for, each with the text that a call with `arguments` must have in it.
    pub fn mirrored<'a>(&'a self, arguments: Json<'a>) -> impl Iterator<Item = (&'a str, Option<Cow<'a, str>>)> {
        self.mirrored.iter().map(move |(header, path)| {
            let value = path.iter().fold(arguments, |object, name| object.get(name));
            let text = match value.number() {
                Some(number) if number.fract() == 0.0 && number.abs() < 9e15 => Some(number.to_string().into()),
                _ if !value.is_set() || value.is_object() || value.is_array() => None,
                _ => value.text().or(Some(raw(value).into())),
            };
            (header.as_str(), text)
        })
    }
}

fn find_mirrored(schema: Json<'_>, path: &mut Vec<String>, found: &mut Vec<(String, Vec<String>)>) {
    let [header, properties] = schema.pick(["x-mcp-header", "properties"]);
    let is_token = |name: &Cow<'_, str>| {
        (1..=128).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
    };
    if let Some(name) = header.text().filter(is_token).filter(|_| !path.is_empty() && found.len() < MIRRORED_MAX) {
        found.push((format!("{}{}", headers::PARAM, name.to_ascii_lowercase()), path.clone()));
    }
    for member in properties.members().take(if path.len() < DEPTH_MAX { usize::MAX } else { 0 }) {
        path.push(String::from_utf8_lossy(&member.key).into_owned());
        find_mirrored(member.value, path, found);
        path.pop();
    }
}

/// A name that would be too long is cut, and ends in six digits of its SHA-256.
fn prefixed(prefix: &str, name: &str) -> String {
    let whole = [prefix, name].concat();
    if whole.len() <= NAME_BYTES_MAX {
        return whole;
    }
    let hash = digest::digest(&digest::SHA256, whole.as_bytes());
    let digits = hash.as_ref()[..3].iter().fold(0_u32, |digits, byte| digits << 8 | u32::from(*byte));
    format!("{}_{digits:06x}", &whole[..whole.floor_char_boundary(NAME_BYTES_MAX - 7)])
}

/// Whether a URI could come from a template (RFC 6570): it has the template's literal parts in their order.
pub fn matches_template(template: &str, uri: &str) -> bool {
    let mut parts = template.split('{');
    let Some(mut rest) = uri.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let mut literals = parts.map(|part| part.split_once('}').map_or("", |(_, literal)| literal));
    let Some(last) = literals.next_back() else { return rest.is_empty() };
    literals.all(|literal| rest.split_once(literal).map(|(_, after)| rest = after).is_some()) && rest.ends_with(last)
}
