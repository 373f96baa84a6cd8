//! Claude on Vertex AI refuses a request that names a beta which it doesn't have.

use octelium_llm::{
    edit::{Change, Changes},
    json::Json,
};

use crate::{Target, losses::Losses};

/// What is left of the caller's `anthropic-beta`, unless that is all of it.
pub fn betas(target: &Target<'_>, losses: &mut Losses) -> Option<String> {
    let header = target.anthropic_betas;
    let mut kept = Vec::new();
    for name in header.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let known = target.rules.betas.vertex.iter().find(|beta| beta.is_called(name.as_bytes()));
        match known.map(|beta| beta.name()).or_else(|| target.passed_betas.iter().any(|it| it == name).then_some(name))
        {
            None => losses.hint(name),
            Some(beta) if kept.contains(&beta) => {}
            Some(beta) => kept.push(beta),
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
