//! What providers store has an owner and a home (`docs/src/conversations.md`). Callers get only owned IDs, which hold both.
//!
//! [`request`] opens those of a request, and [`affinity`] sends it to their home. [`response`] seals what a provider sends before
//! anything else reads it. [`routes`] serves the routes that have an ID in their path, and [`conversation`] those of
//! `/v1/conversations`. An ID also has its maker's [`provenance`], whose marks pass on when it is [`resumed`].

mod affinity;
pub(super) mod conversation;
pub(super) mod gemini;
pub(super) mod provenance;
mod request;
mod response;
pub(super) mod resumed;
pub(crate) mod routes;

use std::sync::Arc;

use http::{HeaderValue, Method, header};
use octelium_actors::{
    access,
    router::{
        Route,
        models::{ModelRoute, Models, Resolved, Target},
    },
};
use octelium_api::text::prefix;
use octelium_http::Headers;
use octelium_llm::references::Layout;
use octelium_policy::{Context, Value};
pub(crate) use octelium_tokens::owned::{Home, Opened, is_owned};
use octelium_tokens::owned::{OwnerKeys, Stamp};

pub(super) use self::{
    affinity::{Accounts, follow},
    request::References,
    response::{Sealing, hide},
};
use super::{Call, attempts, unknown_model};
use crate::{
    Now, Proxy,
    exchange::Exchange,
    identity::owner_keys,
    respond::{Code, Rejection},
    upstream::caller_headers,
};

/// So much of an ID is repeated in a refusal.
const SHOWN_BYTES_MAX: usize = 80;

/// A User at a Service. All callers of an anonymous Service are one owner.
#[derive(Clone)]
pub(crate) struct Owner {
    keys: Arc<OwnerKeys>,
    /// With the Service's name and not its uid, so that IDs outlast a Service that is deleted and applied again.
    binding: Arc<str>,
    /// The caller's, which decides what it opens.
    caller: Stamp,
    /// That of the IDs which it seals.
    stamp: Stamp,
    /// Without them, both are empty, and only the records of files and batches tell a User's callers apart.
    has_stamps: bool,
    refuses_raw_ids: bool,
}

impl Owner {
    /// The caller. `None` while a member of the cluster couldn't open its IDs.
    pub async fn of(proxy: &Proxy, exchange: &Exchange, route: &Route) -> Result<Option<Self>, Rejection> {
        let Some(keys) = owner_keys::get(proxy).await? else { return Ok(None) };
        let user = exchange.session().map_or("", |session| &session.user.reference.uid);
        let has_stamps = provenance::has_stamps(proxy);
        let stamp = match has_stamps {
            true => provenance::stamp(&provenance::of(proxy, exchange.session()).await?),
            false => Stamp::default(),
        };
        Ok(Some(Self {
            caller: stamp.clone(),
            stamp,
            has_stamps,
            keys,
            binding: [user, " ", &route.reference.name].concat().into(),
            refuses_raw_ids: refuses_raw_ids(route),
        }))
    }

    /// The same caller, as it reads an object with this stamp. So the IDs in that are the same for every reader.
    pub fn reading(&self, stamp: Stamp) -> Self {
        if self.has_stamps { Self { stamp, ..self.clone() } } else { self.clone() }
    }

    /// The owner of the IDs of responses in this layout. Those of interactions are bound apart: no prefix tells them, so an
    /// ID that another API echoes and seals could otherwise lead to one.
    pub fn of_responses(&self, layout: Layout) -> Self {
        match layout {
            Layout::Common => self.clone(),
            Layout::Interactions => Self {
                binding: [&self.binding, " interactions"].concat().into(),
                refuses_raw_ids: true,
                ..self.clone()
            },
        }
    }

    /// The owner of the handles that resume voice conversations with this model.
    pub fn of_handles(self, model: &str) -> Self {
        Self { binding: [&self.binding, " voice ", model].concat().into(), ..self }
    }

    pub fn seal(&self, home: Home, raw: &str) -> String {
        self.keys.seal(&self.binding, &self.stamp, home, raw, false)
    }

    /// `None` for a text that is raw, forged or another's.
    pub fn open(&self, text: &str) -> Option<Opened> {
        self.open_of_user(text).filter(|opened| self.reaches(opened))
    }

    /// Also opens what another caller of the same User has made.
    pub fn open_of_user(&self, text: &str) -> Option<Opened> {
        let Some((start, id)) = gemini::split(text) else { return self.keys.open(&self.binding, text) };
        let mut opened = self.keys.open(&self.binding, &id).filter(|opened| is_word(&opened.raw))?;
        opened.raw.insert_str(0, start);
        Some(opened)
    }

    pub fn reaches(&self, opened: &Opened) -> bool {
        self.caller.reaches(&opened.stamp)
    }
}

