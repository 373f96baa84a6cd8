//! OpenAI's embeddings, made by Gemini's `batchEmbedContents` or by `predict` on Vertex AI.

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::json::Json;

use super::write_request::is_vertex;
use crate::{
    Target,
    losses::Losses,
    out::{Plain, Text, end, member, put, word},
};

/// OpenAI's own limit.
const INPUTS_MAX: usize = 2048;

/// What the caller expects.
#[derive(Debug, Clone, Copy)]
pub struct Vectors {
    count: u64,
    is_base64: bool,
}

pub fn write_request(out: &mut Vec<u8>, body: Json<'_>, target: &Target<'_>, losses: &mut Losses) -> Vectors {
    let [input, dimensions, encoding, ..] =
        losses.settings(body, ["input", "dimensions", "encoding_format", "model", "user"]);
    let inputs: Vec<_> = input.items().chain((!input.is_array()).then_some(input)).take(INPUTS_MAX + 1).collect();
    if !(1..=INPUTS_MAX).contains(&inputs.len()) || inputs.iter().any(|input| input.escaped().is_none()) {
        losses.invalid("input", "must be 1 to 2048 texts: this model has other tokens than OpenAI's");
    } else if dimensions.is_set() && (dimensions.count().is_none() || dimensions.raw().len() > 8) {
        losses.invalid("dimensions", "must be a whole number");
    } else if is_vertex(target) {
        put!(out, r#"{"instances":["#);
        inputs.iter().for_each(|input| put!(out, r#"{"content":$},"#, input));
        end(out, r#"],"parameters":{"#);
        member(out, "outputDimensionality", dimensions);
        end(out, "}}");
    } else {
        put!(out, r#"{"requests":["#);
        for input in &inputs {
            put!(
                out,
                r#"{"model":"models/$","content":{"parts":[{"text":$}]},"#,
                Plain(target.model.as_bytes()),
                input
            );
            member(out, "outputDimensionality", dimensions);
            end(out, "},");
        }
        end(out, "]}");
    }
    Vectors { count: inputs.len() as u64, is_base64: word(encoding) == "base64" }
}

/// `None` unless there is a vector of numbers for each input.
pub fn write_response(body: Json<'_>, vectors: Vectors, model: Text<'_>, mut tokens: u64) -> Option<Vec<u8>> {
    let [embeddings, predictions] = body.pick(["embeddings", "predictions"]);
    let (mut out, mut count) = (br#"{"object":"list","data":["#.to_vec(), 0_u64);
    for embedding in embeddings.items().chain(predictions.items().map(|prediction| prediction.get("embeddings"))) {
        let [values, statistics] = embedding.pick(["values", "statistics"]);
        tokens = tokens.saturating_add(statistics.get("token_count").count().unwrap_or_default());
        let floats = values.items().map(|value| Some((value.number()? as f32).to_le_bytes()));
        let floats = floats.collect::<Option<Vec<_>>>().filter(|floats| !floats.is_empty())?;
        put!(&mut out, r#"{"object":"embedding","index":$,"embedding":"#, count);
        if vectors.is_base64 {
            put!(&mut out, r#""$"},"#, BASE64_STANDARD.encode(floats.as_flattened()).into_bytes());
        } else {
            put!(&mut out, "$},", values);
        }
        count += 1;
    }
    end(&mut out, "],");
    put!(&mut out, r#""model":"$","usage":{"prompt_tokens":$,"total_tokens":$}}"#, model, tokens, tokens);
    (count == vectors.count).then_some(out)
}
