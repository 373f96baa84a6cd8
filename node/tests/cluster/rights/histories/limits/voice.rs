//! The ways in which a voice conversation names a model.

use serde_json::{Value, json};
use url::form_urlencoded;

use super::{Name, Outcome, world::MODELS};
use crate::support::{
    cluster::Cluster,
    llm::{ask::post_json, with},
    voice::{
        Provider,
        events::{created, done},
        script::{Played, Script},
    },
};

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Naming {
    Url,
    /// In the request for a browser's token, which then opens the conversation.
    Token,
    /// As the transcription model, in a conversation with this provider's model `carrier`.
    Message(Name),
}

pub struct Speaker<'a> {
    pub cluster: &'a Cluster,
    pub provider: &'a Provider,
    pub token: &'a str,
}

impl Speaker<'_> {
    /// The outcome, and the provider's model that the name has reached.
    pub async fn probe(&self, name: Name, naming: Naming) -> (Outcome, Option<Name>) {
        match naming {
            Naming::Url => self.converse(name, &[]).await,
            Naming::Token => {
                let body = json!({ "session": { "type": "realtime", "model": name } });
                let call = post_json("ai", "/v1/realtime/client_secrets", body.to_string()).token(self.token);
                let answer = self.cluster.call(&call).await;
                match answer.json()["value"].as_str() {
                    Some(token) => Speaker { token, ..*self }.converse(name, &[]).await,
                    None => (outcome(Some(answer.code()), &answer.text()), None),
                }
            }
            Naming::Message(provider) => {
                let session = json!({ "audio": { "input": { "transcription": { "model": name } } } });
                let update = json!({ "type": "session.update", "session": session });
                let played = self.play(&format!("{provider}/carrier"), &[update], &[]).await;

                // A refused handshake says nothing about the name.
                let Some(target) = &played.target else { return (Outcome::Refused, None) };
                let sent = played.received.iter().find_map(|it| it.pointer("/session/audio/input/transcription/model"));
                (outcome(played.refusal.as_deref(), &played.text), sent.map(|it| reached(target, it.as_str().unwrap())))
            }
        }
    }

    /// Gets a response that costs so much, and returns the model that has served.
    pub async fn spend(&self, name: Name, dollars: u64) -> Option<Name> {
        let as_text = json!({ "response": { "usage": { "output_token_details": null } } });
        self.converse(name, &[created("one"), with(done("one", 1, dollars), as_text)]).await.1
    }

    async fn converse(&self, name: Name, replies: &[Value]) -> (Outcome, Option<Name>) {
        let played = self.play(name, &[], replies).await;
        let model = played.target.map(|target| reached(&target, target.split_once("model=").unwrap().1));
        (outcome(played.refusal.as_deref(), &played.text), model.filter(|_| played.refusal.is_none()))
    }

    async fn play(&self, name: &str, messages: &[Value], replies: &[Value]) -> Played {
        let target =
            format!("/v1/realtime?model={}", String::from_iter(form_urlencoded::byte_serialize(name.as_bytes())));
        let headers = [("Authorization", &*format!("Bearer {}", self.token))];
        let script = Script { service: "ai", target: &target, headers: &headers, messages, replies };
        script.play(self.cluster.http, self.provider).await
    }
}

/// The first segment of a path names the provider.
pub fn reached(target: &str, sent: &str) -> Name {
    let name = format!("{}/{sent}", target.split('/').nth(1).unwrap());
    MODELS.into_iter().find(|model| name.starts_with(model)).unwrap_or_else(|| panic!("no provider has {name}"))
}

fn outcome(refusal: Option<&str>, text: &str) -> Outcome {
    match refusal {
        // The tiny Budget is a ceiling, which admits no conversation.
        None | Some("UNBOUNDED") => Outcome::Served,
        Some(code) if code.starts_with("APPROVAL_") => Outcome::NeedsApproval,
        Some("DENIED") => Outcome::Refused,
        Some(code) => panic!("{code}: {text}"),
    }
}
