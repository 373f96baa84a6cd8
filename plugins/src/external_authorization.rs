//! Asks a server whether a request may go on, as nginx's `auth_request` does.
//!
//! The gateway removes callers' copies of `upstreamHeaders` before any plugin runs, so that no condition or failure keeps them.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use octelium_api::{
    core::service::spec::config::{Http, http::plugin},
    duration, subrequests,
    validate::Violation,
};
use octelium_http::{Code, Headers, Rejection, Request, Response, normalized_name};

use crate::{
    Answer, Call, CheckedHeaders, Host, Phase, Plugin, RequestHead, Responding, ResponseStep, Source, Verdict,
    is_protected,
    step::{InDoubt, PluginType, Step},
};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// The beginnings of the callers' headers that the server never gets. They are about the body or the upstream's response, or claim
/// what the gateway tells it.
const WITHHELD: [&str; 8] =
    ["content-encoding", "content-length", "expect", "accept-encoding", "if-", "range", "x-forwarded-", "x-original-"];
/// The headers of a denial that the caller gets.
const OF_DENIAL: [HeaderName; 5] =
    [header::LOCATION, header::WWW_AUTHENTICATE, header::SET_COOKIE, header::CONTENT_TYPE, header::CONTENT_ENCODING];

/// A plugin `externalAuthorization`.
pub struct ExternalAuthorization {
    name: Box<str>,
    config: Box<str>,
    target: Box<str>,
    /// Empty: all.
    request_headers: Box<[HeaderName]>,
    upstream_headers: Box<[HeaderName]>,
    timeout: Duration,
    /// Empty: a 401 goes to the caller.
    sign_in_url: Box<str>,
}

impl PluginType for ExternalAuthorization {
    type Block = plugin::ExternalAuthorization;
    type Input = ();

    const IN_DOUBT: InDoubt = InDoubt::Run;

    fn compile(block: &Self::Block, Source { name, path, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        let names = |member: &str, list: &[String]| {
            let parse = |(index, name): (usize, &String)| {
                name.parse::<HeaderName>().ok().filter(|name| !is_protected(name.as_str())).ok_or_else(|| {
                    let message = "not a header that a plugin can pass on".to_owned();
                    vec![Violation { path: format!("{path}.{member}[{index}]"), message }]
                })
            };
            list.iter().enumerate().map(parse).collect::<Result<Box<[_]>, _>>()
        };
        Ok(Self {
            name: name.into(),
            config: block.config.as_str().into(),
            target: if block.path.is_empty() { "/".into() } else { block.path.as_str().into() },
            request_headers: names("requestHeaders", &block.request_headers)?,
            upstream_headers: names("upstreamHeaders", &block.upstream_headers)?,
            timeout: block.timeout.as_ref().and_then(duration::to_std).unwrap_or(TIMEOUT_DEFAULT),
            sign_in_url: block.sign_in_url.as_str().into(),
        })
    }

    async fn request<H: Host>(&self, (): (), call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        let asking =
            call.host.ask_authorization(&self.config, self.question(call.host.received().headers), self.timeout);
        let response = asking.await.map_err(|cause| self.failure(&cause))?;
        match response.status.as_u16() {
            200..=299 => self.allow(&response.headers, call),
            401 if !self.sign_in_url.is_empty() => self.sign_in(&response.headers, &call.host.received()),
            301..=303 | 307 | 308 | 401 | 403 => {
                let mut denial = Response { body: response.body, ..Response::new(response.status) };
                OF_DENIAL.iter().for_each(|name| denial.headers.copy(name, &response.headers));
                denial.headers.append_own(&header::CACHE_CONTROL, "no-store");
                Ok(Verdict::Respond(denial))
            }
            status => Err(self.failure(&format!("status {status} is neither 2xx, a redirect, 401 nor 403"))),
        }
    }
}

impl ExternalAuthorization {
    fn question(&self, received: &Headers) -> Request {
        let mut request = Request::new(Method::GET, &*self.target);
        request.headers = received.clone();
        request.headers.retain(|name, _| {
            let begins_with = |start: &&str| normalized_name(name).take(start.len()).eq(start.bytes());
            let is_listed = self.request_headers.iter().any(|listed| listed.as_str().as_bytes() == name);
            // A server may echo a header that it didn't set. The two credentials are what it is there to read.
            let is_forged = !matches!(name, b"authorization" | b"cookie")
                && self
                    .upstream_headers
                    .iter()
                    .any(|own| normalized_name(own.as_str().as_bytes()).eq(normalized_name(name)));
            let is_wanted = is_listed || name == b"cdn-loop" || self.request_headers.is_empty() && !is_forged;
            is_wanted && !WITHHELD.iter().any(begins_with)
        });
        request
    }

