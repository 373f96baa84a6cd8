//! Spells out what frameworks send by default: a model without its provider, and tokens in place of text. It happens on arrival,
//! so that rules, scopes, guards and budgets see what the provider will get.

use bytes::Bytes;
use octelium_actors::router::{Route, models::Resolved};
use octelium_llm::{
    Endpoint, Prompt, Protocol, Recognized, edit, form,
    json::{self, Json},
    tokens, upstream_path,
};
use octelium_plugins::buffer;

use crate::{
    Now,
    exchange::{Exchange, Request},
    inbound::body,
    respond::{Code, Rejection},
};

/// Longer names are in no table, and the caller isn't known yet.
const SEGMENT_BYTES_MAX: usize = 256;

/// The path and query with the full name of the model, if the path has a bare one.
pub(super) fn qualified_target(request: &Request, recognized: &Recognized) -> Option<String> {
    let has_name = recognized.has_model() && recognized.endpoint.names_model();
    if !has_name || !(1..=SEGMENT_BYTES_MAX).contains(&recognized.segment.len()) {
        return None;
    }

    let name = request.route.as_ref()?.qualified_name(&recognized.model(), |_| true)?;
    let mut target = upstream_path(recognized, request.escaped_path(), "", &name)?;
    target.extend(request.query().into_iter().flat_map(|query| ["?", query]));
    Some(target)
}

/// The full name of a model that the caller asks for by a bare one.
pub(super) fn qualified_name(exchange: &Exchange, asked: &str) -> Option<String> {
    let route = exchange.request.route.as_ref()?;
    route.qualified_name(asked, |model| {
        let session = exchange.session().map(AsRef::as_ref);
        let now = Now::at(exchange.request.started).unix_nanos;
        route.may_use(model, session, &octelium_actors::context_of(route, session, None, now))
    })
}

/// What may have to change in a body.
pub(super) struct Changes {
    model: Option<String>,
    /// The member that names it.
    member: &'static str,
    decodes_tokens: bool,
}

impl Changes {
    pub fn of(exchange: &Exchange, recognized: &Recognized, prompt: &Prompt) -> Option<Self> {
        let is_in_body = recognized.endpoint.names_model() && !recognized.has_model();
        let route = exchange.request.route.as_ref().filter(|_| is_in_body)?;

        let model = qualified_name(exchange, &prompt.model);
        let name = model.as_deref().unwrap_or(&prompt.model);
        let decodes_tokens = recognized.endpoint == Endpoint::Embeddings && needs_text(route, name);
        let member = match recognized.endpoint {
            Endpoint::ClientSecret => "session",
            _ if prompt.is_agent => "agent",
            _ => "model",
        };
        (model.is_some() || decodes_tokens).then_some(Self { model, member, decodes_tokens })
    }

    /// `None` if the body stays as it is.
    pub async fn apply(self, request: &Request, sent: &Bytes, bytes_max: usize) -> Result<Option<Bytes>, Rejection> {
        let work = move |sent: &[u8]| {
            let decoded = if self.decodes_tokens { tokens::as_texts(sent, bytes_max) } else { Ok(None) };
            decoded.map(|decoded| match &self.model {
                Some(model) => with_model(decoded.as_deref().unwrap_or(sent), self.member, model),
                None => decoded,
            })
        };
        match body::offload(request.owner(), sent, work).await? {
            Ok(Some(changed)) => Ok(Some(buffer::counted(changed.into(), body::reserve(request))?)),
            Ok(None) => Ok(None),
            Err(invalid) => Err(Rejection::new(Code::PromptInvalid, invalid.to_string())),
        }
    }
}

fn with_model(body: &[u8], member: &'static str, model: &str) -> Option<Vec<u8>> {
    if form::is_form(body) {
        return form::with_fields(body, &[(member, Some(model))]);
    }
    if member == "session" {
        let session = with_model(Json::new(body).get(member).raw(), "model", model)?;
        return Some(edit::with(Json::new(body), &[(member, session.as_slice())]));
    }
    Some(edit::apply(Json::new(body), &vec![(member, edit::Change::Set(json::string(model)))]))
}

/// Whether tokens for this name must be OpenAI's, and a target or a guard can't read them. For a server such as vLLM, they may be
/// its model's own.
fn needs_text(route: &Route, name: &str) -> bool {
    let refuses_tokens = |Resolved { target, sent, .. }: &Resolved<'_>| {
        target.api_for(sent).protocol != Protocol::OpenAi
            || target.known.is_some_and(|known| !known.dialect.takes_tokens)
    };
    let mut models = route.resolve(name);
    let Some(first) = models.next() else { return false };

    let is_openai = first.target.base_model.as_deref().unwrap_or(&first.sent).starts_with("text-embedding-");
    refuses_tokens(&first) || is_openai && (!first.models.guards.is_empty() || models.any(|it| refuses_tokens(&it)))
}
