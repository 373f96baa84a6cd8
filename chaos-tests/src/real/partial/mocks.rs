//! What the nodes call: the receiver of their Notifier, and their name server.

use std::net::Ipv4Addr;

use anyhow::Result;
use serde_json::Value;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpStream, UdpSocket},
};

use super::callers::Callers;
use crate::{
    invariants::partial::Event,
    real::{client::Message, nodes},
};

const DNS_HEAD_BYTES: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];

/// Notes each event that begins.
pub async fn receive_events(mut stream: TcpStream, callers: Callers) -> Result<()> {
    loop {
        let message: Value = serde_json::from_str(&Message::read(&mut stream).await?.body)?;
        let text = |pointer| message.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let event = Event {
            at: callers.now(),
            kind: text("/type"),
            subject: text("/data/subject"),
            title: text("/data/title"),
            text: text("/text"),
        };
        if !event.kind.ends_with(".resolved") && event.kind != "notifier.test" {
            callers.run.lock().events.push(event);
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await?;
    }
}

/// Resolves the names of the nodes with these addresses.
pub async fn serve_names(socket: UdpSocket, addresses: Vec<Ipv4Addr>) {
    let mut query = [0; 512];
    loop {
        // An error is that of an earlier answer, which nobody took.
        let Ok((length, from)) = socket.recv_from(&mut query).await else { continue };
        if let Some(answer) = answer(&query[..length], &addresses) {
            socket.send_to(&answer, from).await.ok();
        }
    }
}

/// <https://www.rfc-editor.org/rfc/rfc1035#section-4.1>
fn answer(query: &[u8], addresses: &[Ipv4Addr]) -> Option<Vec<u8>> {
    let mut labels = Vec::new();
    let mut at = DNS_HEAD_BYTES;
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(str::from_utf8(query.get(at + 1..at + 1 + length)?).ok()?);
        at += 1 + length;
    }
    let question = query.get(DNS_HEAD_BYTES..at + 5)?;

    let wants_address = query[at + 1..at + 3] == TYPE_A;
    let node = (0..addresses.len()).find(|node| wants_address && nodes::name(*node) == labels.join("."));

    // The flags of a response without an error, one question, and one record or none.
    let head = [0x81, 0x80, 0, 1, 0, u8::from(node.is_some()), 0, 0, 0, 0];
    let mut answer = [&query[..2], &head, question].concat();
    if let Some(node) = node {
        // A pointer to the question's name, type A, class IN, a TTL of 5 s, and the length of an address.
        answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4]);
        answer.extend(addresses[node].octets());
    }
    Some(answer)
}
