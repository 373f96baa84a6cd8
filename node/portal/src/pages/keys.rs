//! A person's API keys.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use octelium_actors::{router::Access, sessions::SessionEntry};
use octelium_api::{
    compose::key::{access, personal_services},
    core::Credential,
    edition::Edition,
    name,
    team::Team,
};
use octelium_control::login::{Reason, Refusal};

use super::factors::prove_first;
use crate::{
    Outcome,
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
    /// The token of the key that was just made.
    token: Option<String>,
}

struct Row {
    name: String,
    label: String,
    /// Empty for a key that an administrator made.
    services: String,
    /// Its scope and grants, in words.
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

fn row(key: Credential, session: &SessionEntry, edition: Edition, now: i64) -> Row {
    let services = personal_services(&key);
    let access = access(&key, edition).as_ref().map(words::key_access).unwrap_or_default();
    let (metadata, status) = (key.metadata.unwrap_or_default(), key.status.unwrap_or_default());
    let spec = key.spec.unwrap_or_default();
    Row {
        payer: session.user.group_names().find(|group| *group == spec.payer).unwrap_or_default().to_owned(),
        services: Vec::from_iter(services.iter().map(|name| words::service(name))).join(", "),
        access,
        label: if metadata.display_name.is_empty() { metadata.name.clone() } else { metadata.display_name },
        name: metadata.name,
        team: spec.team,
        rate: spec.rate_limit,
        used: words::used(status.last_used_at.map(|at| at.seconds), now),
        expires: words::when(spec.expires_at.map(|at| at.seconds), now),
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

/// `made`: the token of a new key, or why there is none.
async fn page(visit: &Visit, session: &Arc<SessionEntry>, made: Option<Result<String, String>>) -> Outcome {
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
        rows: visit
            .logins
            .keys(session)
            .into_iter()
            .map(|key| row(key, session, visit.logins.edition(), now))
            .collect(),
        life: visit.logins.personal_key_life().map(|life| words::span(life.as_secs())),
        needs_proof: !visit.has_recent_proof(session),
        services: listed.into_iter().map(|name| (name.clone(), words::service(name).to_owned())).collect(),
        search,
        chosen,
        payers: session.user.group_names().filter(|_| has_models).map(str::to_owned).collect(),
        teams: session.principal.teams().map(|team| team.name.to_owned()).collect(),
        problem: made.clone().and_then(Result::err),
        token: made.and_then(Result::ok),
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
    // Only listed Services: a scope for the API's Namespace would give a key more than the page shows.
    let (choices, asked) =
        (choices(visit, &session).await?, visit.fields("service").collect::<std::collections::HashSet<_>>());
    let services: Vec<&str> =
        choices.iter().map(|(name, _)| name.as_str()).filter(|name| asked.contains(*name)).collect();
    if services.is_empty() {
        visit.refusal = Some(Reason::NothingChosen.because("the form names no Service that the person may use"));
        return page(visit, &session, None).await;
    }
    let team = visit.field("team");
    let problem = session.principal.teams().find(|own| own.name == team).and_then(|team| out_of_reach(team, &services));
    let made = match problem {
        Some(problem) => Err(problem),
        None => Ok(visit
            .logins
            .create_key(&session, &visit.field("label"), &services, &visit.field("payer"), &team)
            .await?),
    };
    page(visit, &session, Some(made)).await
}

/// Says which of the Services a key for this team couldn't call.
fn out_of_reach(team: Team<'_>, services: &[&str]) -> Option<String> {
    let foreign = services.iter().find(|it| name::split_service(it).1 != team.name && team.share(it).is_none())?;
    Some(format!(
        "{} isn't shared with the team {}. Leave it out, or choose another team.",
        words::service(foreign),
        team.name
    ))
}

pub(crate) async fn delete(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(PATH)) };
    visit.logins.delete_key(&session, &visit.field("name")).await?;
    Ok(page::redirect(PATH))
}
