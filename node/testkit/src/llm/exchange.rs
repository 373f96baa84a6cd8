//! A request whose response is read piece by piece, and may break off at any point.

use std::{
    net::SocketAddr,
    ops::Deref,
    sync::atomic::{AtomicUsize, Ordering},
};

use bytes::{Buf, BytesMut};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::super::{
    http::{Answer, Call},
    soon,
};

pub struct Exchange {
    /// The response so far. Its status is 0 until its head has come.
    answer: Answer,
    /// Whether the response ended as its framing requires.
    pub is_whole: bool,
    /// Its `User-Agent`, which no other request has.
    pub agent: String,
    stream: Option<TcpStream>,
    buffer: BytesMut,
}

impl Deref for Exchange {
    type Target = Answer;

    fn deref(&self) -> &Answer {
        &self.answer
    }
}

impl Exchange {
    pub async fn open(address: SocketAddr, call: Call) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let agent = format!("caller-{:09}", COUNT.fetch_add(1, Ordering::Relaxed));
        let mut stream = TcpStream::connect(address).await.ok();
        if let Some(stream) = &mut stream {
            // A node that refuses early may not read the rest.
            soon("the request to be sent", stream.write_all(&call.header("User-Agent", &agent).bytes())).await.ok();
        }
        let answer = Answer { status: 0, headers: Vec::new(), body: Vec::new() };
        Self { answer, is_whole: false, agent, stream, buffer: BytesMut::new() }
    }

    /// Reads until the body so far is as wanted.
    pub async fn read_until(&mut self, is_wanted: impl Fn(&str) -> bool) {
        soon("a part of the response", async {
            while !is_wanted(&self.text()) {
                assert!(self.more().await, "the response ended: {} {}", self.status, self.text());
            }
        })
        .await;
    }

    pub async fn finish(mut self) -> Self {
        soon("the end of the response", async { while self.more().await {} }).await;
        self
    }

    /// The same for a response that is too long to keep: only its last KiB remains.
    pub async fn skim(mut self) -> Self {
        soon("the end of the response", async {
            while self.more().await {
                self.answer.body.drain(..self.answer.body.len().saturating_sub(1024));
            }
        })
        .await;
        self
    }

    /// Closes the connection.
    pub fn leave(&mut self) {
        self.stream = None;
    }

    /// Reads once. Returns false if the response had ended.
    async fn more(&mut self) -> bool {
        let Some(stream) = &mut self.stream else { return false };
        self.buffer.reserve(64 << 10);
        let is_open = stream.read_buf(&mut self.buffer).await.is_ok_and(|count| count > 0);
        while !self.is_whole && self.parse().is_some() {}
        if self.is_whole || !is_open {
            self.leave();
        }
        true
    }

    /// Takes the head, a chunk or the whole body out of the buffer, if it is all there.
    fn parse(&mut self) -> Option<()> {
        let find = |end: &[u8]| self.buffer.windows(end.len()).position(|window| window == end);
        if self.status == 0 {
            let length = find(b"\r\n\r\n")?;
            let head = String::from_utf8(self.buffer.split_to(length + 4).to_vec()).unwrap();
            self.answer.status = head[9..12].parse().unwrap();
            let headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
            self.answer.headers = headers.map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())).collect();
        } else if let Some(length) = self.header("content-length") {
            self.answer.body = self.buffer.get(..length.parse().unwrap())?.to_vec();
            self.is_whole = true;
        } else {
            let line = find(b"\r\n")?;
            let size = usize::from_str_radix(std::str::from_utf8(&self.buffer[..line]).unwrap(), 16).unwrap();
            self.answer.body.extend_from_slice(&self.buffer.get(line + 2..line + 4 + size)?[..size]);
            self.buffer.advance(line + 4 + size);
            self.is_whole = size == 0;
        }
        Some(())
    }
}
