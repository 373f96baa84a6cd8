//! Requests to a provider's files and batches.

use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt,
    future::LocalBoxFuture,
    stream::{self, LocalBoxStream},
};
use http::{HeaderValue, Method, header};
use octelium_actors::router::models::Target;
use octelium_http::{Body, BodyError, Headers, Request, Response, Source};
use octelium_llm::json::Json;
use octelium_plugins::Reservation;
use tokio::sync::mpsc;

use super::{Files, base_path, gemini::UPLOAD_URL};
use crate::{
    llm::{
        failed::{ERROR_BYTES_MAX, Failed},
        stored,
    },
    respond::{Code, Rejection},
};

/// A failed batch lists its errors.
pub(super) const OBJECT_BYTES_MAX: usize = 1 << 20;
/// A body of this size is sent whole, with its length.
const WHOLE_BYTES_MAX: usize = 1 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// The provider's other headers tell of its account, or have raw IDs.
const PASSED_HEADERS: [&str; 7] = [
    "content-type",
    "retry-after",
    "retry-after-ms",
    "x-should-retry",
    "x-goog-upload-status",
    "x-goog-upload-size-received",
    "x-goog-upload-chunk-granularity",
];

pub(super) fn is_compressed(headers: &Headers) -> bool {
    headers.get(header::CONTENT_ENCODING).is_some_and(|coding| !coding.eq_ignore_ascii_case(b"identity"))
}

pub(super) fn malformed(cause: &str) -> Rejection {
    Rejection::new(Code::UpstreamMalformed, cause)
}

impl Files {
    /// Whether a target's provider may have the caller's routes.
    pub(super) fn has_routes(&self, target: &Target) -> bool {
        target.api.protocol == self.call.protocol && !target.is_vertex
    }

    /// Gemini has two versions, and the caller's holds unless the target names one.
    pub(super) fn base_path<'t>(&self, target: &'t Target) -> &'t str {
        let asks_for_v1 = self.exchange.request.escaped_path().trim_start_matches("/upload").starts_with("/v1/");
        if asks_for_v1 && target.api.base.is_empty() { "/v1" } else { base_path(target) }
    }

    /// `path` is what follows the API's version.
    pub(super) fn request(&self, target: &Target, method: Method, path: &str) -> Request {
        let base = self.base_path(target);
        let beta = if path.contains('?') { "&beta=true" } else { "?beta=true" };
        let query = if self.parameter("beta").is_some() { beta } else { "" };
        let mut headers = stored::headers(self.headers.clone(), &method, &self.call, &self.route, target);
        if self.is_anthropic() && !headers.contains_key("anthropic-version") {
            headers.append("anthropic-version", &HeaderValue::from_static(octelium_translate::ANTHROPIC_VERSION));
        }
        Request { headers, ..Request::new(method, [base, path, query].concat()) }
    }

    /// Returns a response of status 2xx. An error may repeat `raw_id`.
    pub(super) async fn send(&self, target: &Target, request: Request, raw_id: &str) -> Result<Response, Failed> {
        let cause = (&self.exchange.request, self.exchange.caller.as_ref());
        let (mut response, id) =
            Box::pin(self.proxy.forwarder.call_for_id(cause, &self.route, &target.config, &self.routes, request))
                .await?;
        self.call.report.borrow_mut().evidence.request_id = id;
        if is_compressed(&response.headers) {
            return Err(malformed("the response is compressed, although that wasn't accepted").into());
        }
        // An upload replaces its URL.
        let of_upload = (self.call.upload_token.is_some() && response.status.is_success()).then_some(UPLOAD_URL);
        response
            .headers
            .retain(|name, _| PASSED_HEADERS.iter().chain(&of_upload).any(|passed| passed.as_bytes() == name));
        if response.status.is_success() {
            return Ok(response);
        }
        let error = std::mem::take(&mut response.body).collect(ERROR_BYTES_MAX).await.unwrap_or_default();
        response.body =
            Body::full(stored::hide(&error, &|word| (word == raw_id).then(|| self.seal(target, &self.owner, word))));
        Err(Failed::of_response(response, &self.call, None, None).await)
    }

    /// The same where the response is a file's or a batch's object.
    pub(super) async fn fetch(&self, target: &Target, request: Request, raw_id: &str) -> Result<Bytes, Failed> {
        let body = self.send(target, request, raw_id).await?.body.collect(OBJECT_BYTES_MAX).await;
        let body = body.map_err(|error| malformed(&error.to_string()))?;
        if octelium_llm::json::check(&body).is_err() || Json::new(&body).get(self.id_member()).text().is_none() {
            return Err(malformed("the response is no JSON object with an ID").into());
        }
        Ok(body)
    }
}

