//! `reasoning_details`, in which routers such as OpenRouter pass on the signatures of their models. A detail without its text is
//! the signature that callers carry.

use octelium_llm::json::Json;

use crate::{
    out::{Text, end, escape, member, object_in, put, text},
    response::Response,
};

/// Guards don't look into signatures, so no text is among these.
const MEMBERS: [&str; 6] = ["signature", "data", "type", "format", "id", "index"];

fn copy(out: &mut Vec<u8>, detail: Json<'_>) {
    MEMBERS.into_iter().zip(detail.pick(MEMBERS)).for_each(|(name, value)| member(out, name, value));
}

/// Ends the present reasoning with the detail's signature, if it has one.
pub fn sign(response: &mut Response, detail: Json<'_>) {
    if detail.pick(["signature", "data"]).into_iter().any(|value| !text(value).is_empty()) {
        let mut kept = Vec::new();
        put!(&mut kept, r#"{"model":$,"#, u64::from(response.shape.model_hash));
        copy(&mut kept, detail);
        end(&mut kept, "}");
        response.sign(&escape(&kept));
        response.end_block(None);
    }
}

/// Writes the detail that a signature stands for. Returns `false` if it is another model's.
pub fn write(out: &mut Vec<u8>, thought: Text<'_>, signature: Text<'_>, model_hash: u32) -> bool {
    let kept = object_in(signature).unwrap_or_default();
    let [model, kind] = Json::new(&kept).pick(["model", "type"]);
    if model.count() != Some(model_hash.into()) {
        return false;
    }
    put!(out, "{");
    copy(out, Json::new(&kept));
    if text(kind) == b"reasoning.text" {
        put!(out, r#""text":"$""#, thought);
    }
    end(out, "},");
    true
}
