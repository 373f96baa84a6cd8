//! `ApplyGuardrail` of Amazon Bedrock, as botocore's model of `bedrock-runtime` has it.

use octelium_llm::json::Json;
use serde_json::{Value, json};

use super::{Coverage, Reply, children, is, strings};

pub(super) fn body(texts: &[&str], is_response: bool) -> Value {
    let content: Value = texts.iter().map(|text| json!({ "text": { "text": text } })).collect();
    json!({ "source": if is_response { "OUTPUT" } else { "INPUT" }, "content": content })
}

pub(super) fn read(response: Json<'_>, count: usize) -> Option<Reply> {
    let [action, assessments, outputs, coverage] =
        response.pick(["action", "assessments", "outputs", "guardrailCoverage"]);
    let [guarded, total] = coverage.get("textCharacters").pick(["guarded", "total"]).map(Json::count);
    let coverage = if guarded < total { Coverage::Partial } else { Coverage::Each };
    if !is(action, "GUARDRAIL_INTERVENED") {
        return is(action, "NONE").then(|| Reply::Pass(Vec::new(), coverage));
    }
    // An assessment has policies, and a policy has lists of findings.
    let findings = assessments.items().flat_map(children).flat_map(children).flat_map(Json::items);
    let mut actions = findings
        .map(|finding| finding.get("action"))
        .filter(|action| action.is_set() && !is(*action, "NONE"))
        .peekable();
    let has_only_masked = actions.peek().is_some() && actions.all(|action| is(action, "ANONYMIZED"));
    if !has_only_masked {
        // `outputs` has the guardrail's refusal then, which must not reach the model as the caller's text.
        return Some(Reply::Deny(None));
    }
    let masked = strings(outputs.items().map(|output| output.get("text")), count);
    Some(masked.map_or(Reply::Misaligned, |new| Reply::Pass(new, coverage)))
}
