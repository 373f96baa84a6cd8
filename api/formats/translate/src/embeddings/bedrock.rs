//! The bodies of Bedrock's models for embeddings.

use super::Input;
use crate::{
    losses::Losses,
    out::{end, member, put, word},
};

/// A task as Google, Cohere and Nova name it. The first is the default where one is required.
pub const TASKS: [[&str; 3]; 4] = [
    ["RETRIEVAL_DOCUMENT", "search_document", "GENERIC_INDEX"],
    ["RETRIEVAL_QUERY", "search_query", "GENERIC_RETRIEVAL"],
    ["CLASSIFICATION", "classification", "CLASSIFICATION"],
    ["CLUSTERING", "clustering", "CLUSTERING"],
];

/// The names of a task that is given by any of them.
pub fn task(name: &str) -> Option<[&'static str; 3]> {
    TASKS.into_iter().find(|names| names.iter().any(|known| known.eq_ignore_ascii_case(name)))
}

/// How many texts a model takes in one request.
pub fn inputs_max(model: &str) -> usize {
    if model.contains("cohere.") { 96 } else { 1 }
}

/// `inputs` have the same task and dimensions.
pub(super) fn write(out: &mut Vec<u8>, inputs: &[Input<'_>], model: &str, losses: &mut Losses) {
    let first = &inputs[0];
    let known = task(&word(first.task)).filter(|_| !model.contains("titan"));
    let [_, input_type, purpose] = known.unwrap_or(TASKS[0]);
    if known.is_none() {
        losses.hint_if("task_type", first.task);
    }
    inputs.iter().for_each(|input| losses.hint_if("title", input.title));
    let mut dimensions = first.dimensions;
    let fixed =
        [("titan-embed-text-v1", 1536), ("titan-embed-g1", 1536), ("-english-v3", 1024), ("-multilingual-v3", 1024)];
    if let Some((_, length)) = fixed.into_iter().find(|(name, _)| model.contains(name))
        && std::mem::take(&mut dimensions).count().is_some_and(|asked| asked != length)
    {
        losses.parameter("dimensions");
    }
    if model.contains("cohere.embed") {
        // Like OpenAI's models, it then refuses a text that is too long, instead of cutting it.
        put!(out, r#"{"input_type":"$","truncate":"NONE","texts":["#, input_type);
        inputs.iter().for_each(|input| input.write_text(out, losses));
        end(out, "],");
        member(out, "output_dimension", dimensions);
    } else if model.contains("titan-embed") {
        put!(out, r#"{"inputText":"#);
        first.write_text(out, losses);
        match model.contains("-image") && dimensions.is_set() {
            true => put!(out, r#""embeddingConfig":{"outputEmbeddingLength":$}"#, dimensions),
            false => member(out, "dimensions", dimensions),
        }
    } else if model.contains("nova") && model.contains("embed") {
        put!(out, r#"{"taskType":"SINGLE_EMBEDDING","singleEmbeddingParams":{"embeddingPurpose":"$","#, purpose);
        member(out, "embeddingDimension", dimensions);
        put!(out, r#""text":{"truncationMode":"NONE","value":"#);
        first.write_text(out, losses);
        end(out, "}}");
    } else {
        losses.other_model("a Titan, Nova or Cohere model for embeddings");
    }
    end(out, "}");
}
