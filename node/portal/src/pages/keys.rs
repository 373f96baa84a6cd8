//! A person's API keys.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use octelium_actors::{router::Access, sessions::SessionEntry};
use octelium_api::{
    compose::key::{SWITCH_ON, services_in_words},
    control::{CreatePersonalKeyRequest, OwnKey, own_key::State},
};
use octelium_control::login::{Namesake, Reason, Refusal};

use super::{factors::prove_first, new_key};
use crate::{
    Outcome,
    chart::Html,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

const PATH: &str = "/keys";
/// The most Services that the form lists. A search finds the others.
const CHOICES_MAX: usize = 300;
const SEARCH_WORDS_MAX: usize = 32;

#[derive(Template)]
#[template(path = "keys.html")]
struct Keys {
    frame: Frame,
    rows: Vec<Row>,
    /// Without own views, a row has only what it takes to revoke the key.
    shows_details: bool,
    /// The command that lets people make keys.
    switch_on: &'static str,
    /// How long a new key lasts; `None` if people can't make any.
    life: Option<String>,
    needs_proof: bool,
    /// Stored names and labels.
    services: Vec<(String, String)>,
    /// Words of which a listed Service has one; `None` if all fit the form.
    search: Option<String>,
    /// The one whose page has led here.
    chosen: String,
    /// The Groups that could pay; empty if no Service has models.
    payers: Vec<String>,
    /// The names of the person's teams.
    teams: Vec<String>,
    /// Why the key that was asked for wasn't made.
    problem: Option<String>,
    /// The key that was just made, with the lines that use it.
    new_key: Option<Html>,
}

struct Row {
    name: String,
    label: String,
    is_personal: bool,
    /// Why it doesn't work; empty if it does.
    state: &'static str,
    has_token: bool,
    /// What its button says.
    verb: &'static str,
    /// Its Services, or its scope and grants, in words.
    access: String,
    /// Empty unless the key names a Group that the person is in.
    payer: String,
    /// Empty unless the key is for one team.
    team: String,
    /// Empty unless the key has a rate limit of its own.
    rate: String,
    used: String,
    expires: String,
}

fn row(key: OwnKey, now: i64) -> Row {
    let state = match key.state() {
        State::Unset | State::Active => "",
        State::Expired => "Expired",
        State::NoToken => "No token",
        State::Locked => "Locked",
        State::Disabled => "Disabled",
    };
    let has_token = key.state() != State::NoToken;
    let access = key.access.unwrap_or_default();
    Row {
        name: key.credential,
        label: key.name,
        is_personal: key.is_personal,
        state,
        has_token,
        verb: if key.is_personal { "Delete" } else { "Revoke" },
        access: if key.is_personal { services_in_words(&access.services) } else { words::key_access(&access) },
        payer: key.payer,
        team: key.team,
        rate: key.rate_limit,
        used: words::used(key.last_used_at.map(|at| at.seconds), now),
        expires: words::when(key.expires_at.map(|at| at.seconds), now),
    }
}

/// The stored names of the Services that a key could be for, and whether each has models.
async fn choices(visit: &Visit, session: &Arc<SessionEntry>) -> Result<Vec<(String, bool)>, Refusal> {
    let services = visit.logins.services(session).await?.into_iter();
    let guarded = services.filter(|route| route.access == Access::Session);
    let mut names: Vec<_> = guarded.map(|route| (route.reference.name.clone(), route.llm.is_some())).collect();
    names.sort();
    Ok(names)
}

/// `made`: a new key, or why there is none.
async fn page(visit: &Visit, session: &Arc<SessionEntry>, made: Option<Result<Html, String>>) -> Outcome {
    let now = visit.logins.now_unix();
    let services = choices(visit, session).await?;
    let has_models = services.iter().any(|(_, has_models)| *has_models);
    let chosen = visit.parameter("service").unwrap_or_default();
    let search = (services.len() > CHOICES_MAX).then(|| visit.parameter("q").unwrap_or_default().to_lowercase());
    let wanted: Vec<_> = search.iter().flat_map(|text| text.split_whitespace()).take(SEARCH_WORDS_MAX).collect();
    let names = services.iter().map(|(name, _)| name);
    let found = names.clone().filter(|name| wanted.is_empty() || wanted.iter().any(|word| name.contains(*word)));
    let listed: BTreeSet<_> = found.take(CHOICES_MAX).chain(names.filter(|name| **name == chosen)).collect();
    let page = Keys {
        frame: Frame::tab(visit, "Keys", PATH),
        rows: visit.logins.own_keys(session).keys.into_iter().map(|key| row(key, now)).collect(),
        shows_details: visit.logins.has_own_views(),
        switch_on: SWITCH_ON,
        life: visit.logins.personal_key_life().map(|life| words::span(life.as_secs())),
        needs_proof: !visit.has_recent_proof(session),
        services: listed.into_iter().map(|name| (name.clone(), words::service(name).to_owned())).collect(),
        search,
        chosen,
        payers: session.user.group_names().filter(|_| has_models).map(str::to_owned).collect(),
        teams: session.principal.teams().map(|team| team.name.to_owned()).collect(),
        problem: made.as_ref().and_then(|made| made.as_ref().err()).cloned(),
        new_key: made.and_then(Result::ok),
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn list(visit: &mut Visit) -> Outcome {
    match visit.member()? {
        Some(session) => page(visit, &session, None).await,
        None => visit.continue_with(&Flow::to(PATH)),
    }
}

pub(crate) async fn create(visit: &mut Visit) -> Outcome {
    visit.flow = Flow::to(PATH);
    let Some(session) = visit.member()?.filter(|session| visit.has_recent_proof(session)) else {
        return prove_first(visit, PATH);
    };
    let (choices, asked) =
        (choices(visit, &session).await?, visit.fields("service").collect::<std::collections::HashSet<_>>());
    let services: Vec<&str> =
        choices.iter().map(|(name, _)| name.as_str()).filter(|name| asked.contains(*name)).collect();
    if services.is_empty() {
        visit.refusal = Some(Reason::NothingChosen.because("the form names no Service that the person may use"));
        return page(visit, &session, None).await;
    }
    let request = CreatePersonalKeyRequest {
        name: visit.field("label"),
        services: services.iter().map(|service| (*service).to_owned()).collect(),
        team: visit.field("team"),
        payer: visit.field("payer"),
        duration: None,
    };
    let made = match visit.logins.out_of_reach(&session, &request.team, &request.services) {
        Some(problem) => Err(problem),
        None => Ok(visit.logins.create_key(&session, &request, Namesake::Allow).await?),
    };
    let made = made.map(|(key, token)| new_key::of(visit, &session, &key, &token));
    page(visit, &session, Some(made)).await
}

pub(crate) async fn delete(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(PATH)) };
    visit.logins.revoke_key(&session, &visit.field("name")).await?;
    Ok(page::redirect(PATH))
}
