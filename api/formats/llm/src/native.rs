//! Request bodies in a model's own format: those of Bedrock's InvokeModel and of Vertex AI's `:predict`.

use crate::{
    Invalid,
    edit::{Change, Changes},
    json::Json,
};

/// The output limits of AI21 Jurassic, Llama and Claude 2.
const MAXIMA: [&str; 3] = ["maxTokens", "max_gen_len", "max_tokens_to_sample"];
/// The settings of Titan and Nova, and the output limits in them.
const SETTINGS: [&str; 2] = ["textGenerationConfig", "inferenceConfig"];
const MAXIMA_IN_SETTINGS: [&str; 3] = ["maxTokenCount", "maxTokens", "max_new_tokens"];

fn present<'a, const N: usize>(
    object: Json<'a>,
    names: [&'static str; N],
) -> impl Iterator<Item = (&'static str, Json<'a>)> {
    names.into_iter().zip(object.pick(names)).filter(|(_, value)| value.is_set())
}

/// The output limits in a body for InvokeModel, beside those that other routes have too.
pub(crate) fn maxima(body: Json<'_>) -> impl Iterator<Item = (&'static str, Json<'_>)> {
    present(body, MAXIMA).chain(present(body, SETTINGS).flat_map(|(_, settings)| present(settings, MAXIMA_IN_SETTINGS)))
}

/// The changes that lower these to `max`.
pub(crate) fn limit_output(body: Json<'_>, max: u64) -> Changes {
    let lowered = |object, names| -> Changes {
        present(object, names)
            .filter(|(_, value)| !value.count().is_some_and(|asked| (1..=max).contains(&asked)))
            .map(|(name, _)| (name, Change::Set(max.to_string())))
            .collect()
    };
    let nested = present(body, SETTINGS).filter(|(_, settings)| settings.is_object());
    let nested = nested.map(|(name, settings)| (name, Change::Within(lowered(settings, MAXIMA_IN_SETTINGS))));
    nested.chain(lowered(body, MAXIMA)).collect()
}

/// The `instances` of `:predict`, if all are texts to embed. The method also makes images, which would be charged as embeddings.
pub(crate) fn texts_to_embed(instances: Json<'_>) -> Result<Json<'_>, Invalid> {
    let is_known = |key: &[u8]| matches!(key, b"content" | b"title" | b"task_type" | b"taskType" | b"mimeType");
    let is_text =
        |one: Json<'_>| one.get("content").escaped().is_some() && one.members().all(|member| is_known(&member.key));
    match instances.is_array() && instances.items().all(is_text) {
        true => Ok(instances),
        false => {
            Err(Invalid::Member("instances", "must be texts in `content`: `:predict` serves only text embeddings"))
        }
    }
}
