//! Services of mode GRPC (`docs/src/grpc.md`). A call passes the same pipeline as any request: this module reads what
//! is special about it at the beginning, and sees to it that it ends with a `grpc-status`.
//!
//! Source: `PROTOCOL-HTTP2.md` and `PROTOCOL-WEB.md` of the gRPC project.

pub mod connect;
pub(crate) mod health;
mod response;
pub mod status;
pub mod timeout;
pub mod web;

use http::{Method, Version, header};
use octelium_actors::router::Routes;
use octelium_api::core::service::spec::Mode;
use octelium_http::Headers;
use octelium_policy::{Grpc, Reads};
use tokio::time::Instant;

pub(crate) use self::response::respond;
use crate::{
    exchange::Request,
    protocol::Protocol,
    respond::{Code, ErrorFormat, Rejection},
};

/// Each message begins with a byte of flags and four of length.
const PREFIX_BYTES: usize = 5;

/// A request to a Service of mode GRPC whose content type says that it is gRPC or gRPC-Web.
#[derive(Debug, Clone, Copy)]
pub struct Call {
    /// How the caller wants its response.
    variant: Variant,
    /// When its `grpc-timeout` is over.
    deadline: Option<Instant>,
    /// The HTTP/2 error code with which the upstream or the caller reset it.
    reset: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Variant {
    Native,
    Web,
    /// gRPC-Web in base64.
    WebText,
}

impl Variant {
    fn media_type(self) -> &'static [u8] {
        match self {
            Self::Native => b"application/grpc",
            Self::Web => b"application/grpc-web",
            Self::WebText => b"application/grpc-web-text",
        }
    }

    /// The variant that a header names, and what follows, such as `+proto`.
    fn of<'a>(headers: &'a Headers, name: &str) -> Option<(Self, &'a [u8])> {
        let value = headers.get(name)?;
        // Nearly every call spells it like this, and comparing without case is slow.
        if let Some(suffix @ ([] | [b'+', ..])) = value.strip_prefix(Self::Native.media_type()) {
            return Some((Self::Native, suffix));
        }
        [Self::Native, Self::Web, Self::WebText].into_iter().find_map(|variant| {
            let (start, suffix) = value.split_at_checked(variant.media_type().len())?;
            let is_whole = matches!(suffix.first(), None | Some(b'+' | b';'));
            (is_whole && start.eq_ignore_ascii_case(variant.media_type())).then_some((variant, suffix))
        })
    }

    /// Makes the content type that of this variant. The format of the messages stays.
    fn set_content_type(self, headers: &mut Headers) {
        let value = match Self::of(headers, "content-type") {
            Some((found, _)) if found == self => return,
            Some((_, suffix)) => [self.media_type(), suffix].concat(),
            None => self.media_type().to_vec(),
        };
        headers.remove(header::CONTENT_TYPE);
        headers.try_append(&header::CONTENT_TYPE, &value);
    }
}

impl Call {
    /// Whether its `grpc-timeout` is over.
    pub(crate) fn is_overdue(self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }

    /// Edits the headers for the upstream, which gets plain gRPC and the time that is left.
    pub(crate) fn set_upstream_headers(self, headers: &mut Headers) {
        Variant::Native.set_content_type(headers);
        if let Some(deadline) = self.deadline {
            let left = timeout::format(deadline.saturating_duration_since(Instant::now()));
            headers.remove(timeout::HEADER);
            headers.try_append(&timeout::HEADER, left.as_bytes());
        }
    }
}

/// Notes whether a request is a call, and returns its deadline. Rules and plugins see the messages of gRPC-Web decoded.
pub(crate) fn begin(request: &mut Request, routes: &Routes) -> Option<Instant> {
    if request.method != Method::POST {
        return None;
    }
    let (mut variant, _) = Variant::of(&request.headers, "content-type")?;
    match request.peer.local_port {
        // What no route matches is refused in the caller's protocol too.
        Some(_) => request.route.as_ref().filter(|route| route.mode == Mode::Grpc || request.matched().is_none())?,
        None => routes.route(request.service_host()).filter(|route| route.mode == Mode::Grpc)?,
    };
    if variant == Variant::WebText {
        request.body = web::decode_text(std::mem::take(&mut request.body));
    }
    if variant == Variant::Web && matches!(Variant::of(&request.headers, "accept"), Some((Variant::WebText, _))) {
        variant = Variant::WebText;
    }
    let timeout = request.headers.get_one("grpc-timeout").and_then(timeout::parse);
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    request.protocol = Protocol::Grpc(Call { variant, deadline, reset: None });
    deadline
}

