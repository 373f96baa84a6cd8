//! The request and the response in one form, since a processor treats both alike.

use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Method, header};
use octelium_http::{Body, BodyError, Code, Headers, Rejection, Source};

use super::{
    BODY_BYTES_MAX, Failure,
    driver::is_grpc,
    encode::Encoder,
    mutation::{Edit, Editable, pseudo_refused, refused},
};
use crate::{Answer, Call, EditError, Host, RequestHead, Reservation};

pub trait HttpMessage: Editable {
    /// Writes pseudo-headers and headers.
    fn encode_headers(&self, out: &mut Encoder);
    /// Whether WebSocket frames follow in place of a body.
    fn is_upgrade(&self) -> bool;
    fn body(&self) -> &Body;
    fn take_body(&mut self) -> Body;
    fn set_body(&mut self, body: Body);
    /// Replaces a body that wasn't read.
    fn replace_body(&mut self, bytes: Bytes) {
        self.set_body(Body::full(bytes));
    }
    /// Reads the body whole. It stays in the message.
    async fn buffer(&mut self) -> Result<Bytes, Rejection>;
    fn reserve(&self) -> Box<dyn Reservation>;
    /// The code for a body that breaks off.
    fn code_of(error: BodyError) -> Code;
}

/// Writes headers as HTTP/2 has them: without `Host` and those of the connection.
fn encode_lines(headers: &Headers, out: &mut Encoder) {
    for (name, value) in headers.iter() {
        if !matches!(name, b"host" | b"connection" | b"keep-alive" | b"transfer-encoding") {
            out.header(name, value);
        }
    }
}

fn scheme(head: RequestHead<'_>) -> &'static str {
    if head.is_https { "https" } else { "http" }
}

/// The host by which the Service was chosen, not the caller's spelling of it.
fn authority(RequestHead { service_host: host, port, .. }: RequestHead<'_>) -> String {
    port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

impl<H: Host> Editable for Call<'_, H> {
    fn contains(&self, name: &HeaderName) -> bool {
        self.headers().contains_key(name)
    }

    fn edit(&mut self, name: HeaderName, edit: Edit) -> Result<(), EditError> {
        match edit {
            Edit::Set(value) => self.edits().set(name, value),
            Edit::Append(value) => self.edits().append(name, value),
            Edit::Remove => self.edits().remove(name),
        }
    }

    fn set_pseudo(&mut self, name: &[u8], value: &str) -> Result<(), Failure> {
        // Some processors send back all that they were sent. A value that stays is no edit.
        match name {
            b":authority" if value == authority(self.host.received()) => {}
            b":scheme" if value == scheme(self.host.received()) => {}
            b":method" if value == self.method().as_str() => {}
            b":path" if value == self.target() => {}
            b":method" => {
                self.edits().set_method(value.parse::<Method>().map_err(|_| refused("the method isn't a token"))?)?
            }
            b":path" => self.edits().set_target(value.to_owned())?,
            _ => return Err(pseudo_refused()),
        }
        Ok(())
    }
}

impl<H: Host> HttpMessage for Call<'_, H> {
    fn encode_headers(&self, out: &mut Encoder) {
        out.header(b":authority", authority(self.host.received()).as_bytes());
        out.header(b":path", self.target().as_bytes());
        out.header(b":method", self.method().as_str().as_bytes());
        out.header(b":scheme", scheme(self.host.received()).as_bytes());
        let mut headers = self.headers();
        // An earlier plugin may have replaced the body.
        if headers.remove(header::CONTENT_LENGTH)
            && let Some(length) = Call::body(self).length()
        {
            headers.append(header::CONTENT_LENGTH, &length.into());
        }
        encode_lines(&headers, out);
    }

    fn is_upgrade(&self) -> bool {
        false
    }

    fn body(&self) -> &Body {
        Call::body(self)
    }

    fn take_body(&mut self) -> Body {
        Call::take_body(self)
    }

    fn set_body(&mut self, body: Body) {
        Call::set_body(self, body);
    }

    async fn buffer(&mut self) -> Result<Bytes, Rejection> {
        self.whole_body(BODY_BYTES_MAX).await
    }

    fn reserve(&self) -> Box<dyn Reservation> {
        self.host.reserve()
    }

    fn code_of(error: BodyError) -> Code {
        error.code_in_request()
    }
}

impl Editable for Answer<'_> {
    fn contains(&self, name: &HeaderName) -> bool {
        self.response.headers.contains(name)
    }

    fn edit(&mut self, name: HeaderName, edit: Edit) -> Result<(), EditError> {
        self.response.headers.edit(name, edit)
    }

    fn set_pseudo(&mut self, name: &[u8], value: &str) -> Result<(), Failure> {
        match name {
            b":status" if value == self.response.status.as_str() => Ok(()),
            b":status" => Ok(self.set_status(value.parse().map_err(|_| EditError::Status)?)?),
            _ => Err(pseudo_refused()),
        }
    }
}

impl HttpMessage for Answer<'_> {
    fn encode_headers(&self, out: &mut Encoder) {
        out.header(b":status", self.response.status.as_str().as_bytes());
        encode_lines(&self.response.headers, out);
    }

    fn is_upgrade(&self) -> bool {
        self.response.upgrade.is_some()
    }

    fn body(&self) -> &Body {
        &self.response.body
    }

    fn take_body(&mut self) -> Body {
        std::mem::take(&mut self.response.body)
    }

    fn set_body(&mut self, body: Body) {
        Answer::set_body(self, body);
    }

    fn replace_body(&mut self, bytes: Bytes) {
        // A gRPC response is nothing without the status in its trailers. The end of others isn't awaited: they may have none.
        let body = match self.response.headers.get(header::CONTENT_TYPE).is_some_and(is_grpc) {
            true => Body::prefixed(bytes, Body::from_source(OnlyTrailers(self.take_body()))),
            false => Body::full(bytes),
        };
        Answer::set_body(self, body);
    }

    async fn buffer(&mut self) -> Result<Bytes, Rejection> {
        self.whole_body(BODY_BYTES_MAX, Code::ProcessorFailed).await
    }

    fn reserve(&self) -> Box<dyn Reservation> {
        (self.reserve)()
    }

    fn code_of(error: BodyError) -> Code {
        error.code_in_response()
    }
}

/// A body without its bytes.
struct OnlyTrailers(Body);

impl Source for OnlyTrailers {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        self.0.poll_next(cx).map_ok(|_| Bytes::new())
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.0.take_trailers()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.0.poll_progress(cx)
    }
}
