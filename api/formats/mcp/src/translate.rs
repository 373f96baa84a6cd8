//! What changes in a message between the two generations of the protocol, and where it has a task's ID.

use crate::{
    Change, Changes, Json, Message, Method, Outline, Version, edited,
    fault::{INVALID_PARAMS, RESOURCE_NOT_FOUND},
    meta, raw, string,
};

/// The levels of log messages, the lowest first.
const LEVELS: [&str; 8] = ["debug", "info", "notice", "warning", "error", "critical", "alert", "emergency"];

/// The rank of a log level; `None` if it is none.
pub fn level(name: Json<'_>) -> Option<usize> {
    let name = name.text()?;
    LEVELS.iter().position(|level| *level == name)
}

/// The changes of `_meta` that make a request modern. The arguments are JSON; the last two may be missing.
pub fn envelope(capabilities: Json<'_>, client: Json<'_>, level: Json<'_>) -> Changes {
    let capabilities = if capabilities.is_object() { raw(capabilities) } else { "{}" };
    let mut changes = vec![
        (meta::VERSION, Change::Set(string(Version::MODERN.name()))),
        (meta::CAPABILITIES, Change::Set(capabilities.to_owned())),
    ];
    let optional = [(meta::CLIENT, client), (meta::LOG_LEVEL, level)].into_iter().filter(|(_, value)| value.is_set());
    changes.extend(optional.map(|(name, value)| (name, Change::Set(raw(value).to_owned()))));
    changes
}

/// The changes of `_meta` that make a request legacy.
pub fn without_envelope() -> Changes {
    [meta::VERSION, meta::CAPABILITIES, meta::CLIENT, meta::LOG_LEVEL].map(|name| (name, Change::Remove)).into()
}

/// The changes of a response to `method`, on its way from a server of one version to a client of another.
///
/// `seal` makes the client's form of a `requestState` or a `taskId`, whose name it is given.
pub fn response(
    response: &Message,
    method: Method,
    (server, client): (Version, Version),
    seal: impl Fn(&'static str, &str) -> String,
) -> Changes {
    if response.error_code() == Some(RESOURCE_NOT_FOUND) && client.is_modern() && !server.is_modern() {
        return vec![("error", Change::Within(vec![("code", Change::Set(INVALID_PARAMS.to_string()))]))];
    }
    let result = response.result();
    let Outline { kind, cache_scope: scope, request_state: state, of_task, .. } = response.outline();
    let mut changes = replaced_ids(of_task, &|id| seal("taskId", id));
    if let Some(state) = state.text().filter(|_| server.is_modern()) {
        changes.push(("requestState", Change::Set(string(&seal("requestState", &state)))));
    }
    if method == Method::ListTasks
        && let tasks = result.get("tasks")
        && tasks.is_array()
    {
        let tasks: Vec<_> = tasks.items().map(|task| edited(task, &task_ids(task, &|id| seal("taskId", id)))).collect();
        changes.push(("tasks", Change::Set(format!("[{}]", tasks.join(",")))));
    }
    let is_cacheable = method == Method::ReadResource && !server.is_modern();
    if !client.is_modern() && server.is_modern() {
        changes.extend(["resultType", "ttlMs", "cacheScope"].map(|name| (name, Change::Remove)));
    } else if client.is_modern() && result.is_set() {
        changes.extend((!kind.is_set()).then(|| ("resultType", Change::Set(string("complete")))));
        changes.extend(is_cacheable.then(|| ("ttlMs", Change::Set("0".to_owned()))));
        // Policies have allowed it for this caller alone.
        changes.extend((is_cacheable || scope.is_set()).then(|| ("cacheScope", Change::Set(string("private")))));
    }
    if changes.is_empty() { changes } else { vec![("result", Change::Within(changes))] }
}

/// The changes that replace the IDs of tasks in a result, or in the `params` of a server's message.
pub fn task_ids(object: Json<'_>, replace: &dyn Fn(&str) -> String) -> Changes {
    replaced_ids(object.pick(["taskId", "task", "_meta"]), replace)
}

fn replaced_ids([id, task, meta]: [Json<'_>; 3], replace: &dyn Fn(&str) -> String) -> Changes {
    if !(id.is_set() || task.is_set() || meta.is_set()) {
        return Vec::new();
    }
    let changed = |id: Json<'_>| Some(("taskId", Change::Set(string(&replace(&id.text()?)))));
    let within = |name, change| (name, Change::Within(vec![change]));
    let related = changed(meta.get(meta::RELATED_TASK).get("taskId"))
        .map(|change| within("_meta", within(meta::RELATED_TASK, change)));
    [changed(id), changed(task.get("taskId")).map(|change| within("task", change)), related]
        .into_iter()
        .flatten()
        .collect()
}

/// Adds changes of `_meta` to those of the object that has it.
pub fn with_meta(mut changes: Changes, of_meta: Changes) -> Changes {
    match changes.iter_mut().find(|(name, _)| *name == "_meta") {
        Some((_, Change::Within(known))) => known.extend(of_meta),
        _ if of_meta.is_empty() => {}
        _ => changes.push(("_meta", Change::Within(of_meta))),
    }
    changes
}
