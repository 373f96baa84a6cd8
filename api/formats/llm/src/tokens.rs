//! Turns the tokens of OpenAI's embedding models back into text. LangChain sends those to every model.

use std::sync::LazyLock;

use crate::{
    Invalid,
    catalog::VOCABULARY,
    edit,
    json::{self, Json},
};

/// A token can be 20 times as long as its ID, but real texts are about as long as their lists.
const GROWTH_MAX: usize = 4;
const ALWAYS_ALLOWED_BYTES: usize = 64 << 10;

const UNKNOWN: Invalid = Invalid::Member("input", "must be texts, or lists of tokens of cl100k_base");
const TOO_LARGE: Invalid = Invalid::Member("input", "has tokens that stand for too much text; send the texts");

/// Where each token has its length in the vocabulary.
static STARTS: LazyLock<Box<[u32]>> = LazyLock::new(|| {
    let next =
        |start: &usize| Some(start + 1 + usize::from(VOCABULARY[*start])).filter(|next| *next < VOCABULARY.len());
    std::iter::successors(Some(0), next).map(|start| start as u32).collect()
});

fn token(id: Json<'_>) -> Option<&'static [u8]> {
    let start = *STARTS.get(usize::try_from(id.count()?).ok()?)? as usize;
    Some(&VOCABULARY[start + 1..][..VOCABULARY[start].into()])
}

/// A checked request for embeddings with at most `bytes_max` of text in place of its tokens; `None` if it has none.
///
/// # Errors
/// If a token is unknown, or the texts are too long.
pub fn as_texts(body: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, Invalid> {
    let bytes_max = bytes_max.min(body.len().saturating_mul(GROWTH_MAX).max(ALWAYS_ALLOWED_BYTES));
    let body = Json::new(body);
    let input = body.get("input");
    let first = input.items().next().unwrap_or_default();
    let is_single = first.number().is_some();
    if !is_single && first.items().next().and_then(Json::number).is_none() {
        return Ok(None);
    }

    let mut texts = Vec::new();
    for list in is_single.then_some(input).into_iter().chain(input.items().take_while(|_| !is_single)) {
        let text = decode(list, bytes_max.saturating_sub(texts.len()))?;
        texts.push(if texts.is_empty() { b'[' } else { b',' });
        // A list may have been cut within a character.
        texts.extend(json::string(&String::from_utf8_lossy(&text)).bytes());
        if texts.len() > bytes_max {
            return Err(TOO_LARGE);
        }
    }
    texts.push(b']');
    Ok(Some(edit::with(body, &[("input", &texts)])))
}

fn decode(list: Json<'_>, bytes_max: usize) -> Result<Vec<u8>, Invalid> {
    let mut text = Vec::new();
    for id in list.items() {
        text.extend_from_slice(token(id).ok_or(UNKNOWN)?);
        if text.len() > bytes_max {
            return Err(TOO_LARGE);
        }
    }
    if text.is_empty() { Err(UNKNOWN) } else { Ok(text) }
}
