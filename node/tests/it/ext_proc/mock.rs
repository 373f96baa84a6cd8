//! A processor that does what a test says, right or wrong. It reads and writes Protocol Buffers field by field.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::{Buf, Bytes, BytesMut};
use h2::{RecvStream, SendStream, server::SendResponse};
use http::{HeaderMap, HeaderName, Request, Response};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use tokio::net::TcpListener;

/// The number is that of its answer in `ProcessingResponse`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    RequestHeaders = 1,
    ResponseHeaders,
    RequestBody,
    ResponseBody,
    RequestTrailers,
    ResponseTrailers,
}

pub const STAGES: [Stage; 6] = [
    Stage::RequestHeaders,
    Stage::ResponseHeaders,
    Stage::RequestBody,
    Stage::ResponseBody,
    Stage::RequestTrailers,
    Stage::ResponseTrailers,
];

pub fn field(tag: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(tag, WireType::LengthDelimited, &mut out);
    encode_varint(value.as_ref().len() as u64, &mut out);
    [&out, value.as_ref()].concat()
}

/// A message with the prefix of gRPC.
pub fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// A field with a number below 128.
pub fn number(tag: u8, value: u8) -> Vec<u8> {
    vec![tag << 3, value]
}

/// The values of a field; a number is one byte.
fn values(mut message: Bytes, tag: u32) -> Vec<Bytes> {
    let mut found = Vec::new();
    while !message.is_empty() {
        let (key, kind) = decode_key(&mut message).unwrap();
        let length = if kind == WireType::Varint { 1 } else { decode_varint(&mut message).unwrap() as usize };
        found.extend(Some(message.split_to(length)).filter(|_| key == tag));
    }
    found
}

fn value(message: &Bytes, tag: u32) -> Bytes {
    values(message.clone(), tag).pop().unwrap_or_default()
}

/// A `HeaderMutation` that sets a header; several are joined. `options`: more fields of its `HeaderValueOption`.
pub fn set_with(name: &str, value: &str, options: Vec<u8>) -> Vec<u8> {
    field(1, [field(1, [field(1, name), field(2, value)].concat()), options].concat())
}

pub fn set(name: &str, value: &str) -> Vec<u8> {
    set_with(name, value, Vec::new())
}

/// A `ProcessingRequest`.
pub struct Message {
    pub stage: Stage,
    pub whole: Bytes,
    part: Bytes,
    is_duplex: bool,
}

impl Message {
    /// The field `value`, as processors read it that are written for Octelium.
    pub fn header(&self, name: &str) -> Option<String> {
        let line = values(value(&self.part, 1), 1).into_iter().find(|line| value(line, 1) == name)?;
        String::from_utf8(value(&line, 2).to_vec()).ok()
    }

    pub fn body(&self) -> Option<Bytes> {
        matches!(self.stage, Stage::RequestBody | Stage::ResponseBody).then(|| value(&self.part, 1))
    }

    /// The answer with a `HeaderMutation` and, to a body, with these bytes in its place.
    pub fn answer(&self, edits: &[u8], body: Option<&[u8]>) -> Vec<u8> {
        let body = body.map(|body| match self.is_duplex {
            true => field(3, field(3, [field(1, body), number(2, value(&self.part, 2)[0])].concat())),
            false => field(3, field(1, body)),
        });
        let inner = match self.stage {
            Stage::RequestTrailers | Stage::ResponseTrailers => edits.to_vec(),
            _ => [field(2, edits), body.unwrap_or_default()].concat(),
        };
        field(self.stage as u32, field(1, inner))
    }

    /// The answer that changes nothing.
    pub fn pass(&self) -> Vec<u8> {
        self.answer(&[], self.body().as_deref())
    }

    /// The answer that sets `x-processed` and makes a body upper case.
    pub fn edit(&self) -> Vec<u8> {
        self.answer(&set("x-processed", "yes"), self.body().map(|body| body.to_ascii_uppercase()).as_deref())
    }
}

/// One call of the processor.
pub struct Stream {
    incoming: RecvStream,
    pub outgoing: SendStream<Bytes>,
    buffer: BytesMut,
    is_duplex: bool,
    pub was_reset: bool,
}

