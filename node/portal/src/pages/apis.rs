//! The documentation of a Service's API: its operations (`index`), each one's page (`operation`) with a `curl` line, and the document.
//!
//! Unless the documentation is public, all show only what the person could call. Anything else isn't found.

pub mod curl;
mod index;
mod operation;

use askama::Template;
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::router::Routes;
use octelium_api::name;
use octelium_control::login::{Documentation, Place, Reason, Refusal, has_public_documentation};
use octelium_openapi::visible;

use crate::{
    Outcome, Response,
    page::{self, Frame},
    visit::Visit,
    words,
};

/// Is followed by a Service's name.
const PATH: &str = "/apis/";
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
const LINE_CHARS_MAX: usize = 200;
const DESCRIPTION_CHARS_MAX: usize = 4000;

/// That of a Service's list of operations.
pub fn path(service: &str) -> String {
    [PATH, words::service(service)].concat()
}

/// The Service that a path names after `prefix`, and what follows it.
pub(super) fn split<'a>(prefix: &str, path: &'a str) -> Option<(&'a str, &'a str)> {
    let rest = path.strip_prefix(prefix)?;
    Some(rest.split_at(rest.find('/').unwrap_or(rest.len()))).filter(|(service, _)| name::is_service(service))
}

/// The path as the portal's table has it.
pub fn route(path: &str) -> Option<String> {
    split(PATH, path).map(|(_, rest)| format!("{PATH}SERVICE{rest}"))
}

/// Whether a path is within documentation that everybody may read.
pub fn is_public(path: &str, routes: &Routes) -> bool {
    split(PATH, path).is_some_and(|(service, _)| has_public_documentation(routes, &name::canonical_service(service)))
}

/// What a page needs beside the document.
struct Site {
    frame: Frame,
    /// As the path has it.
    service: String,
}

/// A response's bytes keep their place in the queue until they are sent.
struct Sending {
    bytes: Bytes,
    _place: Place,
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

async fn serve(visit: &mut Visit, work: impl FnOnce(Site, &Documentation<'_>) -> Outcome + Send + 'static) -> Outcome {
    visit.flow = super::service::return_here(visit);
    let session = match is_public(&visit.request.path, &visit.logins.routes()) {
        // Somebody who is blocked reads it as everybody may.
        true => visit.member().unwrap_or_default(),
        false => match visit.member()? {
            Some(session) => Some(session),
            None => return visit.continue_with(&visit.flow),
        },
    };

    let service = split(PATH, &visit.request.path).unwrap_or_default().0.to_owned();
    let stored = name::canonical_service(&service);
    // The tabs would tell a stranger what else the cluster has.
    let frame = if session.is_some() { Frame::tab(visit, "", "/") } else { Frame::plain(&visit.logins, "") };
    let site = Site { frame, service };
    let reading =
        visit.logins.documentation(session.as_ref(), &visit.request.client, stored, move |api| work(site, api));
    let (response, place) = reading.await?;
    Ok(response.map(|bytes| Bytes::from_owner(Sending { bytes, _place: place })))
}

pub(crate) async fn list(visit: &mut Visit) -> Outcome {
    let query = index::Query::of(visit);
    serve(visit, move |site, api| Ok(html(&site.frame.origin.clone(), &index::Index::of(site, api, query)))).await
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let id = visit.parameter("id").unwrap_or_default();
    let page = move |site: Site, api: &Documentation<'_>| {
        let found = api.document.operations().iter().position(|it| *it.id == *id && api.allows(it));
        Ok(html(&site.frame.origin.clone(), &operation::Page::of(site, api, found.ok_or_else(nothing_allowed)?)))
    };
    serve(visit, page).await
}

pub(crate) async fn download(visit: &mut Visit) -> Outcome {
    serve(visit, |site, api| document(&site.service, api)).await
}

fn document(service: &str, api: &Documentation<'_>) -> Outcome {
    let allowed: Vec<_> = api.document.operations().iter().map(|operation| api.allows(operation)).collect();
    if !allowed.contains(&true) {
        return Err(nothing_allowed());
    }
    let text = api.download(|| {
        let mut published = api.document.published(&api.url, &|index| allowed[index]);
        if api.is_anonymous {
            published["security"] = serde_json::json!([]);
        }
        // The cache weighs it by its length, so it keeps no spare capacity.
        let text = published.to_string().into_bytes().into_boxed_slice();
        (text.len() <= DOCUMENT_BYTES_MAX).then(|| Bytes::from(text))
    });
    let too_large = || Reason::NotOffered.because(format!("the document would exceed {DOCUMENT_BYTES_MAX} bytes"));
    let text = text.ok_or_else(too_large)?;

    let mut response = page::protected(StatusCode::OK, String::new()).map(|_| text);
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{service}.openapi.json\""));
    response.headers_mut().extend([
        (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (header::CONTENT_DISPOSITION, disposition.unwrap_or(HeaderValue::from_static("attachment"))),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ]);
    Ok(response)
}

fn nothing_allowed() -> Refusal {
    Reason::NotFound.because("the document has no such operation that the person could call")
}

fn html(origin: &str, page: &impl Template) -> Response {
    page::html(StatusCode::OK, origin, page)
}

fn shown(text: &str, chars_max: usize) -> String {
    let text = text.trim();
    let end = text.char_indices().nth(chars_max).map_or(text.len(), |(end, _)| end);
    visible(&text[..end].replace("\r\n", "\n")).into_owned() + if end < text.len() { "…" } else { "" }
}

/// An author's name for something, or a summary.
pub fn line(text: &str) -> String {
    shown(text, LINE_CHARS_MAX)
}

/// An author's description.
pub fn prose(text: &str) -> String {
    shown(text, DESCRIPTION_CHARS_MAX)
}

/// The document's title, or else the Service's name.
fn title(site: &Site, api: &Documentation<'_>) -> String {
    Some(line(api.document.title())).filter(|title| !title.is_empty()).unwrap_or_else(|| site.service.clone())
}