pub(super) fn refuses_raw_ids(route: &Route) -> bool {
    route.llm.as_ref().is_some_and(|service| service.refuses_raw_ids)
}

/// Where the caller's API has its references.
fn layout(exchange: &Exchange) -> Layout {
    exchange.request.protocol.llm().and_then(|call| call.route.as_ref()).map(Layout::of).unwrap_or_default()
}

/// That of the configuration with this name.
pub(crate) fn home(config: &str) -> Home {
    Home::of(config)
}

fn targets(models: &Models) -> impl Iterator<Item = &Arc<Target>> {
    models.routes.iter().flat_map(|model| &model.targets)
}

/// A target at this home. Rules may have chosen other `models` for the request that got the ID.
pub(crate) fn target_at<'a>(route: &'a Route, models: &'a Models, at: Home) -> Option<&'a Arc<Target>> {
    targets(models)
        .chain(route.models().flat_map(|other| targets(other)))
        .find(|target| home(&target.config.name) == at)
}

/// Where something new goes whose content names no model. The parameter `model` can name one.
pub(super) fn new_home<'a>(
    exchange: &Exchange,
    route: &Route,
    models: &'a Models,
    has_routes: impl Fn(&Target) -> bool,
) -> Result<Option<&'a Arc<Target>>, Rejection> {
    let mut parameters = url::form_urlencoded::parse(exchange.request.query().unwrap_or_default().as_bytes());
    let asked = parameters.find(|(name, value)| name == "model" && !value.is_empty()).map(|(_, value)| value);
    let entries = match &asked {
        Some(name) => std::slice::from_ref(models.find(name).ok_or_else(|| unknown_model(name))?),
        None => &models.routes,
    };
    let session = exchange.session().map(AsRef::as_ref);
    let context = octelium_actors::context_of(route, session, None, Now::read().unix_nanos);
    let may_use = |(model, target): &(&Arc<ModelRoute>, &Arc<Target>), as_written: bool| {
        let name = asked.as_deref().or((as_written || model.prefix().is_none()).then_some(&model.name));
        let name = name.map_or(Value::Null, Value::string);
        let context = Context { model: Some(&name), ..context };
        let sent = target.model_for(asked.as_deref().unwrap_or(&model.name));
        access::could_allow(route, session, &context)
            && route.may_serve(&Resolved { models, entry: model, target, sent }, session, &context)
    };
    let all = entries.iter().flat_map(|model| model.targets.iter().map(move |target| (model, target)));
    let mut all: Vec<_> = all.filter(|(_, target)| has_routes(target) && !target.config.is_from_caller).collect();
    // Most compatible servers store nothing.
    let stores =
        |target: &Target| target.known.is_some_and(|known| matches!(&*known.name, "openai" | "azure" | "anthropic"));
    all.sort_by_key(|(_, target)| (!stores(target), target.is_standby));
    let has_allow = route.policies.iter().any(|policy| policy.origin().source().is_allow());
    // With an unknown name, every wildcard seems open to a caller who is listed for one provider. An `allow` opens whole ones.
    let listed = all.iter().take_while(|_| has_allow).find(|it| may_use(it, true));
    Ok(listed.or_else(|| all.iter().find(|it| may_use(it, false))).map(|(_, target)| *target))
}

/// Whether a raw ID, once sealed, would let its owner read a response, a conversation or another path.
fn leads_to_route(raw: &str) -> bool {
    raw.starts_with("resp_") || raw.starts_with(conversation::PREFIX) || raw.contains("..")
}

/// Whether a raw ID can stand in a path as it is.
pub(super) fn is_word(raw: &str) -> bool {
    (1..=256).contains(&raw.len()) && raw.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// What a provider gets of the caller's headers with a request about something that it stores.
pub(super) fn headers(mut headers: Headers, method: &Method, call: &Call, route: &Route, target: &Target) -> Headers {
    attempts::clean_request(&mut headers, route);
    caller_headers::for_provider(&mut headers, &target.config, &call.plugin_headers.borrow());
    // Guards can't read a part of a line, and another person may send the same key for idempotency.
    let removed = ["content-", "if-", "range", "expect", "idempotency-key", "x-http-method", "x-method"];
    attempts::remove(&mut headers, &removed);
    if method == Method::POST {
        headers.append(&header::CONTENT_LENGTH, &HeaderValue::from_static("0"));
    }
    headers
}

/// It is the same for an ID that is another's and for one that never existed.
pub(crate) fn not_found(id: &str) -> Rejection {
    Rejection::new(
        Code::NotFound,
        format!("`{}` not found; use only what this Service has given to you", prefix(id, SHOWN_BYTES_MAX)),
    )
}