impl Stream {
    pub async fn next(&mut self) -> Option<Message> {
        while self.buffer.len() < 5 || self.buffer.len() < 5 + (&self.buffer[1..]).get_u32() as usize {
            let piece = self.incoming.data().await?.inspect_err(|_| self.was_reset = true).ok()?;
            self.incoming.flow_control().release_capacity(piece.len()).ok()?;
            self.buffer.extend_from_slice(&piece);
        }
        let length = self.buffer.get_uint(5) as usize;
        let whole = self.buffer.split_to(length).freeze();
        self.is_duplex |= value(&whole, 11).contains(&4);
        let part = |stage: Stage| Some((stage, values(whole.clone(), stage as u32 + 1).pop()?));
        let (stage, part) = STAGES.into_iter().find_map(part).unwrap();
        Some(Message { stage, whole, part, is_duplex: self.is_duplex })
    }

    /// Returns whether the node still listens.
    pub async fn send(&mut self, message: &[u8]) -> bool {
        self.send_unframed(&framed(message)).await
    }

    pub async fn send_unframed(&mut self, bytes: &[u8]) -> bool {
        let mut bytes = Bytes::copy_from_slice(bytes);
        while !bytes.is_empty() {
            self.outgoing.reserve_capacity(bytes.len());
            while self.outgoing.capacity() == 0 {
                let Some(Ok(_)) = poll_fn(|cx| self.outgoing.poll_capacity(cx)).await else { return false };
            }
            let piece = bytes.split_to(self.outgoing.capacity().min(bytes.len()));
            if self.outgoing.send_data(piece, false).is_err() {
                return false;
            }
        }
        true
    }

    pub fn end(&mut self, status: u32) {
        self.outgoing
            .send_trailers(HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), status.into())]))
            .ok();
    }

    /// Answers each message, until the node ends the stream.
    pub async fn answer_all(&mut self, answer: impl Fn(&Message) -> Vec<u8>) {
        while let Some(message) = self.next().await {
            self.send(&answer(&message)).await;
        }
        self.end(0);
    }
}

/// A server of HTTP/2 without TLS. Ends with the test's runtime.
pub struct Server {
    pub address: String,
    pub connections: Arc<AtomicUsize>,
}

impl Server {
    pub async fn start<F: Future<Output: Send> + Send + 'static>(
        handle: impl Fn(Request<RecvStream>, SendResponse<Bytes>) -> F + Clone + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self { address: listener.local_addr().unwrap().to_string(), connections: Arc::default() };
        let connections = server.connections.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                socket.set_nodelay(true).unwrap();
                connections.fetch_add(1, Ordering::SeqCst);
                let handle = handle.clone();
                tokio::spawn(async move {
                    let mut builder = h2::server::Builder::new();
                    let Ok(mut connection) = builder.initial_connection_window_size(1 << 24).handshake(socket).await
                    else {
                        return;
                    };
                    while let Some(Ok((request, respond))) = connection.accept().await {
                        tokio::spawn(handle(request, respond));
                    }
                });
            }
        });
        server
    }

    /// A processor that runs `script` for each stream.
    pub async fn processor<F: Future<Output = ()> + Send + 'static>(
        script: impl Fn(Stream) -> F + Clone + Send + 'static,
    ) -> Self {
        Self::start(move |request, mut respond| {
            let head = Response::builder().header("content-type", "application/grpc").body(()).unwrap();
            let running = respond.send_response(head, false).ok().map(|outgoing| {
                script(Stream {
                    incoming: request.into_body(),
                    outgoing,
                    buffer: BytesMut::new(),
                    is_duplex: false,
                    was_reset: false,
                })
            });
            futures_util::future::OptionFuture::from(running)
        })
        .await
    }

    /// A processor that gives one answer to each message.
    pub async fn answering(answer: impl Fn(&Message) -> Vec<u8> + Clone + Send + Sync + 'static) -> Self {
        Self::processor(move |mut stream| {
            let answer = answer.clone();
            async move { stream.answer_all(answer).await }
        })
        .await
    }
}