/// Notes the HTTP/2 error code of a reset, which decides the status of a call.
pub(crate) fn note_reset(request: &mut Request, code: u32) {
    if let Protocol::Grpc(call) = &mut request.protocol {
        call.reset = Some(code);
    }
}

/// Refuses what a Service of mode GRPC can't serve. Every request to one must name a method, whatever its content type:
/// the policies are written about methods.
pub(crate) fn check(request: &mut Request) -> Result<(), Rejection> {
    if request.protocol.grpc().is_none()
        && let Some(kind) = connect::kind(request)
    {
        request.error_format = ErrorFormat::Connect(kind);
    }
    if parse_path(if connect::is_get(request) { request.target.path() } else { request.target.as_str() }).is_none() {
        return Err(Rejection::new(Code::NotFound, "the target is not /package.Service/Method"));
    }
    match request.protocol.grpc() {
        Some(call) if call.variant == Variant::Native && request.version != Version::HTTP_2 => {
            Err(Rejection::new(Code::Http2Needed, "only gRPC-Web works over HTTP/1.1"))
        }
        Some(call) if call.deadline.is_none() && request.headers.contains_key(timeout::HEADER) => {
            Err(Rejection::new(Code::RequestMalformed, "grpc-timeout is not one number of up to 8 digits with a unit"))
        }
        _ => Ok(()),
    }
}

/// Refuses messages that are compressed or in the query if a rule reads the body: it wouldn't see what the upstream sees.
pub(crate) fn check_encoding(request: &Request, reads: Reads) -> Result<(), Rejection> {
    if !(reads.body || reads.body_map) {
        return Ok(());
    }
    if connect::is_get(request) {
        return Err(Rejection::new(
            Code::NotFound,
            "a rule reads the body, but a Connect GET has its message in the query",
        ));
    }
    for header in ["grpc-encoding", "connect-content-encoding"] {
        if reads.body && request.headers.get_all(header).any(|name| name != b"identity") {
            return Err(Rejection::new(Code::BodyEncoded, format!("a rule reads the body, which has a {header}")));
        }
    }
    Ok(())
}

/// The method that a request names, if its Service has the mode GRPC.
pub(crate) fn method(request: &Request) -> Option<Grpc<'_>> {
    request.route.as_ref().filter(|route| route.mode == Mode::Grpc)?;
    parse_path(request.escaped_path())
}

/// Splits `/package.Service/Method` or `/Service/Method`; `None` if the path is neither.
pub fn parse_path(path: &str) -> Option<Grpc<'_>> {
    // By bytes: on texts this short, searching for characters costs several times as much.
    let path = path.strip_prefix('/')?;
    let slash = path.bytes().position(|byte| byte == b'/')?;
    let (service_full_name, method) = (&path[..slash], &path[slash + 1..]);
    let dot = service_full_name.bytes().rposition(|byte| byte == b'.');
    let (package, service) = dot.map_or(("", service_full_name), |dot| (&path[..dot], &path[dot + 1..slash]));
    let is_name =
        |text: &[u8]| !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    let is_valid = is_name(method.as_bytes()) && service_full_name.as_bytes().split(|byte| *byte == b'.').all(is_name);
    is_valid.then_some(Grpc { service, service_full_name, method, package })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p_t11_a_path_is_package_service_and_method() {
        let parts =
            |path| parse_path(path).map(|name| [name.package, name.service, name.service_full_name, name.method]);
        assert_eq!(parts("/shop.v1.Orders/Get"), Some(["shop.v1", "Orders", "shop.v1.Orders", "Get"]));
        assert_eq!(parts("/Orders/Get"), Some(["", "Orders", "Orders", "Get"]));
        for wrong in
            ["", "/", "/a.B", "/a.B/", "/a.B/c/d", "/.B/c", "/a./c", "/a..B/c", "a.B/c", "/a.B/c?d", "/a.B/%63"]
        {
            assert_eq!(parts(wrong), None, "{wrong}");
        }
    }
}
