//! Requests that the gateway sends for itself, to a URL: for scripts, for tokens, and for the control plane.

mod destinations;

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, StatusCode};
use url::Url;

pub use self::destinations::Destinations;
use crate::Headers;

/// A request.
pub struct Fetch {
    /// Its method.
    pub method: Method,
    /// Its URL.
    pub url: Url,
    /// Its headers, without `Host` and framing.
    pub headers: Headers,
    /// Its body.
    pub body: Bytes,
}

/// A whole response.
#[derive(Debug)]
pub struct Fetched {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: Headers,
    /// Its body.
    pub body: Bytes,
}

/// What a request may do.
#[derive(Clone)]
pub struct Limits {
    /// For all of it: connecting, redirects and the response's body.
    pub timeout: Duration,
    /// The largest body of a response.
    pub body_bytes_max: usize,
    /// With 0, a redirect is returned like any other response.
    pub redirects_max: usize,
    /// What may be dialled; `None`: anything, for a URL that an administrator wrote.
    pub destinations: Option<Arc<Destinations>>,
}

/// Why there is no whole response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// It can't be asked.
    #[error("the URL must be http or https, without user and password")]
    Url,
    /// There was no response, or the destination isn't allowed.
    #[error("{0}")]
    Send(String),
    /// The TLS handshake has failed over a certificate.
    #[error("{0}")]
    Certificate(String),
    /// A `Location` can't be read.
    #[error("invalid redirect: {0}")]
    Redirect(url::ParseError),
    /// See [`Limits::redirects_max`].
    #[error("more than {0} redirects")]
    Redirects(usize),
    /// The body of a response with this status broke off or is too large.
    #[error("{1}")]
    Body(StatusCode, String),
    /// See [`Limits::timeout`].
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// Sends requests for any thread.
pub trait HttpClient: Send + Sync {
    /// Dropping the future cancels the request.
    fn fetch(
        &self,
        fetch: Fetch,
        limits: Limits,
    ) -> Pin<Box<dyn Future<Output = Result<Fetched, FetchError>> + Send + '_>>;
}
