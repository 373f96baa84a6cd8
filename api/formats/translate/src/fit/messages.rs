//! Fits the messages of a request that stays in Chat.

use octelium_llm::{
    Prompt,
    catalog::{Dialect, Feature},
    json::Json,
};

use crate::{
    Fitted, Provider, Unsupported,
    losses::Losses,
    out::{Plain, end, is_filled, put, text},
};

/// What the strictest servers take.
const MEMBERS: [&str; 9] = [
    "role",
    "content",
    "name",
    "tool_calls",
    "tool_call_id",
    "function_call",
    "prefix",
    "reasoning",
    "reasoning_content",
];

impl Provider {
    /// Whether [`fit_messages`] may change something.
    pub fn may_refuse_messages(self, Prompt { unusual, .. }: &Prompt) -> bool {
        unusual.empty_calls
            || unusual.role && !self.keeps_developer_role()
            || unusual.member && Dialect::of(self.known).refuses_unknown_members
    }

    /// To OpenAI's models it is the same as `system`, which all others need.
    fn keeps_developer_role(self) -> bool {
        let model = self.facts.parameters;
        match self.follows_litellm {
            true => model.is_gpt && model.lacks(Feature::Sampling),
            false => model.is_gpt || self.known.is_none(),
        }
    }
}

/// A body without the roles and members of messages that its provider refuses; `None` if it stays as it is.
pub fn fit_messages(body: &[u8], provider: Provider) -> Option<Fitted> {
    let dialect = Dialect::of(provider.known);
    let body = Json::new(body);
    let messages = body.members().find(|member| *member.key == *b"messages")?;

    let mut losses = Losses::new(Unsupported::Auto);
    let mut is_changed = false;
    let mut out = Vec::with_capacity(body.raw().len());
    put!(&mut out, "$[", &body.raw()[..messages.span.start]);
    for message in messages.value.items() {
        if !message.is_object() {
            return None;
        }
        if dialect.refuses_unknown_members {
            losses.annotated(message, MEMBERS, &[]);
        }

        put!(&mut out, "{");
        for member in message.members() {
            let is_known = MEMBERS.iter().any(|name| *name.as_bytes() == *member.key);
            match &*member.key {
                b"role" if text(member.value) == b"developer" && !provider.keeps_developer_role() => {
                    put!(&mut out, r#""role":"system","#);
                }
                b"tool_calls" if member.value.is_array() && !is_filled(member.value) => {}
                b"name" if dialect.has_mistral_rules && text(message.get("role")) != b"tool" => losses.hint("name"),
                _ if dialect.refuses_unknown_members && !is_known => {}
                key => {
                    put!(&mut out, r#""$":$,"#, Plain(key), member.value);
                    continue;
                }
            }
            is_changed = true;
        }
        end(&mut out, "},");
    }
    end(&mut out, "]");
    out.extend_from_slice(&body.raw()[messages.span.end..]);

    // If content would be lost, the provider decides.
    let dropped = losses.finish().ok()?;
    is_changed.then_some(Fitted { body: out, dropped })
}
