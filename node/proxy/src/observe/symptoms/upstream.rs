//! Tells from an upstream's failure or response what its Service may lack.

use std::net::IpAddr;

use http::{Method, StatusCode};
use octelium_actors::{
    router::{EffectiveConfig, Routes, Upstream},
    symptom::{Kind, Symptom},
};
use octelium_api::{name, origin::Origin};
use octelium_http::{Headers, Response};
use octelium_http1::SendError;

use super::caller;
use crate::{
    exchange::Request,
    upstream::{forward::tls, response_edits},
};

const INTERNAL_SUFFIXES: [&str; 7] =
    [".localhost", ".local", ".internal", ".svc", ".lan", ".localdomain", ".home.arpa"];

/// What matters of a request's headers once they have gone to the upstream.
#[derive(Clone, Copy)]
pub(crate) struct Sent {
    is_grpc_over_http1: bool,
    has_authorization: bool,
    is_for_aws: bool,
}

impl Sent {
    #[inline]
    pub(crate) fn of(headers: &Headers, upstream: &Upstream) -> Self {
        Self {
            is_grpc_over_http1: !upstream.is_http2 && is_grpc(headers),
            has_authorization: headers.contains_key("authorization"),
            is_for_aws: headers.contains_key("x-amz-date"),
        }
    }

    #[cold]
    pub(crate) fn failure(self, error: &SendError) -> Option<Symptom> {
        match error {
            SendError::Connect(error) => tls::symptom(error),
            SendError::ConnectTimeout(_) => None,
            _ if self.is_grpc_over_http1 => Some(Kind::GrpcOverHttp1.into()),
            SendError::HeadTimeout(limit) => Some(super::timeout(Kind::HeadTimeout, *limit)),
            _ => None,
        }
    }

    /// Whether [`Self::response`] may find anything.
    #[inline]
    pub(crate) fn is_suspect(self, response: &Response) -> bool {
        response.status.as_u16() >= 300 || self.is_grpc_over_http1
    }

    /// `response` has the caller's addresses already, but for `rewriteRedirects`.
    #[cold]
    pub(crate) fn response(
        self,
        request: &Request,
        config: &EffectiveConfig,
        routes: &Routes,
        response: &Response,
    ) -> Option<Symptom> {
        let is_of_aws = self.is_for_aws || response.headers.contains_key("x-amz-request-id");
        let is_basic =
            |challenge: &[u8]| challenge.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic"));

        let is_from_page = request.headers.contains_key("origin") || request.headers.contains_key("referer");

        let kind = match response.status {
            _ if self.is_grpc_over_http1 => Kind::GrpcOverHttp1,
            StatusCode::FORBIDDEN if is_of_aws && config.auth.is_none() => {
                match self.has_authorization || caller::is_presigned(request) {
                    true => Kind::SignatureRefused,
                    false => Kind::WantsSignature,
                }
            }
            // Some checks against CSRF answer so.
            StatusCode::UNAUTHORIZED if is_from_page && !response.headers.contains_key("www-authenticate") => {
                return None;
            }
            StatusCode::UNAUTHORIZED if config.auth.is_some() => Kind::CredentialRefused,
            StatusCode::UNAUTHORIZED if self.has_authorization => return None,
            StatusCode::UNAUTHORIZED if response.headers.get_all("www-authenticate").any(is_basic) => {
                Kind::WantsPassword
            }
            StatusCode::UNAUTHORIZED => Kind::WantsToken,
            status if status.is_redirection() => {
                let mut headers = Headers::new();
                headers.copy("location", &response.headers);
                if let Some(edits) = &config.response_edits {
                    edits.rewrite_redirects(&response_edits::address(request), &mut headers);
                }
                return Addresses { request, upstream: config.upstream.as_deref()?, routes }.redirect(&headers);
            }
            _ => return None,
        };
        Some(kind.into())
    }
}

/// gRPC-Web doesn't count, as it works over HTTP/1.1.
#[inline]
pub(crate) fn is_grpc(headers: &Headers) -> bool {
    let rest = headers.get("content-type").and_then(|value| value.strip_prefix(b"application/grpc"));
    rest.is_some_and(|rest| !rest.starts_with(b"-"))
}

/// Judges the addresses in a response.
pub(crate) struct Addresses<'a> {
    pub request: &'a Request,
    pub upstream: &'a Upstream,
    pub routes: &'a Routes,
}

impl Addresses<'_> {
    fn redirect(&self, headers: &Headers) -> Option<Symptom> {
        let url = str::from_utf8(headers.get("location")?).ok()?;
        let (text, origin) = origin_of(url)?;
        if self.is_internal(&origin) {
            return Some(Kind::InternalRedirect.about(text));
        }

        let Request { method, target, peer, .. } = self.request;
        let is_same_url = self.is_callers(&origin)
            && (origin.scheme == "https") == peer.is_https
            && url[text.len()..] == *target.as_str();
        // With a new cookie, the next response may differ.
        (is_same_url && method == Method::GET && !headers.contains_key("set-cookie")).then(|| Kind::RedirectLoop.into())
    }

    /// The first internal origin with which an attribute or a string begins.
    pub(crate) fn link(&self, page: &[u8]) -> Option<Symptom> {
        let page = String::from_utf8_lossy(page);
        page.split(['"', '\'']).filter(|text| text.starts_with("http")).find_map(|written| {
            // PHP escapes the slashes in JSON.
            let url = written.replace("\\/", "/");
            let (text, _) = origin_of(&url).filter(|(_, origin)| self.is_internal(origin))?;
            Some(Kind::InternalLink.about(if written.starts_with(text) {
                text.to_owned()
            } else {
                text.replace('/', "\\/")
            }))
        })
    }

    fn is_callers(&self, origin: &Origin) -> bool {
        origin.host == self.request.host
            && origin.effective_port() == Origin { port: self.request.port, ..origin.clone() }.effective_port()
    }

    fn is_internal(&self, origin: &Origin) -> bool {
        let host = origin.host.trim_matches(['[', ']']);
        if origin.host == self.request.host {
            return match self.request.peer.is_https {
                true => origin.scheme == "http" || !self.is_callers(origin),
                false => origin.scheme == "http" && !self.is_callers(origin),
            };
        }
        let is_listed = self.request.route.as_ref().is_some_and(|route| route.lists_egress(host));
        if is_listed || name::is_within(host, &self.routes.domain) || self.routes.route(host).is_some() {
            return false;
        }

        // Otherwise it is the caller's own machine, as in the log-in of a command-line tool.
        let is_upstreams_loopback =
            origin.port.is_none_or(|port| port == self.upstream.port) || origin.scheme == "https";
        match host.parse() {
            Ok(address) if IpAddr::is_loopback(&address) => is_upstreams_loopback,
            Ok(IpAddr::V4(address)) => address.is_private() || address.is_unspecified() || *host == *self.upstream.host,
            Ok(IpAddr::V6(address)) => address.is_unique_local() || address.is_unspecified(),
            Err(_) if host == "localhost" => is_upstreams_loopback,
            Err(_) => !host.contains('.') || INTERNAL_SUFFIXES.iter().any(|suffix| host.ends_with(suffix)),
        }
    }
}

/// The beginning of an absolute URL of the web, as it is written and parsed.
fn origin_of(url: &str) -> Option<(&str, Origin)> {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    let text = &url[..url.len() - rest.len() + rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    Some((text, Origin::parse(text)?))
}
