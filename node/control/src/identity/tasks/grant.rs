//! Checks what a new task asks for against what its parent has. Each request is decided by the whole chain anyway, so the
//! checks of lists and money only tell a caller at once what would never work.

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    login::edition,
    sessions::{SessionEntry, TaskLink, limits::covers_model, task::DEPTH_MAX},
};
use octelium_api::{
    Object, amount,
    control::CreateTaskRequest,
    core::{
        credential::spec::Type,
        session::status::{Task, authentication::info::Details},
    },
    meta::ObjectReference,
    name,
    scope::Lists,
    suggest::did_you_mean,
    team,
};
use octelium_llm::price::{dollars, parse_dollars};
use octelium_login::jwt;
use tonic::Code;
use uuid::Uuid;

use super::{Parent, seeker::session_ended};
use crate::{
    change::rejection::{Rejection, Violation},
    identity::caller_view::{CallerView, route},
};

const NAME_BYTES_MAX: usize = 64;
const LIST_ITEMS_MAX: usize = 64;
const LIST_BYTES_MAX: usize = 2048;
const DEFAULT_SECONDS: u32 = 8 * 60 * 60;
const SECONDS_MAX: u32 = 7 * 24 * 60 * 60;

fn too_much(path: &str, message: String) -> Rejection {
    Violation::coded(Code::PermissionDenied, path, message).into()
}

/// The name and limits of a child of `parent`. Its lists have yet to pass [`check`].
pub(super) fn of(parent: &SessionEntry, request: &CreateTaskRequest) -> Result<Task, Rejection> {
    if parent.voice_session().is_some() {
        return Err(too_much("", "a client secret can't make other tokens; use a key".to_owned()));
    }
    let chain = parent.tasks();
    if chain.len() >= DEPTH_MAX {
        let message =
            format!("tasks nest at most {DEPTH_MAX} deep; use this task's token, or start one from its parent");
        return Err(too_much("", message));
    }
    let services: Vec<_> = request.services.iter().map(|given| name::canonical_service(given)).collect();
    Ok(Task {
        name: name_of(&request.name)?,
        parent_ref: Some(lasting(&parent.reference)),
        services: list("services", &services)?,
        models: list("models", &request.models)?,
        tools: list("tools", &request.tools)?,
        budget: budget(request, chain)?,
        is_ceiling: request.is_ceiling,
        ..Task::default()
    })
}

/// A reference that stays true when its resource changes.
pub(super) fn lasting(reference: &ObjectReference) -> ObjectReference {
    ObjectReference { resource_version: String::new(), ..reference.clone() }
}

fn name_of(given: &str) -> Result<String, Rejection> {
    let name = if given.is_empty() { "task" } else { given };
    let is_allowed = |sign: char| sign.is_alphanumeric() || "-_.:/#@+ ".contains(sign);
    if name.len() > NAME_BYTES_MAX || !name.chars().all(is_allowed) || name.trim() != name {
        let message = format!("must be at most {NAME_BYTES_MAX} bytes of letters, digits, inner spaces and `-_.:/#@+`");
        return Err(Rejection::at("name", message));
    }
    if Uuid::try_parse(name).is_ok() {
        return Err(Rejection::at("name", "would be taken for an ID; put a word before it"));
    }
    Ok(name.to_owned())
}

fn list(path: &str, given: &[String]) -> Result<Vec<String>, Rejection> {
    if given.len() > LIST_ITEMS_MAX || given.iter().map(String::len).sum::<usize>() > LIST_BYTES_MAX {
        return Err(Rejection::at(path, format!("at most {LIST_ITEMS_MAX} names, with {LIST_BYTES_MAX} bytes in all")));
    }
    let mut items = Vec::new();
    for item in given {
        let start = item.strip_suffix('*').unwrap_or(item);
        if item.is_empty() || start.contains(|sign: char| sign == '*' || sign.is_control()) {
            let message = format!("`{}` must be a name, with `*` only at its end", item.escape_debug());
            return Err(Rejection::at(path, message));
        }
        if !items.contains(item) {
            items.push(item.clone());
        }
    }
    Ok(items)
}

fn budget(request: &CreateTaskRequest, chain: &[Arc<TaskLink>]) -> Result<String, Rejection> {
    match (&*request.budget, request.is_ceiling) {
        ("", true) => return Err(Rejection::at("budget", "a ceiling needs an amount")),
        ("", false) => return Ok(String::new()),
        _ => {}
    }
    let amount = amount::dollars(&request.budget).and_then(|plain| parse_dollars(&plain)).filter(|amount| *amount > 0);
    let amount = amount
        .ok_or_else(|| Rejection::at("budget", "must be US dollars above 0 with at most six decimals, like `2.50`"))?;
    let least = chain.iter().filter_map(|link| Some((parse_dollars(&link.grant.budget)?, &link.grant.name))).min();
    if let Some((least, name)) = least.filter(|(least, _)| *least < amount) {
        let message = format!("${} is more than task `{name}` has: ${}", dollars(amount), dollars(least));
        return Err(too_much("budget", message));
    }
    Ok(dollars(amount))
}

