//! Finds the containers that OpenAI has started for a response. Its usage doesn't report them.

use crate::json::Json;

const CONTAINERS_MAX: usize = 32;
const GIGABYTES_MAX: u64 = 1024;
/// The ages at which a container counts as an earlier response's. The least allows for the difference of clocks.
const REUSED_SECONDS: std::ops::Range<u64> = 2..30 * 86_400;

/// The container in which a call has run, without the prefix of its ID.
pub(super) fn id(item: Json<'_>) -> Option<&[u8]> {
    let [own, environment] = item.pick(["container_id", "environment"]);
    own.escaped().or_else(|| environment.get("container_id").escaped())?.strip_prefix(b"cntr_")
}

/// The memory of the new containers in the `output` of a response that has `begun` at that Unix time.
pub(super) fn started_gigabytes(output: Json<'_>, tools: Json<'_>, begun: Json<'_>) -> u64 {
    let settings = || tools.items().flat_map(|tool| tool.pick(["container", "environment"])).filter(|it| it.is_set());
    // A container that the caller names was charged when it was created.
    if settings().next().is_some() && settings().all(|container| container.escaped().is_some()) {
        return 0;
    }

    let mut started = Vec::new();
    for id in output.items().filter_map(id).filter(|id| !is_reused(id, begun)) {
        if started.len() < CONTAINERS_MAX && !started.contains(&id) {
            started.push(id);
        }
    }

    let sizes = settings().filter_map(|it| it.get("memory_limit").text()?.strip_suffix('g')?.parse::<u64>().ok());
    started.len() as u64 * sizes.max().unwrap_or(1).clamp(1, GIGABYTES_MAX)
}

/// In recorded traffic, an ID begins with the time of its creation. OpenAI doesn't promise that, so any other counts as new.
fn is_reused(id: &[u8], begun: Json<'_>) -> bool {
    let age = || begun.count()?.checked_sub(u64::from_str_radix(str::from_utf8(id.get(..8)?).ok()?, 16).ok()?);
    age().is_some_and(|age| REUSED_SECONDS.contains(&age))
}
