//! Requests to Cohere's own API for chats and embeddings, in both its versions.

use super::{Invalid, Reader, content::Vocabulary, spelling::named_members};
use crate::{
    Endpoint,
    json::{Json, repeated},
};

const OF_CHAT: &[&str] = &[
    "model",
    "stream",
    "max_tokens",
    "messages",
    "documents",
    "tools",
    "response_format",
    "message",
    "preamble",
    "chat_history",
    "tool_results",
    "conversation_id",
    "connectors",
];
/// Its `max_tokens` cuts each input, and limits no output.
const OF_EMBED: &[&str] = &["model", "texts", "images", "inputs"];

impl<'a> Reader<'a, '_> {
    pub(super) fn cohere(&mut self, body: Json<'a>) -> Result<(), Invalid> {
        self.content.vocabulary = Vocabulary::Cohere;
        let names = if self.route.endpoint == Endpoint::CohereEmbed { OF_EMBED } else { OF_CHAT };

        for member in named_members(body.members_around(self.longest.clone()), names, self.route.protocol) {
            let (name, value) = member?;
            match name {
                "message" | "chat_history" | "tool_results" | "inputs" => self.input(value),
                "preamble" => self.content.add(value),
                "documents" => {
                    self.prompt.items += repeated(value).count() as u64;
                    self.content.strings(value, 0);
                }
                "images" => {
                    self.prompt.items += repeated(value).count() as u64;
                    repeated(value).for_each(|image| self.content.image(image));
                }
                // Callers make these IDs up, so none can be tied to an owner.
                "conversation_id" if value.raw() != b"\"\"" => {
                    return Err(Invalid::Member(name, "would be shared by all callers; send `chat_history` instead"));
                }
                "connectors" if repeated(value).next().is_some() => {
                    return Err(Invalid::Member(name, "belong to the provider's account; send `documents` instead"));
                }
                _ => self.member(name, value)?,
            }
        }
        Ok(())
    }
}
