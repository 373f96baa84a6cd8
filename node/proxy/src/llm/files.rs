//! Files and batches of OpenAI and Anthropic (`docs/src/batches.md`). Their content stays at the provider, and records say whose
//! they are.
//!
//! [`upload`] and [`create`] read from an [`input`], put each [`line`] through the checks of a single call, sum it up in
//! [`lines`] and [`rate_limits`], and write to the [`provider`], which gets the last bytes only if all has passed. [`object`], [`list`] with its
//! [`lookup`], and [`content`] serve the rest.
//!
//! The same records serve the files and caches of [`gemini`], and OpenAI's containers (`docs/src/files.md`). [`storage`] has their
//! requests that cost money, and [`container`] the files in a container.

mod container;
mod content;
mod create;
mod gemini;
mod input;
mod line;
mod lines;
mod list;
mod lookup;
pub(super) mod notes;
mod object;
mod provider;
mod rate_limits;
pub(super) mod storage;
mod upload;
mod upload_token;

use std::{
    cell::{Cell, RefCell},
    pin::pin,
    rc::Rc,
    sync::Arc,
};

use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{
    access::AccessDecision,
    router::{
        EffectiveConfig, Route, Routes,
        models::{Models, Target},
    },
    stored::RecordKind,
};
use octelium_http::{Body, Response};
use octelium_llm::{Endpoint, Protocol, Recognized};
use octelium_policy::{Context, Value};

use self::input::Input;
pub(super) use self::upload_token::UploadToken;
use super::{
    Call, ModelContext,
    attempts::receive::set_type,
    failed::Failed,
    stored::{Owner, provenance, resumed::Resumed},
};
use crate::{
    Now, Proxy, RouteContext,
    decision::in_flight,
    exchange::{Caller, Exchange},
    inbound::body,
    respond::{Code, Rejection},
};

/// One request to these routes. A response's body may keep it.
struct Files {
    call: Rc<Call>,
    proxy: Rc<Proxy>,
    route: Arc<Route>,
    routes: Arc<Routes>,
    config: Option<Arc<EffectiveConfig>>,
    models: Arc<Models>,
    owner: Owner,
    /// Begins that of each record which the caller reaches.
    lineage: Vec<String>,
    /// A copy, so that the original can be watched for revocation meanwhile.
    exchange: Exchange,
    /// The caller's, as plugins have left them.
    headers: octelium_http::Headers,
    reserver: body::Reserver,
    marked_caller: RefCell<Option<Caller>>,
    /// The decision that has denied a line.
    denial: Cell<Option<AccessDecision>>,
}

/// Answers an allowed request.
pub(super) async fn respond(cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let files = Rc::new(Files::new(cx, exchange).await?);
    let mut input = Input::of_caller(std::mem::take(&mut exchange.request.body));
    let serving = async {
        let result = files.serve(cx.recognized, &mut input).await;
        // Most clients read no response until they have sent all.
        input.drain().await;
        result
    };
    let result =
        in_flight::or_revoked(exchange, pin!(serving)).await.inspect_err(|_| exchange.outcome.is_cut = true)?;
    if let Some(denial) = files.denial.take() {
        exchange.outcome.decision = Some(denial);
    }
    let mut response = result.or_else(|failed| failed.response.map(|response| *response).ok_or(failed.rejection))?;
    response.headers.insert(&header::CACHE_CONTROL, &HeaderValue::from_static("private, no-store"));
    Ok(response)
}

impl Files {
    async fn new(cx: ModelContext<'_>, exchange: &Exchange) -> Result<Self, Rejection> {
        let ModelContext { proxy, route, routes, call, models, .. } = cx;
        let owner = Owner::of(proxy, exchange, route).await?;
        let mut headers = exchange.request.headers.clone();
        exchange.outcome.effects.edits.apply(&mut headers);
        Ok(Self {
            call: call.clone(),
            proxy: proxy.clone(),
            route: route.clone(),
            routes: routes.clone(),
            config: exchange.outcome.config.clone(),
            models: models.clone(),
            owner: owner.ok_or_else(|| Rejection::new(Code::ControlUnavailable, "not all nodes are upgraded"))?,
            lineage: provenance::lineage(proxy, exchange.session()),
            exchange: Exchange::child(exchange.request.copy(), exchange.caller.clone()),
            headers,
            reserver: body::Reserver::of(&exchange.request),
            marked_caller: RefCell::default(),
            denial: Cell::default(),
        })
    }

