//! Fetches a table. No error quotes more of a URL than its host, or anything of a response but its status.

use bytes::Bytes;
use http::{Method, StatusCode, header};
use octelium_api::prices::{self, FETCHED_WITHIN, REDIRECTS_MAX};
use octelium_http::{
    Headers,
    client::{Fetch, FetchError, Fetched, HttpClient, Limits},
};
use octelium_llm::model::BYTES_MAX;
use tokio::time::timeout;
use url::Url;

/// Why there is no file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("the file is cut off, or has more than {} MiB", BYTES_MAX >> 20)]
    Body,
    #[error("it answers {0}")]
    Status(StatusCode),
    #[error("{0}")]
    Redirect(String),
}

/// Returns `None` if the file still has this `etag`. An empty one asks for the file in any case.
pub async fn get(client: &dyn HttpClient, url: &Url, etag: &[u8]) -> Result<Option<Fetched>, Error> {
    let fetched = timeout(FETCHED_WITHIN, follow(client, url.clone(), etag)).await;
    fetched.map_err(|_| FetchError::Timeout(FETCHED_WITHIN))?
}

/// The client's own redirects could lead from https to http.
async fn follow(client: &dyn HttpClient, mut url: Url, etag: &[u8]) -> Result<Option<Fetched>, Error> {
    let limits = Limits { timeout: FETCHED_WITHIN, body_bytes_max: BYTES_MAX, redirects_max: 0, destinations: None };
    for _ in 0..=REDIRECTS_MAX {
        let mut headers = Headers::new();
        headers.append_own(&header::USER_AGENT, "octelium");
        let is_conditional = !etag.is_empty() && headers.try_append(&header::IF_NONE_MATCH, etag);
        let fetch = Fetch { method: Method::GET, url: url.clone(), headers, body: Bytes::new() };
        let fetched = client.fetch(fetch, limits.clone()).await.map_err(|error| match error {
            FetchError::Body(StatusCode::OK, _) => Error::Body,
            FetchError::Body(status, _) => Error::Status(status),
            error => error.into(),
        })?;

        match (fetched.status, fetched.headers.get(header::LOCATION)) {
            (StatusCode::OK, _) => return Ok(Some(fetched)),
            (StatusCode::NOT_MODIFIED, _) if is_conditional => return Ok(None),
            (status, Some(location)) if status.is_redirection() => {
                url = prices::redirect(&url, location).map_err(Error::Redirect)?;
            }
            (status, _) => return Err(Error::Status(status)),
        }
    }
    Err(FetchError::Redirects(REDIRECTS_MAX).into())
}
