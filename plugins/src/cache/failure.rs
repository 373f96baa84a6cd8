//! A failure of the upstream, for the requests that have waited for the one that met it. It is never stored.

use bytes::Bytes;
use http::{Method, StatusCode, header};
use octelium_http::{Body, Code, Headers, Rejection, Response};

use super::key::{Selectors, Variant};

pub(super) enum Failure {
    /// There was no response.
    Refusal(Code),
    /// The upstream's error. Without a page, it is only the status and `Retry-After`.
    Error { status: StatusCode, retry_after: Headers, page: Option<Box<Page>> },
}

/// The headers and the body of an error that isn't one caller's own.
pub(super) struct Page {
    pub headers: Headers,
    pub body: Bytes,
    pub variant: Variant,
}

impl Failure {
    pub fn error(status: StatusCode, headers: &Headers, page: Option<Page>) -> Self {
        let mut retry_after = Headers::new();
        retry_after.copy(header::RETRY_AFTER, headers);
        Self::Error { status, retry_after, page: page.map(Box::new) }
    }

    /// What a request gets that has waited.
    pub fn response(&self, method: &Method, request: Selectors<'_>) -> Result<Response, Rejection> {
        let (status, retry_after, page) = match self {
            Self::Refusal(code) => return Err(Rejection::new(*code, "the request that it waited for has failed")),
            Self::Error { status, retry_after, page } => (status, retry_after, page),
        };
        let page = page.as_ref().filter(|page| page.variant.values_in(request) == page.variant.values);
        let mut response = Response::new(*status);
        response.headers = page.map_or(retry_after, |page| &page.headers).clone();
        if let Some(page) = page.filter(|_| method != Method::HEAD) {
            response.body = Body::full(page.body.clone());
        }
        Ok(response)
    }
}
