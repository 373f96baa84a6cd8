//! Stands in for a long list with two tools: one finds among those that the caller may use, and one calls them.
//!
//! Both are unwrapped as the message is read. So rules, guards and records see the call of the real tool, and a search as `tools/list`.

use std::{collections::BTreeMap, pin::pin};

use bytes::Bytes;
use http::{HeaderName, header};
use octelium_http::{Body, Response};
use octelium_mcp::{Change, Fault, Json, Kind, Message, Method, fault::INVALID_PARAMS, headers, raw, string};
use octelium_plugins::buffer;
use serde_json::json;

use super::{Call, Client, Done, lists::Shown};
use crate::{
    decision::in_flight,
    exchange::{Exchange, Request},
    inbound::body,
    respond::Rejection,
    share,
};

const SEARCH: &str = "search_tools";
const CALL: &str = "call_tool";
const LIMIT_DEFAULT: u64 = 5;
const LIMIT_MAX: u64 = 25;
/// The most words of a query, and of each part of a definition.
const QUERY_WORDS_MAX: usize = 32;
const PART_WORDS_MAX: usize = 200;

/// The tool that the client has called.
pub(super) enum Wrapped {
    Search(Query),
    Call,
}

pub(super) struct Query {
    words: Vec<u32>,
    limit: usize,
}

/// The sorted hashes of a definition's words, each with the sum of the weights of the parts that have it.
pub(super) struct Words {
    all: Box<[(u32, u8)]>,
    /// How many its name and title have.
    of_name: usize,
}

pub(super) fn query(call: &Call) -> Option<&Query> {
    if let Wrapped::Search(query) = call.wrapped.get()? { Some(query) } else { None }
}

