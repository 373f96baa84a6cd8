//! Answers `/key/info` and `/user/info`, for the caller alone.

use octelium_actors::{
    budgets::{Every, Period},
    router::models::{
        TokenLimit,
        budget::{Portion, Spender},
    },
    sessions::SessionEntry,
};
use octelium_api::{Kind, budget::Subject, manifest};
use octelium_http::Detail;
use serde_json::{Value, json};

use crate::{
    Now,
    exchange::Exchange,
    llm::ModelContext,
    respond::{Code, Rejection},
};

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// `other` is a key in the query that isn't the caller's, and `models` are those that the caller may use.
pub(super) fn of_key(
    cx: ModelContext<'_>,
    exchange: &Exchange,
    other: Option<&str>,
    models: &[&str],
) -> Result<Value, Rejection> {
    let session = exchange.session().filter(|_| other.is_none()).ok_or_else(not_own)?;
    let name = session.status().and_then(|status| status.credential_ref.as_ref()).map_or("", |key| &key.name);
    let state = cx.proxy.records.replica.state();
    let stored = state.row_by_name(Kind::Credential, name).map(|row| row.read());
    let metadata = stored.as_ref().and_then(|stored| stored.object.metadata());
    let alias = metadata.map(|it| it.display_name.as_str()).filter(|alias| !alias.is_empty()).unwrap_or(name);
    // To LiteLLM, no models are all models.
    let is_scoped = session.scope_of_key().is_some_and(|lists| !lists.models.is_empty());

    let mut info = json!({
        "key_name": name,
        "key_alias": alias,
        "status": "active",
        "blocked": false,
        "expires": time(session.expires_unix),
        "models": if is_scoped { models } else { &[] },
        "user_id": user_id(cx, session),
        "team_id": attribute(cx, session, "litellmTeam"),
        "metadata": {},
        "rpm_limit": null,
        "tpm_limit": null,
    });
    add_budget(&mut info, cx, session, Subject::Key(name));
    Ok(json!({ "key": name, "info": info }))
}

/// The same for the User that the query has `named`.
pub(super) fn of_user(
    cx: ModelContext<'_>,
    exchange: &Exchange,
    named: Option<&str>,
    models: &[&str],
) -> Result<Value, Rejection> {
    let session = exchange.session().ok_or_else(not_own)?;
    let name = session.principal.user().name.as_str();
    let id = user_id(cx, session);
    if named.is_some_and(|named| named != id) {
        return Err(not_own());
    }

    let mut info = json!({ "user_id": id, "models": [] });
    add_budget(&mut info, cx, session, Subject::User(name));
    let key = of_key(cx, exchange, None, models)?["info"].take();
    Ok(json!({ "user_id": id, "user_info": info, "keys": [key], "teams": [] }))
}

fn user_id(cx: ModelContext<'_>, session: &SessionEntry) -> String {
    attribute(cx, session, "litellmUser").unwrap_or_else(|| session.principal.user().name.clone())
}

/// One of LiteLLM's IDs, which the import keeps in the User's `attrs`. A team reads the responses of its Services, but not those.
fn attribute(cx: ModelContext<'_>, session: &SessionEntry, name: &str) -> Option<String> {
    let row = cx.proxy.records.replica.state().row(Kind::User, &session.principal.user().uid);
    let user = manifest::to_json(&row.filter(|_| cx.route.team().is_none())?.read().object);
    user["spec"]["attrs"][name].as_str().map(str::to_owned)
}

fn not_own() -> Rejection {
    let advice = "This route tells only of the key that calls it. Administrators use `octeliumctl get keys`.";
    Rejection::new(Code::Denied, "it asks about another caller").with_detail(Detail::Advice(advice.to_owned()))
}

/// Adds the subject's Budget for all models that has the least left, as the log knows it.
fn add_budget(info: &mut Value, cx: ModelContext<'_>, session: &SessionEntry, subject: Subject<'_>) {
    let ModelContext { proxy, route, routes, .. } = cx;
    let unix_nanos = proxy.views.clock.unix_nanos(Now::read().unix_nanos);
    let state = proxy.records.replica.state();
    let spender = Spender::of(Some(session), route, "");

    let mut accounts = Vec::new();
    let (_, selected) = routes.budgets.select_for(spender, route, &|budget| budget.covers_name(""), false);
    for budget in selected.iter().map(|it| it.budget).filter(|it| !it.is_shadow && it.subject() == subject) {
        let Some(amounts) = &*budget.amounts() else { continue };
        amounts.select(Portion::Whole, spender, "", unix_nanos, |limit, key| {
            let id = limit.budget.account_id(&route.uid, key, unix_nanos);
            // The account of a calendar period has no charges of other periods, so the log time doesn't matter.
            let used = state.budgets().get(&id).map_or(0, |account| account.used(0));
            accounts.push((limit.clone(), used));
        });
    }
    accounts.retain(|(limit, _)| limit.is_money() && !limit.is_hidden(Some(session), route, ""));

    let tightest = accounts.iter().min_by_key(|(limit, used)| limit.budget.limit.saturating_sub(*used));
    let limit = tightest.map(|(limit, _)| &**limit);
    let end = |limit: &TokenLimit| unix_nanos + limit.budget.period.reset_after(unix_nanos).as_nanos() as i64;
    info["spend"] = dollars(tightest.map_or(0, |(_, used)| *used)).into();
    info["max_budget"] = limit.map(|limit| dollars(limit.budget.limit)).into();
    info["budget_duration"] = limit.and_then(duration).into();
    info["budget_reset_at"] =
        limit.filter(|limit| duration(limit).is_some()).and_then(|limit| time(end(limit) / NANOS_PER_SECOND)).into();
}

fn duration(limit: &TokenLimit) -> Option<&'static str> {
    match limit.budget.period {
        Period::Calendar { every: Every::Day, .. } => Some("1d"),
        Period::Calendar { every: Every::Week, .. } => Some("7d"),
        Period::Calendar { every: Every::Month, .. } => Some("30d"),
        Period::Window(_) | Period::Lifetime | Period::Task => None,
    }
}

fn dollars(millionths: u64) -> f64 {
    millionths as f64 / 1e6
}

/// `None` for a time that stands for "never".
fn time(seconds: i64) -> Option<String> {
    chrono::DateTime::from_timestamp(seconds, 0).map(|time| time.to_rfc3339())
}
