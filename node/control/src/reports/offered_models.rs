//! The models that a caller can ask for, with their prices. It tells nothing of their targets.
//!
//! A Service's own list has the names, since rules may choose its configuration and providers add to it. Only a worker can ask for
//! that list, so the one that has brought the call does.

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    access, context_of,
    router::{Access, EffectiveConfig, Route, models::Target},
    sessions::SessionEntry,
};
use octelium_api::{
    control::{
        ListOfferedModelsResponse, OfferedModel,
        list_offered_models_response::Unlisted,
        offered_model::{Mode, Price},
    },
    name,
};
use octelium_consensus::spawn::spawn_blocking;
use octelium_llm::{
    model::{self, Facts},
    price::{Kind, Options},
};
use octelium_policy::{Context, Value};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tonic::Code;

use crate::{Inner, change::rejection::Rejection};

/// The most Services that one call asks, and the time for all of them.
const SERVICES_MAX: usize = 20;
const LISTS_WITHIN: Duration = Duration::from_secs(10);
const EXAMPLES_MAX: usize = 20;

/// Asks a worker for a Service's list of models, as the caller.
pub struct ModelListQuestion {
    pub route: Arc<Route>,
    /// Takes the list, or a sentence that the caller may read.
    pub reply: oneshot::Sender<Result<ModelList, String>>,
}

/// What a Service has listed.
pub struct ModelList {
    pub names: Vec<String>,
    /// The configuration that has served the list.
    pub config: Option<Arc<EffectiveConfig>>,
}

/// The models of these Services, which the caller may use.
///
/// # Errors
/// If the node stops.
pub(crate) async fn list(
    inner: &Inner,
    mut routes: Vec<Arc<Route>>,
    worker: Option<&mpsc::Sender<ModelListQuestion>>,
) -> Result<ListOfferedModelsResponse, Rejection> {
    // So that no team can crowd out the administrators' Services.
    routes.sort_by_cached_key(|route| {
        let full = &route.reference.name;
        (!route.is_public, name::split_service(full).1 != name::DEFAULT_NAMESPACE, full.clone())
    });

    let deadline = Instant::now() + LISTS_WITHIN;
    let mut all = ListOfferedModelsResponse::default();
    for (index, route) in routes.into_iter().enumerate() {
        let listed = if !route.is_public {
            Err("It is private, so ask it for its models through a tunnel.".to_owned())
        } else if index >= SERVICES_MAX || Instant::now() >= deadline {
            Err("You have too many Services for one list, so ask for this one by its name.".to_owned())
        } else {
            let answer = timeout_at(deadline, ask(worker, route.clone())).await.ok().flatten();
            answer.unwrap_or_else(|| Err("It didn't answer in time. Try again.".to_owned()))
        };
        match listed {
            Ok(listed) => all.models.extend(describe_all(inner, route, listed).await?),
            Err(reason) => all.unlisted.push(Unlisted { service: route.reference.name.clone(), reason }),
        }
    }
    Ok(all)
}

async fn ask(worker: Option<&mpsc::Sender<ModelListQuestion>>, route: Arc<Route>) -> Option<Result<ModelList, String>> {
    let (reply, replied) = oneshot::channel();
    worker?.send(ModelListQuestion { route, reply }).await.ok()?;
    replied.await.ok()
}

/// # Errors
/// If the node stops.
pub(crate) async fn describe_all(
    inner: &Inner,
    route: Arc<Route>,
    ModelList { names, config }: ModelList,
) -> Result<Vec<OfferedModel>, Rejection> {
    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let turn = inner.listings.acquire().await.map_err(|_| stops())?;
    let now_unix = inner.store.now().unix();
    let describing = spawn_blocking(move || {
        let _turn = turn;
        Vec::from_iter(names.into_iter().map(|name| describe(&route, config.as_deref(), name, now_unix)))
    });
    describing.await.map_err(|_| stops())
}

/// The first written names that the Session may call, followed by the catalog's for each provider that a `*` stands for.
pub(crate) fn examples(route: &Route, session: &SessionEntry, unix_nanos: i64) -> Vec<OfferedModel> {
    let now_unix = unix_nanos / 1_000_000_000;
    let is_known = route.rules.is_empty() && route.check_assurance(session, now_unix).is_ok();
    let config = route.config.as_deref().filter(|_| is_known);
    let Some(models) = config.and_then(|config| config.models.as_ref()) else { return Vec::new() };

    let written = models.routes.iter().filter(|model| model.prefix().is_none()).map(|model| model.name.to_string());
    let wildcards = models.routes.iter().filter(|model| model.prefix().is_some());
    let wildcards = wildcards.filter_map(|model| Some((model, model.targets.first().filter(|it| !it.has_one_model)?)));
    let of_catalog = wildcards.flat_map(|(model, target)| {
        let current = target.current_models(route.llm.as_deref()).into_iter().take(EXAMPLES_MAX);
        current.filter_map(move |own| target.asked_for(model, &own))
    });

    let session = (route.access == Access::Session).then_some(session);
    let context = context_of(route, session, None, unix_nanos);
    let may_call = |name: &String| {
        let model = Value::string(name);
        let context = Context { model: Some(&model), ..context };
        access::could_allow(route, session, &context)
            && models.resolve(name).any(|resolved| route.may_serve(&resolved, session, &context))
    };
    let mut names = Vec::new();
    for name in written.chain(of_catalog).filter(may_call).take(EXAMPLES_MAX) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.into_iter().map(|name| describe(route, config, name, now_unix)).collect()
}

/// Looks up a name of a Service's list in the configuration that has served that list.
fn describe(route: &Route, config: Option<&EffectiveConfig>, name: String, now_unix: i64) -> OfferedModel {
    let found = config.and_then(|config| config.models.as_ref()?.find(&name));
    let unknown = OfferedModel { name, service: route.reference.name.clone(), ..OfferedModel::default() };
    let (Some(found), Some(service)) = (found, &route.llm) else { return unknown };

    let look_up = |target: &Target| -> (Option<Price>, Facts) {
        let found = target.look_up(&target.model_for(&unknown.name), &service.prices);
        let price = found.price.as_ref().map(|(price, _)| price.at(now_unix)).filter(|price| !price.is_by_unit());
        let price = price.map(|price| Price {
            input_micro_dollars: price.rate(Kind::Input, 1, Options::default()),
            output_micro_dollars: price.rate(Kind::Output, 1, Options::default()),
        });
        (price, found.facts)
    };
    let mut targets: Vec<_> = found.targets.iter().collect();
    targets.sort_by_key(|target| target.is_standby);
    let all: Vec<_> = targets.into_iter().map(|target| look_up(target)).collect();

    let (price, facts) = all.first().copied().unwrap_or_default();
    let mode = match facts.mode {
        model::Mode::Unknown => Mode::Unset,
        model::Mode::Chat => Mode::Chat,
        model::Mode::Embedding => Mode::Embedding,
        model::Mode::Other => Mode::Other,
    };
    let has_other_prices = all.iter().any(|(other, _)| *other != price);
    OfferedModel { mode: mode.into(), price, has_other_prices, context_tokens: facts.input_max, ..unknown }
}
