//! The routes below `/v1/responses/{id}`, for a response in the gateway's store.

use bytes::Bytes;
use http::{Method, StatusCode};
use octelium_http::{Body, Response};
use octelium_plugins::buffer;
use octelium_translate::conversation::{Id, Key, Page, list_items};
use serde_json::json;

use super::{Scope, label, unavailable, why_missing};
use crate::{
    exchange::{Exchange, Request},
    inbound::body,
    llm::{
        ModelContext,
        attempts::receive::set_type,
        stored::{provenance, resumed::Resumed},
    },
    respond::{Code, Rejection},
};

/// As at OpenAI.
const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 100;

/// The key of an ID that [`respond`] serves.
pub(in crate::llm) fn key_of(id: &str) -> Option<Key> {
    Id::parse(id.as_bytes()).filter(|id| id.is_response).map(|id| id.key)
}

pub(in crate::llm) async fn respond(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    key: Key,
) -> Result<Response, Rejection> {
    let ModelContext { proxy, route, .. } = cx;
    let (request, scope) = (&exchange.request, Scope::of(exchange, route));
    let (hash, is_list) = (scope.key(key), request.escaped_path().ends_with("/input_items"));
    let mut found = proxy.conversations.get(scope.owner, vec![hash], is_list.then_some(hash)).await;
    let lineage = provenance::lineage(proxy, exchange.session());
    let reached =
        found.records.remove(&hash).and_then(|record| Some((label::mark_set(&record.json, &lineage)?, record)));
    let Some((mark_set, record)) = reached else {
        let message = format!("Response with id 'resp{key}' not found. {}", why_missing(proxy));
        return Err(if found.is_partial { unavailable() } else { Rejection::new(Code::NotFound, message) });
    };
    if request.method == Method::GET {
        Resumed::of([mark_set]).pass_marks(proxy, exchange).await?;
    }

    let request = &exchange.request;
    let json = match request.method {
        Method::DELETE => {
            if !proxy.conversations.delete(scope.owner, &record).await {
                return Err(unavailable());
            }
            json!({ "id": format!("resp{key}"), "object": "response", "deleted": true }).to_string().into()
        }
        Method::GET if is_list => list(request, key, &record.items)?.into(),
        Method::GET if parameter(request, "stream").is_none_or(|value| value == "false") => label::remove(record.json),
        _ => return Err(invalid("only a background response can be cancelled or streamed again")),
    };
    let mut response = Response::new(StatusCode::OK);
    set_type(&mut response.headers, "application/json");
    response.body = Body::full(buffer::counted(json, body::reserve(request))?);
    Ok(response)
}

fn list(request: &Request, key: Key, items: &[Bytes]) -> Result<Vec<u8>, Rejection> {
    let [after, limit, order] = ["after", "limit", "order"].map(|name| parameter(request, name));
    let limit =
        limit.map_or(Some(LIMIT_DEFAULT), |limit| limit.parse().ok()).filter(|limit| (1..=LIMIT_MAX).contains(limit));
    let limit = limit.ok_or_else(|| invalid("`limit` must be from 1 to 100"))?;
    let is_ascending = match order.as_deref() {
        None | Some("desc") => false,
        Some("asc") => true,
        Some(_) => return Err(invalid("`order` must be asc or desc")),
    };
    list_items(key, items, Page { after: after.as_deref(), limit, is_ascending })
        .ok_or_else(|| invalid("`after` must be the ID of an item of this list"))
}

fn parameter(request: &Request, name: &str) -> Option<String> {
    url::form_urlencoded::parse(request.query()?.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value.into())
}

fn invalid(cause: &'static str) -> Rejection {
    Rejection::new(Code::PromptInvalid, cause)
}
