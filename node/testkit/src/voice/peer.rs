//! One end of a WebSocket. It shares no code with the gateway's library, and can send what that would refuse to.

use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use crate::soon;

/// The bit of a frame's first byte that ends a message. The other constants are whole first bytes, which have it.
pub const FINAL: u8 = 0x80;
pub const TEXT: u8 = 0x81;
pub const BINARY: u8 = 0x82;
pub const CLOSE: u8 = 0x88;
pub const PING: u8 = 0x89;
pub const PONG: u8 = 0x8a;

const MASKED: u8 = 0x80;

/// Dropping it cuts the connection.
#[derive(Debug)]
pub struct Peer {
    pub stream: BufReader<TcpStream>,
    is_client: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Frame {
    /// The first byte, such as [`TEXT`].
    pub kind: u8,
    pub payload: Vec<u8>,
}

impl Frame {
    /// The code and reason, if it is a Close.
    pub fn close(&self) -> Option<(u16, String)> {
        (self.kind == CLOSE).then(|| match self.payload.split_first_chunk() {
            Some((code, reason)) => (u16::from_be_bytes(*code), String::from_utf8(reason.to_vec()).unwrap()),
            None => (1005, String::new()),
        })
    }
}

fn apply_mask(payload: &mut [u8], mask: [u8; 4]) {
    for (index, byte) in payload.iter_mut().enumerate() {
        *byte ^= mask[index % 4];
    }
}

impl Peer {
    pub(super) fn client(stream: BufReader<TcpStream>) -> Self {
        Self { is_client: true, ..Self::server(stream) }
    }

    pub(super) fn server(stream: BufReader<TcpStream>) -> Self {
        stream.get_ref().set_nodelay(true).ok();
        Self { stream, is_client: false }
    }

    /// A frame as this end would send it.
    pub fn encode(&self, kind: u8, payload: &[u8]) -> Vec<u8> {
        let mut frame = match u16::try_from(payload.len()) {
            Ok(length @ ..126) => vec![kind, length as u8],
            Ok(length) => [&[kind, 126][..], &length.to_be_bytes()].concat(),
            Err(_) => [&[kind, 127][..], &(payload.len() as u64).to_be_bytes()].concat(),
        };

        let mut payload = payload.to_vec();
        if self.is_client {
            let mask = [0x37, 0xfa, 0x21, 0x3d];
            frame[1] |= MASKED;
            frame.extend(mask);
            apply_mask(&mut payload, mask);
        }
        [frame, payload].concat()
    }

    pub async fn send(&mut self, message: &Value) {
        self.send_frame(TEXT, message.to_string().as_bytes()).await;
    }

    pub async fn send_frame(&mut self, kind: u8, payload: &[u8]) {
        let frame = self.encode(kind, payload);
        self.send_raw(&frame).await;
    }

    /// Writes bytes without framing them. If the other end has gone, the next read shows that.
    pub async fn send_raw(&mut self, bytes: &[u8]) {
        soon("room to write", self.stream.write_all(bytes)).await.ok();
    }

    pub async fn close(&mut self, code: u16, reason: &str) {
        self.send_frame(CLOSE, &[&code.to_be_bytes()[..], reason.as_bytes()].concat()).await;
    }

    /// The next frame of any kind, or `None` at the connection's end.
    pub async fn frame(&mut self) -> Option<Frame> {
        soon("a frame", self.read()).await.ok()
    }

    async fn read(&mut self) -> std::io::Result<Frame> {
        let [kind, second] = self.stream.read_u16().await?.to_be_bytes();
        assert_eq!(second & MASKED == 0, self.is_client, "a client masks its frames, and a server doesn't");
        let length = match second & !MASKED {
            126 => self.stream.read_u16().await?.into(),
            127 => self.stream.read_u64().await?,
            length => length.into(),
        };
        let mask = if self.is_client { None } else { Some(self.stream.read_u32().await?) };

        let mut payload = vec![0; usize::try_from(length).unwrap()];
        self.stream.read_exact(&mut payload).await?;
        if let Some(mask) = mask {
            apply_mask(&mut payload, mask.to_be_bytes());
        }
        Ok(Frame { kind, payload })
    }

    /// The next frame, which must be a message of JSON.
    pub async fn next(&mut self) -> Value {
        let frame = self.frame().await.expect("the connection ended before a message");
        assert!(matches!(frame.kind, TEXT | BINARY), "no message, but {:#x}: {:?}", frame.kind, frame.close());
        serde_json::from_slice(&frame.payload).unwrap()
    }

    /// Skips messages up to the Close, and answers that. A connection that ends without one has the code 1006.
    pub async fn closed(&mut self) -> (u16, String) {
        while let Some(frame) = self.frame().await {
            if let Some(close) = frame.close() {
                self.send_frame(CLOSE, &frame.payload).await;
                self.stream.shutdown().await.ok();
                return close;
            }
        }
        (1006, String::new())
    }

    /// Sends a message, and asserts that the other end gets it unchanged.
    pub async fn pass(&mut self, message: &Value, other: &mut Self) {
        self.send(message).await;
        assert_eq!(other.next().await, *message);
    }
}
