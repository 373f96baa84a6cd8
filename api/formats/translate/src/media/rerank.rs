//! Reranking on Bedrock and at Voyage.

use octelium_llm::{Endpoint, edit, json::Json};

use super::{Expected, Fields, Written};
use crate::{
    Target,
    losses::Losses,
    out::{Plain, end, member, put},
};

pub(super) fn write_request(fields: &Fields<'_>, target: &Target<'_>, losses: &mut Losses) -> Written {
    let [query, documents, top, returns, ..] =
        losses.settings(fields.json(), ["query", "documents", "top_n", "return_documents", "model", "user"]);
    if !target.family().contains(".rerank") {
        losses.other_model("a model for reranking");
    }
    if returns.raw() == b"true" {
        losses.parameter("return_documents");
    }
    let mut body = Vec::new();
    begin(&mut body, query, documents, losses);
    member(&mut body, "top_n", top);
    if target.family().contains("cohere.") {
        put!(&mut body, r#""api_version":2"#);
    }
    end(&mut body, "}");
    Written { endpoint: Endpoint::InvokeModel, body, repeats: 0, expected: Expected::Ranking }
}

pub(super) fn write_for_voyage(fields: &Fields<'_>, target: &Target<'_>, losses: &mut Losses) -> Written {
    let names = ["query", "documents", "top_n", "top_k", "return_documents", "truncation", "model", "user"];
    let [query, documents, top, own_top, returns, truncation, ..] = losses.settings(fields.json(), names);

    let mut body = Vec::new();
    begin(&mut body, query, documents, losses);
    member(&mut body, "top_k", if top.is_set() { top } else { own_top });
    member(&mut body, "return_documents", returns);
    member(&mut body, "truncation", truncation);
    put!(&mut body, r#""model":"$"}"#, Plain(target.model.as_bytes()));
    Written { endpoint: Endpoint::Rerank, body, repeats: 0, expected: Expected::Ranking }
}

fn begin(out: &mut Vec<u8>, query: Json<'_>, documents: Json<'_>, losses: &mut Losses) {
    if !documents.is_array() {
        losses.invalid("documents", "must be a list of texts");
    }
    put!(out, r#"{"query":"$","documents":["#, losses.text("query", query));
    for document in documents.items() {
        let [words] = if document.is_object() { losses.members(document, ["text"], &[]) } else { [document] };
        put!(out, r#""$","#, losses.text("documents", words));
    }
    end(out, "],");
}

/// Bedrock's has the usual form already.
pub(super) fn write_response(body: Json<'_>) -> Option<Vec<u8>> {
    let [results, data] = body.pick(["results", "data"]);
    if !data.is_array() {
        return results.is_array().then(|| body.raw().into());
    }

    let mut out = Vec::from("[");
    for result in data.items() {
        let [index, score, document] = result.pick(["index", "relevance_score", "document"]);
        put!(&mut out, r#"{"index":$,"relevance_score":$,"#, index, score);
        if document.is_set() {
            put!(&mut out, r#""document":{"text":$}"#, document);
        }
        end(&mut out, "},");
    }
    end(&mut out, "]");
    Some(edit::with(body, &[("data", b""), ("results", &out)]))
}
