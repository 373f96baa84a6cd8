//! The relay's own responses. `docs/src/errors.md` has their codes.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{
    Response, StatusCode,
    ext::ReasonPhrase,
    header::{CONTENT_TYPE, HeaderValue},
};

pub type Body = BoxBody<Bytes, hyper::Error>;

/// Why a request got no response from the gateway.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the sandbox needs an HTTP request with one valid host and a path")]
    Malformed,
    #[error("the sandbox can't reach {0}: `octeliumctl run` needs a --service that has this host in `egress`")]
    Unlisted(String),
    #[error("the sandbox refuses a request that names two hosts: send the same one in CONNECT, the URL and Host")]
    OtherHost,
    #[error("the sandbox can't reach the gateway's log-in, and needs none")]
    Reserved,
    #[error("the sandbox gets no client secret, which would work outside it: connect to /v1/realtime without one")]
    Secret,
    #[error("the sandbox got no response from the gateway: {0:#}")]
    Gateway(anyhow::Error),
}

impl Refusal {
    pub fn response(&self) -> Response<Body> {
        let (status, code) = match self {
            Self::Malformed => (StatusCode::BAD_REQUEST, "SANDBOX_REFUSED"),
            Self::Unlisted(_) | Self::OtherHost | Self::Reserved | Self::Secret => {
                (StatusCode::FORBIDDEN, "SANDBOX_REFUSED")
            }
            Self::Gateway(_) => (StatusCode::BAD_GATEWAY, "GATEWAY_UNREACHABLE"),
        };
        let mut response = Response::new(Full::from(format!("{self}\n")).map_err(|never| match never {}).boxed());
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        response.headers_mut().insert("x-octelium-error", HeaderValue::from_static(code));

        // Of a refused CONNECT, clients show at most the status line.
        if let Ok(reason) = ReasonPhrase::try_from(self.to_string()) {
            response.extensions_mut().insert(reason);
        }
        response
    }
}
