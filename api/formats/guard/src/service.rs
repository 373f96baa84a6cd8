//! The formats of moderation services: where a query goes, what it holds, and what its response means.

mod bedrock;
mod model_armor;
mod presidio;

use std::sync::Arc;

use octelium_llm::json::{self, Json};
use serde_json::json;

pub use self::presidio::Presidio;

/// The limit of Prompt Shields.
const DOCUMENTS_MAX: usize = 5;
/// Bedrock doesn't say which block it objects to, so each of them may have to be sent again.
const BLOCKS_MAX: usize = 32;

/// How a service is asked.
#[derive(Debug, Clone)]
pub enum Format {
    /// OpenAI's `/v1/moderations`.
    Moderation,
    /// The gateway's own.
    Webhook,
    /// Presidio's analyzer.
    Presidio(Presidio),
    /// Bedrock's `ApplyGuardrail`.
    Bedrock {
        /// The guardrail's ID or ARN.
        id: String,
        /// Its version.
        version: String,
    },
    /// Google's Model Armor, with the full name of a template.
    ModelArmor(String),
    /// Azure's Prompt Shields.
    PromptShields,
}

/// The texts of one request to a service.
#[derive(Debug)]
pub struct Query {
    format: Arc<Format>,
    /// At least one.
    pub(crate) pieces: Vec<Piece>,
}

#[derive(Debug)]
pub(crate) struct Piece {
    pub subject: usize,
    pub part: usize,
    pub text: Arc<str>,
    pub is_document: bool,
}

/// What a service has responded to a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The texts go on. These take their places, if there are any.
    Pass(Vec<String>, Coverage),
    /// They don't, because of the one with this index if that is known.
    Deny(Option<usize>),
    /// It has masked something, but hasn't returned one text for each.
    Misaligned,
}

/// How much a service has judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// Each text. Only this may be remembered.
    Each,
    /// All texts as one.
    Together,
    /// It has skipped a filter or some text, which counts as an error.
    Partial,
}

impl Format {
    /// The path and query to post to. `base` is the path of the service's URL.
    pub fn target(&self, base: &str, is_response: bool) -> String {
        let (default, end) = match self {
            Self::Webhook => return if base.is_empty() { "/" } else { base }.to_owned(),
            Self::Moderation => ("/v1", "moderations".to_owned()),
            Self::Presidio(_) => ("", "analyze".to_owned()),
            Self::Bedrock { id, version } => {
                ("", format!("guardrail/{}/version/{version}/apply", id.replace(':', "%3A").replace('/', "%2F")))
            }
            Self::ModelArmor(template) if is_response => ("/v1", format!("{template}:sanitizeModelResponse")),
            Self::ModelArmor(template) => ("/v1", format!("{template}:sanitizeUserPrompt")),
            Self::PromptShields => ("", "contentsafety/text:shieldPrompt?api-version=2024-09-01".to_owned()),
        };
        format!("{}/{end}", if base.is_empty() { default } else { base.trim_end_matches('/') })
    }

    /// Whether the service finds and replaces parts of texts.
    pub fn redacts(&self) -> bool {
        matches!(self, Self::Presidio(_) | Self::Bedrock { .. } | Self::ModelArmor(_))
    }

    /// The most text in one query; `None` if one query has all texts as they are. Services count characters or tokens, of which
    /// there are never more than bytes.
    pub fn query_bytes_max(&self) -> Option<usize> {
        match self {
            Self::Moderation | Self::Webhook => None,
            // The smallest default quota: 25 text units.
            Self::Bedrock { .. } => Some(25_000),
            Self::Presidio(_) | Self::ModelArmor(_) | Self::PromptShields => Some(10_000),
        }
    }
}

impl Query {
    pub(crate) fn new(format: &Arc<Format>, first: Piece) -> Self {
        Self { format: format.clone(), pieces: vec![first] }
    }

