//! `GET /v1/responses/{id}/input_items`.

use bytes::Bytes;
use octelium_llm::json::Json;

use super::Key;
use crate::{
    out::{end, put, text},
    replay::copy_except,
};

/// Which items are asked for.
#[derive(Debug, Clone, Copy)]
pub struct Page<'a> {
    /// The last ID of the page before.
    pub after: Option<&'a str>,
    /// How many at most.
    pub limit: usize,
    /// Whether the oldest comes first.
    pub is_ascending: bool,
}

/// A page of a response's input. Each item gets an ID for its position. `None` if `after` is no such ID.
pub fn list_items(key: Key, items: &[Bytes], page: Page<'_>) -> Option<Vec<u8>> {
    let prefix = format!("item{key}_");
    let position = |rank: usize| if page.is_ascending { rank } else { items.len() - 1 - rank };
    let first = match page.after {
        Some(id) => position(id.strip_prefix(&prefix)?.parse().ok().filter(|at| *at < items.len())?) + 1,
        None => 0,
    };
    let ranks = first..items.len().min(first + page.limit);
    let id = |rank: Option<usize>| rank.map_or("null".to_owned(), |rank| format!(r#""{prefix}{}""#, position(rank)));
    let mut out = br#"{"object":"list","data":["#.to_vec();
    for rank in ranks.clone() {
        write_item(&mut out, &id(Some(rank)), Json::new(&items[position(rank)]));
    }
    end(&mut out, "],");
    let has_more = if ranks.end < items.len() { "true" } else { "false" };
    put!(&mut out, r#""first_id":$,"last_id":$,"has_more":$}"#, &*id(ranks.clone().min()), &*id(ranks.max()), has_more);
    Some(out)
}

/// Writes an item in its full form, as SDKs expect it from a server. `id` is JSON.
pub(super) fn write_item(out: &mut Vec<u8>, id: &str, item: Json<'_>) {
    let [role, content, status] = item.pick(["role", "content", "status"]);
    put!(out, r#"{"id":$,"status":"$","#, id, status.escaped().unwrap_or(b"completed"));
    if !content.is_set() || !role.is_set() {
        copy_except(out, item, &["id", "status"]);
        return end(out, "},");
    }
    copy_except(out, item, &["id", "type", "status", "content"]);
    put!(out, r#""type":"message","content":"#);
    match text(role) {
        _ if content.is_array() => put!(out, "$},", content),
        b"assistant" => put!(out, r#"[{"type":"output_text","text":$,"annotations":[]}]},"#, content),
        _ => put!(out, r#"[{"type":"input_text","text":$}]},"#, content),
    }
}