/// A POST whose body is written piece by piece. If it is dropped, the provider gets nothing, or a body that breaks off.
pub(super) struct Sender<'a> {
    files: &'a Files,
    target: &'a Target,
    path: &'a str,
    content_type: &'a str,
    buffer: Vec<u8>,
    reservation: Box<dyn Reservation>,
    open: Option<Open<'a>>,
}

struct Open<'a> {
    /// `None` is the body's end.
    chunks: mpsc::Sender<Option<Bytes>>,
    response: LocalBoxFuture<'a, Result<Bytes, Failed>>,
}

impl<'a> Sender<'a> {
    pub fn new(files: &'a Files, target: &'a Target, path: &'a str, content_type: &'a str) -> Self {
        Self {
            files,
            target,
            path,
            content_type,
            buffer: Vec::new(),
            reservation: files.reserver.reserve(),
            open: None,
        }
    }

    fn request(&self, body: Body) -> Request {
        let mut request = Request { body, ..self.files.request(self.target, Method::POST, self.path) };
        request.headers.remove(header::CONTENT_LENGTH);
        request.headers.try_append(&header::CONTENT_TYPE, self.content_type.as_bytes());
        request
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Failed> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.buffer.extend_from_slice(chunk);
            let length = self.buffer.len();
            if length >= CHUNK_BYTES
                && (self.open.is_some() || length > WHOLE_BYTES_MAX || !self.reservation.resize(length))
            {
                self.check_marks().await?;
                let mut open = self.open.take().unwrap_or_else(|| self.begin());
                open.send(std::mem::take(&mut self.buffer).into()).await?;
                self.reservation.resize(0);
                self.open = Some(open);
            }
        }
        Ok(())
    }

    /// The caller may have read marked data since it sent the head.
    async fn check_marks(&self) -> Result<(), Rejection> {
        let caller = self.files.exchange.caller.as_ref();
        Box::pin(crate::decision::closed::check_newest(&self.files.proxy, caller, &self.target.config)).await
    }

    fn begin(&self) -> Open<'a> {
        let (chunks, mut receiver) = mpsc::channel(1);
        let next =
            move |cx: &mut Context<'_>| receiver.poll_recv(cx).map(|chunk| chunk.ok_or(BodyError::Request).transpose());
        Open {
            chunks,
            response: Box::pin(self.files.fetch(self.target, self.request(body_of(stream::poll_fn(next))), "")),
        }
    }

    /// Sends the last bytes, and returns the provider's object. An error may repeat `raw_id`.
    pub async fn finish(mut self, last: &[u8], raw_id: &str) -> Result<Bytes, Failed> {
        self.check_marks().await?;
        self.buffer.extend_from_slice(last);
        let rest = Bytes::from(std::mem::take(&mut self.buffer));
        let Some(mut open) = self.open.take() else {
            return self.files.fetch(self.target, self.request(Body::full(rest)), raw_id).await;
        };
        open.send(rest).await?;
        open.chunks.try_send(None).ok();
        open.response.await
    }
}

impl Open<'_> {
    /// Returns once the chunk is taken. The request makes progress only in here, so it must not be left while it connects.
    async fn send(&mut self, chunk: Bytes) -> Result<(), Failed> {
        self.chunks.try_send(Some(chunk)).ok();
        tokio::select! {
            Ok(_) = self.chunks.reserve() => Ok(()),
            early = &mut self.response => Err(early.err().unwrap_or_else(|| malformed("the response came too early").into())),
        }
    }
}

pub(super) fn body_of(pieces: impl Stream<Item = Result<Bytes, BodyError>> + 'static) -> Body {
    struct Pieces(LocalBoxStream<'static, Result<Bytes, BodyError>>);

    impl Source for Pieces {
        fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
            self.0.poll_next_unpin(cx)
        }
    }

    Body::from_source(Pieces(pieces.boxed_local()))
}
