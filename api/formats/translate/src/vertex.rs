//! Claude on Vertex AI refuses a request that names a beta which it doesn't have. The source is LiteLLM's table of betas.

use octelium_llm::{
    edit::{Change, Changes},
    json::Json,
};

use crate::{invoke::TOOL_SEARCH, losses::Losses};

const BETAS: &str = "afk-mode-2026-01-31 claude-code-20250219 compact-2026-01-12 compact-2026-09-04 computer-use-2025-01-24
    computer-use-2025-11-24 context-1m-2025-08-07 context-management-2025-06-27 dangerous-tool-use-2026-09-03 effort-2025-11-24
    extended-cache-ttl-2025-04-11 fallback-credit-2026-06-01 fallback-credit-2026-07-01 fine-grained-tool-streaming-2025-05-14
    inline-tools-2026-09-15 interleaved-thinking-2025-05-14 mid-conversation-output-config-2026-07-01
    mid-conversation-system-clear-at-2026-08-21 mid-conversation-tool-changes-2026-07-01 model-context-window-exceeded-2025-08-26
    output-128k-2025-02-19 pdfs-2024-09-25 per-turn-control-2026-07-01 redact-thinking-2026-02-12 server-side-fallback-2026-06-01
    structured-outputs-2025-11-13 structured-outputs-2025-12-15 task-budgets-2026-03-13 thinking-binding-controls-2026-08-01
    thinking-display-updates-2026-08-18 thinking-token-count-2026-05-13 token-counting-2024-11-01 token-efficient-tools-2025-02-19
    tool-examples-2025-10-29 tool-search-tool-2025-10-19 user-profiles-2026-03-24 user-profiles-2026-08-18 user-profiles-2026-09-04
    web-search-2025-03-05";

/// What is left of the caller's `anthropic-beta`, unless that is all of it.
pub fn betas(header: &str, losses: &mut Losses) -> Option<String> {
    let mut kept = Vec::new();
    for beta in header.split(',').map(str::trim).filter(|beta| !beta.is_empty()) {
        let beta = if beta == "advanced-tool-use-2025-11-20" { TOOL_SEARCH } else { beta };
        if !BETAS.split_ascii_whitespace().any(|known| known == beta) {
            losses.hint(beta);
        } else if !kept.contains(&beta) {
            kept.push(beta);
        }
    }
    Some(kept.join(",")).filter(|kept| kept != header)
}

/// Removes the `scope` of cache marks, which is refused without its beta. Only what precedes the messages can be shared.
pub fn remove_cache_scopes(body: Json<'_>, changes: &mut Changes) {
    let names = ["system", "tools"];
    for (name, blocks) in names.into_iter().zip(body.pick(names)) {
        if blocks.items().any(|block| block.get("cache_control").get("scope").is_set()) {
            changes
                .push((name, Change::Within(vec![("cache_control", Change::Within(vec![("scope", Change::Remove)]))])));
        }
    }
}
