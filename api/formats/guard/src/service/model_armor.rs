//! `SanitizeUserPrompt` and `SanitizeModelResponse` of `google.cloud.modelarmor.v1`.

use octelium_llm::json::Json;
use serde_json::{Value, json};

use super::{Coverage, Reply, children, is};

pub(super) fn body(text: &str, is_response: bool) -> Value {
    let name = if is_response { "modelResponseData" } else { "userPromptData" };
    json!({ name: { "text": text } })
}

pub(super) fn read(response: Json<'_>) -> Option<Reply> {
    let [state, invocation, filters] =
        response.get("sanitizationResult").pick(["filterMatchState", "invocationResult", "filterResults"]);
    let (mut is_complete, mut masked) = (is(invocation, "SUCCESS"), None);
    for filter in children(filters).flat_map(children) {
        // The filter for sensitive data has its result one level deeper.
        for result in [filter].into_iter().chain(filter.pick(["inspectResult", "deidentifyResult"])) {
            let [execution, found, data] = result.pick(["executionState", "matchState", "data"]);
            is_complete &= !is(execution, "EXECUTION_SKIPPED");
            if is(found, "MATCH_FOUND") {
                let Some(text) = data.get("text").text() else { return Some(Reply::Deny(None)) };
                masked = Some(text.into_owned());
            }
        }
    }
    let coverage = if is_complete { Coverage::Each } else { Coverage::Partial };
    match masked {
        Some(text) => Some(Reply::Pass(vec![text], coverage)),
        None if is(state, "MATCH_FOUND") => Some(Reply::Deny(None)),
        None => is(state, "NO_MATCH_FOUND").then(|| Reply::Pass(Vec::new(), coverage)),
    }
}
