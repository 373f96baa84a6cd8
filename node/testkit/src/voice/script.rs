//! A whole conversation in one call, for tests that only ask what reaches the provider.

use std::{net::SocketAddr, pin::pin};

use futures_util::future::maybe_done;
use serde_json::{Value, json};

use super::{CLOSE, LIVE, Peer, Provider, handshake};

#[derive(Default)]
pub struct Script<'a> {
    pub service: &'a str,
    pub target: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    /// The caller sends these without waiting.
    pub messages: &'a [Value],
    /// The provider sends these once it has got all, and then closes.
    pub replies: &'a [Value],
}

#[derive(Debug, Default)]
pub struct Played {
    /// The gateway's code, which is empty for a plugin's own response.
    pub refusal: Option<String>,
    /// The body of a refused handshake, or else the reason of the Close.
    pub text: String,
    /// The path and query at the provider, if the gateway has connected.
    pub target: Option<String>,
    pub received: Vec<Value>,
}

impl Script<'_> {
    pub async fn play(&self, address: SocketAddr, provider: &Provider) -> Played {
        let mut caller = match handshake(address, self.service, self.target, self.headers).await {
            (_, Ok(caller)) => caller,
            (head, Err(text)) => {
                let refusal = Some(head.header("x-octelium-error").to_owned());
                let target = provider.try_accept().map(|(head, _)| head.target);
                return Played { refusal, text, target, received: Vec::new() };
            }
        };
        for message in self.messages.iter().chain([&self.last()]) {
            caller.send(message).await;
        }

        let mut closing = pin!(maybe_done(caller.closed()));
        let accepted = tokio::select! {
            accepted = provider.accept() => Some(accepted),
            () = &mut closing => provider.try_accept(),
        };
        let mut played = Played::default();
        if let Some((head, peer)) = accepted {
            played.target = Some(head.target);
            played.received = tokio::join!(self.answer(peer), &mut closing).0;
        }

        let (status, text) = closing.take_output().unwrap();
        let refusal = (status != 1000).then(|| text.split(':').next().unwrap().to_owned());
        Played { refusal, text, ..played }
    }

    /// A message without content, which tells the provider that no more will come.
    fn last(&self) -> Value {
        match self.target {
            LIVE => json!({ "realtimeInput": { "audioStreamEnd": true } }),
            _ => json!({ "type": "input_audio_buffer.clear" }),
        }
    }

    async fn answer(&self, mut peer: Peer) -> Vec<Value> {
        let mut received = Vec::new();
        while let Some(frame) = peer.frame().await.filter(|frame| frame.kind != CLOSE) {
            let message: Value = serde_json::from_slice(&frame.payload).unwrap();
            if message != self.last() {
                received.push(message);
                continue;
            }

            for reply in self.replies {
                peer.send(reply).await;
            }
            peer.close(1000, "").await;
        }
        received
    }
}