    fn allow<H: Host>(&self, granted: &Headers, call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        let values = |name: &HeaderName| {
            let values = granted.get_all(name.as_str()).map(HeaderValue::from_bytes).collect::<Result<Vec<_>, _>>();
            values.map_err(|_| self.failure(&format!("its `{name}` is invalid")))
        };
        for name in &self.upstream_headers {
            let mut values = values(name)?.into_iter();
            if let Some(first) = values.next() {
                call.edits().set(name.clone(), first)?;
            }
            values.try_for_each(|value| call.edits().append(name.clone(), value))?;
        }
        let cookies = values(&header::SET_COOKIE)?;
        if !cookies.is_empty() {
            call.on_response(Cookies(cookies));
        }
        Ok(Verdict::Pass)
    }

    fn sign_in(&self, denied: &Headers, request: &RequestHead<'_>) -> Result<Verdict, Rejection> {
        let scheme = if request.is_https { "https" } else { "http" };
        let url = subrequests::sign_in_url(&self.sign_in_url, scheme, (request.host, request.port), request.target);
        let mut response = Response::new(StatusCode::FOUND);
        if !url.is_some_and(|url| response.headers.try_append(&header::LOCATION, url.as_bytes())) {
            return Err(self.failure("`signInURL` makes no URL"));
        }
        response.headers.copy(&header::SET_COOKIE, denied);
        response.headers.append_own(&header::CACHE_CONTROL, "no-store");
        Ok(Verdict::Respond(response))
    }

    fn failure(&self, cause: &str) -> Rejection {
        Rejection::new(Code::AuthorizerFailed, format!("plugin `{}`: {cause}", self.name))
    }
}

/// The cookies of a server that has allowed the request. A cache stores the response before it gets them.
struct Cookies(Vec<HeaderValue>);

impl ResponseStep for Cookies {
    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a> {
        let mut headers = CheckedHeaders(&mut answer.response.headers);
        let added = self.0.iter().try_for_each(|cookie| headers.append(&header::SET_COOKIE, cookie));
        Box::pin(std::future::ready(added.map_err(Rejection::from)))
    }
}

/// The violation of a phase's `plugins`, in their order, if a cache could answer before a server was asked. `path` is that of their list.
pub(crate) fn check_order(http: &Http, phase: Phase, plugins: &[Plugin], path: &str) -> Option<Violation> {
    let last = plugins.iter().rposition(|plugin| matches!(plugin.step, Step::ExternalAuthorization(_)))?;
    let is_early_cache = |block: &plugin::Type| phase == Phase::PostAuth && matches!(block, plugin::Type::Cache(_));
    let mut early = http.plugins.iter().filter(|block| !block.is_disabled && block.phase() == plugin::Phase::PreAuth);
    let is_preceded = plugins[..last].iter().any(|plugin| matches!(plugin.step, Step::Cache(_)))
        || early.any(|block| block.r#type.as_ref().is_some_and(is_early_cache));
    is_preceded.then(|| Violation {
        path: path.to_owned(),
        message: format!(
            "a `cache` would answer before `{}` has asked its server; put the cache behind it",
            plugins[last].name
        ),
    })
}