    /// The size of its texts.
    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(|piece| piece.text.len()).sum()
    }

    pub(crate) fn has_room_for(&self, next: &Piece) -> bool {
        let Some(bytes_max) = self.format.query_bytes_max() else { return true };
        let pieces_max = match *self.format {
            Format::Bedrock { .. } => BLOCKS_MAX,
            Format::PromptShields if next.is_document && self.pieces[0].is_document => DOCUMENTS_MAX,
            _ => 1,
        };
        self.pieces.len() < pieces_max && self.bytes() + next.text.len() <= bytes_max
    }

    /// The request's body. Only a webhook gets `members`.
    pub fn body(&self, is_response: bool, members: &[(&str, String)]) -> Vec<u8> {
        let texts: Vec<&str> = self.pieces.iter().map(|piece| &*piece.text).collect();
        let body = match &*self.format {
            Format::Moderation => return with_texts(&[], "input", &texts),
            Format::Webhook => return with_texts(members, "texts", &texts),
            Format::Presidio(presidio) => presidio.body(texts[0]),
            Format::Bedrock { .. } => bedrock::body(&texts, is_response),
            Format::ModelArmor(_) => model_armor::body(texts[0], is_response),
            Format::PromptShields if self.pieces[0].is_document => json!({ "documents": texts }),
            Format::PromptShields => json!({ "userPrompt": texts[0], "documents": [] }),
        };
        body.to_string().into_bytes()
    }

    /// Reads the response's body; `None` if it is no verdict.
    pub fn read(&self, response: &[u8]) -> Option<Reply> {
        json::check(response).ok()?;
        let (response, count) = (Json::new(response), self.pieces.len());
        match &*self.format {
            Format::Moderation => moderation(response.get("results"), count),
            Format::Webhook => webhook(response, count),
            Format::Presidio(presidio) => presidio.read(response, &self.pieces[0].text),
            Format::Bedrock { .. } => bedrock::read(response, count),
            Format::ModelArmor(_) => model_armor::read(response),
            Format::PromptShields if self.pieces[0].is_document => {
                flags(response.get("documentsAnalysis").items(), "attackDetected", count)
            }
            Format::PromptShields => flags([response.get("userPromptAnalysis")].into_iter(), "attackDetected", count),
        }
    }
}

/// An object with `members`, and the texts as the member `name`. They may be large, so they are copied only once.
fn with_texts(members: &[(&str, String)], name: &str, texts: &[&str]) -> Vec<u8> {
    let members: String = members.iter().map(|(key, value)| format!(r#""{key}":{},"#, json::string(value))).collect();
    let mut body = format!(r#"{{{members}"{name}":"#).into_bytes();
    serde_json::to_writer(&mut body, texts).expect("texts are JSON, and a Vec takes all");
    body.push(b'}');
    body
}

/// Reads one result for each of `count` texts, whose member `name` is true for an objection.
fn flags<'a>(results: impl Iterator<Item = Json<'a>>, name: &str, count: usize) -> Option<Reply> {
    let (mut all, mut clean, mut flagged) = (0, 0, None);
    for flag in results.map(|result| result.get(name).raw()) {
        flagged = flagged.or((flag == b"true").then_some(all));
        clean += usize::from(flag == b"false");
        all += 1;
    }
    match flagged {
        Some(index) => Some(Reply::Deny((all == count).then_some(index))),
        None => (all == count && clean == count).then(|| Reply::Pass(Vec::new(), Coverage::Each)),
    }
}

fn moderation(results: Json<'_>, count: usize) -> Option<Reply> {
    // A model may judge all inputs as one.
    let together = || flags(results.items(), "flagged", 1).map(|_| Reply::Pass(Vec::new(), Coverage::Together));
    flags(results.items(), "flagged", count).or_else(together)
}

fn webhook(response: Json<'_>, count: usize) -> Option<Reply> {
    let [action, texts] = response.pick(["action", "texts"]);
    match &*action.text()? {
        "ALLOW" => Some(Reply::Pass(Vec::new(), Coverage::Each)),
        "DENY" => Some(Reply::Deny(None)),
        // The service has found something, so `onError` must not let it pass.
        "REPLACE" => {
            Some(strings(texts.items(), count).map_or(Reply::Deny(None), |new| Reply::Pass(new, Coverage::Each)))
        }
        _ => None,
    }
}

/// The values, if they are `count` strings.
fn strings<'a>(values: impl Iterator<Item = Json<'a>>, count: usize) -> Option<Vec<String>> {
    let texts = values.take(count + 1).map(|value| value.text().map(String::from));
    texts.collect::<Option<Vec<_>>>().filter(|texts| texts.len() == count)
}

fn is(value: Json<'_>, text: &str) -> bool {
    value.text().is_some_and(|own| own == text)
}

/// The items of an array, or the values of an object.
fn children(value: Json<'_>) -> impl Iterator<Item = Json<'_>> {
    value.items().chain(value.members().map(|member| member.value))
}