/// Refuses what the view's caller can't pass on to a task.
pub(super) fn check(view: &CallerView, task: &Task) -> Result<(), Rejection> {
    let asked = Lists::from(task);
    let closes = edition(&view.state).tasks_narrow_like_keys();
    for link in view.session.tasks().iter().rev() {
        check_within(view, asked, Lists::from(&link.grant), closes, &format!("task `{}`", link.grant.name))?;
    }
    if let Some(scope) = view.session.scope_of_key() {
        check_within(view, asked, scope, true, "its key")?;
    }
    check_services(view, &task.services)
}

/// `closes`: whether the models or tools in `scope` can close all else.
fn check_within(
    view: &CallerView,
    asked: Lists<'_>,
    scope: Lists<'_>,
    closes: bool,
    holder: &str,
) -> Result<(), Rejection> {
    let has_by_other_name = |model: &str| {
        let mut covering = view.routes.all().filter(|route| {
            let full_name = route.qualified_name(model, |_| true);
            route.llm.is_some() && covers_model(scope.models, route, full_name.as_deref().unwrap_or(model))
        });
        covering.any(|route| view.find("", &route.reference.name).is_ok())
    };
    let lists = [
        ("services", asked.services, scope.services),
        ("models", asked.models, scope.models),
        ("tools", asked.tools, scope.tools),
    ];

    for (path, items, has) in lists {
        let is_closed = closes && scope.closes_the_rest() && has.is_empty() && path != "services";
        if is_closed && !items.is_empty() {
            let only = [scope.models, scope.tools].concat().join("`, `");
            return Err(too_much(path, format!("{holder} has no {path}, only `{only}`")));
        }

        // Only a pattern that is at least as short covers a pattern, since no name has a `*`.
        let is_covered = |item: &str| team::covers(has, item) || path == "models" && has_by_other_name(item);
        if let Some(item) = items.iter().find(|item| !is_covered(item)) {
            return Err(too_much(path, format!("`{item}` is more than {holder} has: `{}`", has.join("`, `"))));
        }
    }
    Ok(())
}

/// Refuses Services that a task of the view's caller couldn't call. Those that the caller can't see are like missing ones.
fn check_services(view: &CallerView, services: &[String]) -> Result<(), Rejection> {
    for service in services {
        let shown = short(service);
        if view.find("", service).is_err() {
            let known = view.services().map(|stored| stored.object.name());
            let hint = did_you_mean(shown, known.map(short));
            return Err(Rejection::at("services", format!("there is no Service `{shown}` that you may use{hint}")));
        }
        if route(&view.routes, service).is_some_and(|route| !route.is_public) {
            return Err(Rejection::at("services", format!("Service `{shown}` isn't public, and a task has no tunnel")));
        }
    }
    Ok(())
}

fn short(service: &str) -> &str {
    service.strip_suffix(".default").unwrap_or(service)
}

/// When a Session ends if it stays in use, in seconds of Unix time. Its entry's own end also follows `idleTimeout`.
pub(super) fn end_unix(session: &SessionEntry) -> i64 {
    let root = session.root();
    let of_root = match &root.session.stored().object {
        // The allowance for the issuer's clock doesn't pass on.
        _ if root.bearer.is_some() => root.expires_unix - jwt::SKEW_SECONDS - 1,
        Object::Session(stored) => stored.spec.as_ref().and_then(|spec| spec.expires_at).map_or(0, |at| at.seconds),
        _ => 0,
    };
    session.tasks().iter().map(|link| link.expires_unix).chain(root.credential.expires_unix).fold(of_root, i64::min)
}

/// The end of the token that was shown, if its holder is meant to lose access then. A log-in renews its tokens by itself.
fn token_end_unix(Parent { session, token }: &Parent) -> Option<i64> {
    let status = session.status()?;
    let first = status.initial_authentication.as_ref().and_then(|first| first.info.as_ref()?.details.as_ref());
    let is_of_program =
        matches!(first, Some(Details::Credential(it)) if matches!(it.r#type(), Type::AccessToken | Type::Oauth2));
    let shown = session.tokens.iter().find(|live| live.id == *token)?;
    (is_of_program || status.oauth_client.is_some()).then_some(shown.until_unix)
}

/// How long a child of `parent` lasts that asks for `seconds`, or with 0 for the default.
pub(super) fn life(parent: &Parent, seconds: u32, now_unix: i64) -> Result<Duration, Rejection> {
    let end = end_unix(&parent.session).min(token_end_unix(parent).unwrap_or(i64::MAX));
    let left = u32::try_from(end.saturating_sub(now_unix).max(0)).unwrap_or(u32::MAX);
    if left == 0 {
        return Err(session_ended());
    }
    if seconds > SECONDS_MAX {
        return Err(Rejection::at("", "a task lasts at most 7 days"));
    }
    if seconds > left {
        let whose = parent.session.tasks().last().map(|link| format!("task `{}`", link.grant.name));
        let whose = whose.as_deref().unwrap_or("your log-in or token");
        let left = jiff::SignedDuration::from_secs(left.into());
        return Err(too_much("", format!("{whose} ends in {left:#}; ask for less time, or leave the duration out")));
    }
    Ok(Duration::from_secs(if seconds == 0 { DEFAULT_SECONDS.min(left) } else { seconds }.into()))
}
