//! The responses that a configuration gives without an upstream.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_api::core::service::spec::config::http::response;
use octelium_http::FixedResponse;

/// The `response` block of a configuration.
pub enum Direct {
    /// The same for every request.
    Fixed(FixedResponse),
    /// To the request's URL, with changes.
    Redirect(Redirect),
}

/// What a redirect changes. `None` is the request's.
pub struct Redirect {
    /// One of the 3xx.
    pub status: StatusCode,
    /// Whether the scheme is https.
    pub is_https: Option<bool>,
    /// A name or an address.
    pub host: Option<Box<str>>,
    /// If `is_https` is set, `None` is the scheme's.
    pub port: Option<u16>,
}

/// Compiles the `response` block of a configuration.
///
/// # Errors
/// The member that can't be an answer, and a sentence.
pub fn compile(block: &response::Type) -> Result<Direct, (&'static str, String)> {
    match block {
        response::Type::Direct(block) => fixed(block).map(Direct::Fixed).map_err(|message| ("direct", message)),
        response::Type::Redirect(block) => redirect(block).map_err(|message| ("redirect", message)),
    }
}

fn redirect(block: &response::Redirect) -> Result<Direct, String> {
    let code = if block.status_code == 0 { 302 } else { block.status_code };
    let status = u16::try_from(code).ok().and_then(|code| StatusCode::from_u16(code).ok());
    let status = status.filter(StatusCode::is_redirection).ok_or_else(|| format!("{code} is no redirect"))?;
    if !block.url.is_empty() {
        let url = HeaderValue::from_str(&block.url).map_err(|_| "url isn't valid in a header".to_owned())?;
        return Ok(Direct::Fixed(FixedResponse { status, headers: vec![(header::LOCATION, url)], body: Bytes::new() }));
    }
    Ok(Direct::Redirect(Redirect {
        status,
        is_https: (!block.scheme.is_empty()).then(|| block.scheme == "https"),
        host: (!block.hostname.is_empty()).then(|| block.hostname.as_str().into()),
        port: u16::try_from(block.port).ok().filter(|port| *port != 0),
    }))
}

fn fixed(block: &response::Direct) -> Result<FixedResponse, String> {
    let code = if block.status_code == 0 { 200 } else { block.status_code };
    let status = u16::try_from(code).ok().filter(|code| (200..=599).contains(code));
    let status = status.and_then(|code| StatusCode::from_u16(code).ok());
    let content_type = HeaderValue::from_str(&block.content_type);
    let content_type = content_type.map_err(|_| "contentType isn't valid in a header".to_owned())?;
    Ok(FixedResponse {
        status: status.ok_or_else(|| format!("{code} is not the status of an answer"))?,
        headers: if content_type.is_empty() { Vec::new() } else { vec![(header::CONTENT_TYPE, content_type)] },
        body: match &block.r#type {
            Some(response::direct::Type::Inline(text)) => Bytes::from(text.clone()),
            Some(response::direct::Type::InlineBytes(bytes)) => Bytes::from(bytes.to_vec()),
            None => return Err("needs `inline` or `inlineBytes`".to_owned()),
        },
    })
}
