//! The top of the first page: the steps to a first call, or a summary for somebody who has keys.

use std::sync::Arc;

use askama::Template;
use octelium_actors::{
    router::{Access, Route},
    sessions::SessionEntry,
};
use octelium_api::{
    compose::key::SWITCH_ON,
    control::{Balance, ListBalancesRequest, OfferedModel, own_key::State},
    core::service::spec::Mode,
};

use super::{
    budgets,
    service::{self, can_chat},
};
use crate::{chart::Html, page, visit::Visit, words};

const MODELS_MAX: usize = 5;
const BUDGETS_MAX: usize = 2;

#[derive(Template)]
#[template(path = "start.html")]
struct Steps<'a> {
    csrf: &'a str,
    /// As people write it.
    service: &'a str,
    stored_name: &'a str,
    /// That of the Service's page.
    path: String,
    way: Way,
    /// The form for a key, with this Service chosen.
    form: String,
    switch_on: &'static str,
    models: Vec<service::Row>,
    budgets: Vec<budgets::Row>,
}

/// How the person gets a key.
enum Way {
    /// It has how long the key lasts.
    Click(String),
    /// They must choose between their teams.
    Form,
    /// They must log in again first.
    Proof,
    Administrator,
}

#[derive(Template)]
#[template(path = "summary.html")]
struct Summary {
    key_count: usize,
    has_own_views: bool,
    budgets: Vec<budgets::Row>,
}

/// Empty, and without any work, unless one of the person's `routes` is for programs and needs a key.
pub(crate) async fn of(visit: &Visit, session: &Arc<SessionEntry>, routes: &[Arc<Route>]) -> Html {
    let for_keys = routes.iter().filter(|route| route.mode != Mode::Web && route.access == Access::Session);
    let Some(route) = service::foremost(for_keys) else { return Html::default() };

    let keys = visit.logins.own_keys(session).keys;
    let key_count = keys.iter().filter(|key| !matches!(key.state(), State::Expired | State::NoToken)).count();
    let budgets = budgets::rows(&tightest(visit, session).await, visit.logins.now_unix());
    if key_count > 0 {
        return Html::of(&Summary { key_count, has_own_views: visit.logins.has_own_views(), budgets });
    }

    let all = visit.logins.example_models(session, route);
    let mut models: Vec<&OfferedModel> = all.iter().collect();
    models.sort_by_key(|model| (!can_chat(model), model.price.is_none()));
    models.truncate(MODELS_MAX);
    let name = words::service(&route.reference.name);
    Html::of(&Steps {
        csrf: &visit.csrf,
        service: name,
        stored_name: &route.reference.name,
        path: service::path(name),
        way: way(visit, session),
        form: page::url("/keys", &[("service", &route.reference.name)]),
        switch_on: SWITCH_ON,
        models: service::model_rows(&models, name, ""),
        budgets,
    })
}

fn way(visit: &Visit, session: &SessionEntry) -> Way {
    match visit.logins.personal_key_life() {
        None => Way::Administrator,
        Some(_) if !visit.has_recent_proof(session) => Way::Proof,
        Some(_) if session.principal.teams().nth(1).is_some() => Way::Form,
        Some(life) => Way::Click(words::span(life.as_secs())),
    }
}

/// Those that refuse requests, and then the narrowest. The list of Services must open even if they can't be read.
async fn tightest(visit: &Visit, session: &Arc<SessionEntry>) -> Vec<Balance> {
    if !visit.logins.has_own_views() {
        return Vec::new();
    }
    let request = ListBalancesRequest { with_services: false, skip_latest: true };
    let mut balances = visit.logins.balances(session, request).await.unwrap_or_default().balances;
    balances.retain(|balance| balance.left.is_some() || budgets::refuses(balance));
    balances.truncate(BUDGETS_MAX);
    balances
}