    async fn serve(self: &Rc<Self>, recognized: &Recognized, input: &mut Input) -> Result<Response, Failed> {
        let kind = match recognized.endpoint {
            Endpoint::GeminiUpload => return self.upload_resumable(input).await,
            Endpoint::GeminiFiles => RecordKind::GeminiFile,
            Endpoint::Caches => RecordKind::Cache,
            Endpoint::Containers => RecordKind::Container,
            Endpoint::Files => RecordKind::File,
            _ => RecordKind::Batch,
        };
        let (request, id) = (&self.exchange.request, &*recognized.segment);
        if !id.is_empty() {
            let object = self.find(kind, id).await?;
            if kind == RecordKind::Container && request.escaped_path().split('/').nth(4).is_some() {
                return Box::pin(self.in_container(&object, input)).await;
            }
            return match request.method {
                Method::POST => Box::pin(self.cancel(&object)).await,
                Method::DELETE => Box::pin(self.delete(&object)).await,
                _ if request.escaped_path().ends_with(id) => Ok(json_response(Box::pin(self.retrieve(&object)).await?)),
                _ => Box::pin(self.content(&object)).await,
            };
        }
        if request.method == Method::GET {
            return Box::pin(self.list(kind)).await;
        }
        self.check_type(if kind == RecordKind::File { "multipart/form-data" } else { "application/json" })?;
        self.proxy.records.check_room(self.user()).await.map_err(Rejection::from)?;
        match kind {
            RecordKind::File => Box::pin(self.upload(input)).await,
            _ if self.is_anthropic() => Box::pin(self.create_inline(input)).await,
            _ => Box::pin(self.create_from_file(input)).await,
        }
    }

    /// Gives the caller the marks of an object whose content it uses.
    async fn inherit_marks(&self, object: &object::Object) -> Result<(), Rejection> {
        self.inherit_mark_set(object.stamp.mark_set).await
    }

    async fn inherit_mark_set(&self, mark_set: u8) -> Result<(), Rejection> {
        let mut exchange = Exchange::child(self.exchange.request.copy(), self.exchange.caller.clone());
        Resumed::of([mark_set.into()]).pass_marks(&self.proxy, &mut exchange).await?;
        self.marked_caller.replace(exchange.caller);
        Ok(())
    }

    /// The caller, with the marks that it has inherited.
    fn caller(&self) -> Option<Caller> {
        self.marked_caller.borrow().clone().or_else(|| self.exchange.caller.clone())
    }

    fn of_route(&self) -> RouteContext<'_> {
        RouteContext { proxy: &self.proxy, route: &self.route, routes: &self.routes }
    }

    fn check_type(&self, media_type: &str) -> Result<(), Rejection> {
        match super::attempts::receive::has_type(&self.headers, media_type.as_bytes())
            && !provider::is_compressed(&self.headers)
        {
            true => Ok(()),
            false => Err(invalid(format!("send the body as {media_type}, without a Content-Encoding"))),
        }
    }

    fn is_anthropic(&self) -> bool {
        self.call.protocol == Protocol::Anthropic
    }

    fn is_gemini(&self) -> bool {
        self.call.protocol == Protocol::Gemini
    }

    /// The Service's URL, as the caller has written it.
    fn origin(&self) -> String {
        let request = &self.exchange.request;
        let scheme = if request.peer.is_https { "https" } else { "http" };
        format!("{scheme}://{}", request.authority_of(&request.host))
    }

    /// The uid of the caller's User, or empty.
    fn user(&self) -> &str {
        self.exchange.session().map_or("", |session| &session.user.reference.uid)
    }

    fn parameters(&self, name: &'static str) -> impl Iterator<Item = String> {
        let pairs = url::form_urlencoded::parse(self.exchange.request.query().unwrap_or_default().as_bytes());
        pairs.filter(move |(own, _)| own == name).map(|(_, value)| value.into_owned())
    }

    fn parameter(&self, name: &'static str) -> Option<String> {
        self.parameters(name).next().filter(|value| !value.is_empty())
    }

    /// What rules know of the caller's requests to a model, or to any model for `null`.
    fn context<'a>(&'a self, model: &'a Value) -> Context<'a> {
        let session = self.exchange.session().map(AsRef::as_ref);
        Context {
            model: Some(model),
            ..octelium_actors::context_of(&self.route, session, None, Now::read().unix_nanos)
        }
    }
}

/// The path of a target's API, up to its version.
pub(super) fn base_path(target: &Target) -> &str {
    match &*target.api.base {
        "" if target.api.protocol == Protocol::Gemini => "/v1beta",
        "" => "/v1",
        base => base,
    }
}

pub(super) fn is_azure(target: &Target) -> bool {
    target.known.is_some_and(|known| known.name == "azure")
}

pub(super) fn invalid(cause: impl ToString) -> Rejection {
    Rejection::new(Code::PromptInvalid, cause.to_string())
}

pub(super) fn json_response(json: Vec<u8>) -> Response {
    let mut response = Response { body: Body::full(json), ..Response::new(StatusCode::OK) };
    set_type(&mut response.headers, "application/json");
    response
}
