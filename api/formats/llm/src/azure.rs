//! Azure's dated API, which has a path for each deployment. Gateways in front of Azure often have no other.

use percent_encoding::utf8_percent_encode;

use crate::endpoint::ESCAPED;

/// The first versions with Responses, and with `max_completion_tokens`.
const WITH_RESPONSES: &str = "2025-03";
const WITH_COMPLETION_TOKENS: &str = "2024-09";

/// The path and query that stand for a path of the v1 API; `None` if this version lacks the route.
pub fn dated_target(path: &str, deployment: &str, version: &str) -> Option<String> {
    let (root, route) = path.rsplit_once("/openai/v1/")?;
    match route.split('/').next()? {
        "responses" if route == "responses" && version >= WITH_RESPONSES => {
            Some(format!("{root}/openai/{route}?api-version={version}"))
        }
        "chat" | "completions" | "embeddings" | "audio" | "images" => {
            let deployment = utf8_percent_encode(deployment, ESCAPED);
            Some(format!("{root}/openai/deployments/{deployment}/{route}?api-version={version}"))
        }
        _ => None,
    }
}

/// Whether a version has only Chat's older name for the maximum of output.
pub fn needs_max_tokens(version: &str) -> bool {
    version < WITH_COMPLETION_TOKENS
}