/// The response to `tools/list`.
pub(super) fn list(client: &Client) -> Done {
    let servers: Vec<_> = client.usable().iter().map(|server| &*server.name).collect();
    let of = if client.servers.is_federated { format!(" of {}", servers.join(", ")) } else { String::new() };
    let mut result = json!({ "tools": [{
        "name": SEARCH,
        "description": format!("Finds the tools{of} by keywords, and returns their names, descriptions and input schemas. Call one with `{CALL}`."),
        "inputSchema": { "type": "object", "required": ["query"], "properties": {
            "query": { "type": "string", "description": "A few words about the task, such as `create issue`" },
            "limit": { "type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT_DEFAULT },
        } },
        "annotations": { "readOnlyHint": true, "openWorldHint": false },
    }, {
        "name": CALL,
        "description": format!("Calls a tool that `{SEARCH}` has found."),
        "inputSchema": { "type": "object", "required": ["name"], "properties": {
            "name": { "type": "string", "description": "The tool's name" },
            "arguments": { "type": "object", "additionalProperties": true, "description": "As the tool's input schema describes them" },
        } },
    }] });
    if client.call.is_modern() {
        (result["resultType"], result["ttlMs"], result["cacheScope"]) =
            ("complete".into(), 60_000.into(), "private".into());
    }
    client.call.result(&result.to_string())
}

/// The message that the call of one of the two tools stands for.
///
/// # Errors
/// If its arguments are invalid.
pub(super) fn unwrap(message: &Message) -> Result<Option<(Wrapped, Bytes)>, Fault> {
    if message.kind != Kind::Request || message.method != Method::CallTool {
        return Ok(None);
    }
    let [query, limit, name, arguments] = message.arguments().pick(["query", "limit", "name", "arguments"]);
    let needs = |what: &str| Fault::new(INVALID_PARAMS, format!("`{}` needs {what}", message.name()));
    let (wrapped, method, name, arguments) = match &*message.name() {
        SEARCH => {
            let words = words(&query.text().ok_or_else(|| needs("a `query`"))?).take(QUERY_WORDS_MAX).collect();
            let limit = limit.count().unwrap_or(LIMIT_DEFAULT).clamp(1, LIMIT_MAX) as usize;
            (Wrapped::Search(Query { words, limit }), Method::ListTools, Change::Remove, Change::Remove)
        }
        CALL => {
            let name = name.text().ok_or_else(|| needs("the `name` of a tool"))?;
            // Some models write an object without a schema as a string.
            let text = arguments.text().unwrap_or(if arguments.is_set() { raw(arguments) } else { "{}" }.into());
            if octelium_llm::json::check(text.as_bytes()).is_err() || !text.trim_start().starts_with('{') {
                return Err(needs("`arguments` that are an object"));
            }
            (Wrapped::Call, Method::CallTool, Change::Set(string(&name)), Change::Set(text.into_owned()))
        }
        _ => return Ok(None),
    };
    let params = Change::Within(vec![("name", name), ("arguments", arguments), ("cursor", Change::Remove)]);
    Ok(Some((wrapped, message.edited(&vec![("method", Change::Set(string(method.name()))), ("params", params)]))))
}

/// Makes the request one for `meant`. A header that disagreed with the message as it was `sent` stays, and is refused.
pub(super) fn replace(request: &mut Request, sent: &Message, meant: &Message) {
    for (name, old, new) in
        [(headers::METHOD, sent.method_name(), meant.method_name()), (headers::NAME, sent.name(), meant.name())]
    {
        if request.headers.get_one(name) == Some(old.as_bytes()) {
            request.headers.remove(name);
            if !new.is_empty() {
                request.headers.try_append(&HeaderName::from_static(name), headers::encode(&new).as_bytes());
            }
        }
    }
    request.body = Body::full(meant.bytes().clone());
}

/// Turns the list of the tools that were found into the result of the search.
pub(super) async fn as_result(
    call: &Call,
    exchange: &mut Exchange,
    mut response: Response,
) -> Result<Response, Rejection> {
    let reservation = body::reserve(&exchange.request);
    let bytes =
        in_flight::or_revoked(exchange, pin!(buffer::whole(&mut response.body, usize::MAX, || reservation))).await??;
    let tools = Json::new(&bytes).get("result").get("tools");
    response.headers.remove(header::CONTENT_LENGTH);
    response.body = Body::full(match tools.is_array() {
        true => {
            let found = format!(r#"{{"tools":{}}}"#, raw(tools));
            call.result(&call.tool_result(&json!({ "type": "text", "text": found }), Some(&found), false)).body
        }
        false => bytes.clone(),
    });
    Ok(response)
}

/// The words of a text or of a name such as `listOrders`, without regard to case and a plural's ending.
fn words(text: &str) -> impl Iterator<Item = u32> {
    let humps = text.split(|sign: char| !sign.is_alphanumeric()).flat_map(|word| {
        let mut rest = word;
        std::iter::from_fn(move || {
            let is_hump = |pair: &[u8]| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase();
            let (word, later) =
                rest.split_at(rest.as_bytes().windows(2).position(is_hump).map_or(rest.len(), |at| at + 1));
            rest = later;
            Some(word).filter(|word| !word.is_empty())
        })
    });
    humps.map(str::to_lowercase).filter(|word| !matches!(&**word, "a" | "an" | "the")).map(|word| {
        let stem =
            word.strip_suffix("ies").or(word.strip_suffix(['s', 'y'])).filter(|stem| stem.len() > 2).unwrap_or(&word);
        share::key(stem.trim_end_matches('e')) as u32
    })
}

impl Words {
    fn of(definition: &str) -> Self {
        let [name, title, description] = Json::new(definition.as_bytes())
            .pick(["name", "title", "description"])
            .map(|part| part.text().unwrap_or_default());
        let mut all = BTreeMap::new();
        for (text, weight) in [(&name, 4), (&title, 2), (&description, 1)] {
            words(text).take(PART_WORDS_MAX).for_each(|word| *all.entry(word).or_default() |= weight);
        }
        Self { all: all.into_iter().collect(), of_name: words(&name).count() + words(&title).count() }
    }

    fn weight(&self, word: u32) -> f64 {
        self.all.binary_search_by_key(&word, |(word, _)| *word).map_or(0.0, |at| self.all[at].1.into())
    }
}

impl Query {
    /// The tools that fit best. As in BM25, rare words count more, and so do the words of short names.
    pub fn best<'a>(&self, mut tools: Vec<Shown<'a>>) -> Vec<Shown<'a>> {
        if self.words.is_empty() {
            tools.truncate(self.limit);
            return tools;
        }
        let words_of = |shown: &Shown<'a>| shown.entry.words.get_or_init(|| Words::of(&shown.entry.item.json));
        let rarity = |word: &u32| {
            let having = tools.iter().filter(|shown| words_of(shown).weight(*word) > 0.0).count();
            (*word, (1.0 + tools.len() as f64 / (having as f64 + 0.5)).ln())
        };
        let rarities: Vec<_> = self.words.iter().map(rarity).collect();
        let score = |words: &Words| {
            let sum: f64 = rarities.iter().map(|(word, rarity)| words.weight(*word) * rarity).sum();
            sum / (1.0 + words.of_name as f64 / 50.0)
        };
        let mut scored: Vec<_> =
            tools.into_iter().map(|shown| (score(words_of(&shown)), shown)).filter(|(score, _)| *score > 0.0).collect();
        scored.sort_by(|one, other| other.0.total_cmp(&one.0));
        scored.into_iter().take(self.limit).map(|(_, shown)| shown).collect()
    }
}
