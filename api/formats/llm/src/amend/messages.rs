//! Instructions and messages.

use super::{Error, Format, List, has_any, member, word};
use crate::{
    edit::with,
    json::{self, Json, repeated},
};

/// Where some server takes instructions, beside the messages. A `chat_template` writes the whole prompt.
const CARRIERS: [&str; 5] = ["system", "instructions", "systemInstruction", "system_prompt", "chat_template"];
/// Any other role counts as one that instructs.
const ROLES: [&str; 6] = ["", "user", "assistant", "model", "tool", "function"];
/// How much a text may add to all messages together.
const ADDED_BYTES_MAX: usize = 4 << 20;

/// What happens to the caller's instructions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The text goes before them.
    Prepend,
    /// It goes after them.
    Append,
    /// It takes their place.
    Replace,
    /// A request that has any is refused. Others get the text.
    Reject,
}

/// Whose messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the providers' names")]
pub enum Role {
    User,
    Assistant,
}

/// Where a text goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the resource's names")]
pub enum Position {
    Prepend,
    Append,
    NewBefore,
    NewAfter,
}

/// Which messages of a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the resource's names")]
pub enum Selector {
    Last,
    First,
    All,
}

/// Where in the conversation a text goes.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "their types say it")]
pub struct Message {
    pub role: Role,
    pub position: Position,
    pub selector: Selector,
}

impl Format {
    fn content(self) -> &'static str {
        if self == Self::Gemini { "parts" } else { "content" }
    }

    /// Whether a message's content may be one string.
    fn takes_text(self) -> bool {
        !matches!(self, Self::Gemini | Self::Converse | Self::Interactions)
    }

    /// The member that says whose a message is.
    fn role_member(self) -> &'static str {
        if self == Self::Interactions { "type" } else { "role" }
    }

    fn role(self, role: Role) -> &'static str {
        match (role, self) {
            (Role::User, Self::Interactions) => "user_input",
            (Role::Assistant, Self::Interactions) => "model_output",
            (Role::User, _) => "user",
            (Role::Assistant, Self::Gemini) => "model",
            (Role::Assistant, _) => "assistant",
        }
    }

    /// `text` is a JSON string.
    fn part(self, role: Role, text: &[u8]) -> Vec<u8> {
        let start: &[u8] = match (self, role) {
            (Self::Gemini | Self::Converse, _) => br#"{"text":"#,
            (Self::Chat | Self::Messages | Self::Cohere | Self::Interactions, _) => br#"{"type":"text","text":"#,
            (Self::Responses, Role::User) => br#"{"type":"input_text","text":"#,
            (Self::Responses, Role::Assistant) => br#"{"type":"output_text","text":"#,
        };
        [start, text, b"}"].concat()
    }

    fn message(self, role: &str, text: &str) -> Vec<u8> {
        let content = self.joined(Role::User, Json::default(), text, true);
        with(Json::default(), &[(self.role_member(), json::string(role).as_bytes()), (self.content(), &content)])
    }

    /// `content` with a text at its start or end.
    fn joined(self, role: Role, content: Json<'_>, text: &str, is_first: bool) -> Vec<u8> {
        let text = json::string(text).into_bytes();
        let (own, added) = (content.escaped(), &text[1..text.len() - 1]);
        match own {
            _ if !self.takes_text() => {}
            Some([]) => return text,
            None if !content.is_set() => return text,
            Some(own) => {
                let (first, second) = if is_first { (added, own) } else { (own, added) };
                return [b"\"", first, br"\n\n", second, b"\""].concat();
            }
            None => {}
        }
        // Providers want results and reasoning first in a message, and calls last.
        let is_before = |part| is_call(part) || is_first && !is_result(part) && !is_reasoning(part);
        let (mut parts, mut added) = (List::default(), self.part(role, &text));
        for part in repeated(content) {
            if is_before(part) {
                parts.push(&std::mem::take(&mut added));
            }
            match part.escaped() {
                Some(_) => parts.push(&self.part(role, part.raw())),
                None => parts.push(part.raw()),
            }
        }
        parts.push(&added);
        parts.finish()
    }

    /// `message` with a text at the start or end of its content.
    fn extended(self, role: Role, message: Json<'_>, text: &str, is_first: bool) -> Result<Vec<u8>, Error> {
        let content = self.joined(role, member(message, self.content())?, text, is_first);
        Ok(with(message, &[(self.content(), &content)]))
    }
}

fn is_of_kind(part: Json<'_>, types: &[&str], members: &[&str]) -> bool {
    part.get("type").text().is_some_and(|kind| types.contains(&&*kind)) || has_any(part, members)
}

fn is_call(part: Json<'_>) -> bool {
    is_of_kind(part, &["tool_use"], &["toolUse", "functionCall"])
}

fn is_result(part: Json<'_>) -> bool {
    is_of_kind(part, &["tool_result"], &["toolResult", "functionResponse"])
}

fn is_reasoning(part: Json<'_>) -> bool {
    is_of_kind(part, &["thinking", "redacted_thinking"], &["reasoningContent", "thought"])
}

fn instructs(message: Json<'_>) -> Result<bool, Error> {
    let role = member(message, "role")?;
    let is_known = role.text().is_some_and(|role| ROLES.iter().any(|known| role.eq_ignore_ascii_case(known)));
    // Responses adds tools in the developer's name.
    Ok(role.is_set() && !is_known && (word(message, "type")? != "additional_tools" || has_any(message, &["content"])))
}

fn is_system_step(step: Json<'_>) -> Result<bool, Error> {
    Ok(word(step, "type")?.eq_ignore_ascii_case("system_input") && has_any(step, &["content"]))
}

/// The user's message that an `input` of bare content stands for; `None` if it has messages.
fn implied_message(format: Format, input: Json<'_>) -> Option<Vec<u8>> {
    if format != Format::Interactions {
        return input.escaped().map(|_| with(Json::default(), &[("role", br#""user""#), ("content", input.raw())]));
    }

    let mut parts = List::default();
    for part in repeated(input) {
        match part.escaped() {
            Some(_) => parts.push(&format.part(Role::User, part.raw())),
            None if is_of_kind(part, &["text", "image", "audio", "video", "document"], &[]) => parts.push(part.raw()),
            None => return None,
        }
    }
    let parts = parts.finish();
    (!parts.is_empty()).then(|| with(Json::default(), &[("type", br#""user_input""#), ("content", &parts)]))
}

/// The body without any instructions; `None` if it has none.
pub(super) fn without_instructions(format: Format, body: Json<'_>) -> Result<Option<Vec<u8>>, Error> {
    let (mut kept, mut is_changed) = (List::default(), false);
    for message in repeated(member(body, format.list())?) {
        match instructs(message)? || format == Format::Interactions && is_system_step(message)? {
            true => is_changed = true,
            false => kept.push(message.raw()),
        }
    }
    let kept = kept.finish_even_if_empty();
    let mut changes: Vec<(&str, &[u8])> = CARRIERS.iter().map(|name| (*name, &[][..])).collect();
    changes.extend(is_changed.then_some((format.list(), &kept[..])));
    Ok((is_changed || has_any(body, &CARRIERS)).then(|| with(body, &changes)))
}

pub(super) fn system(format: Format, body: Json<'_>, mode: Mode, text: &str) -> Result<Option<Vec<u8>>, Error> {
    let stripped = if mode == Mode::Replace { without_instructions(format, body)? } else { None };
    if text.is_empty() {
        return Ok(stripped);
    }
    let (body, is_first) = (stripped.as_deref().map_or(body, Json::new), mode != Mode::Append);
    let messages = member(body, format.list())?;
    // Chat templates may skip a message of any other role, and the text with it.
    let is_heeded = |message: &Json<'_>| matches!(message.get("role").escaped(), Some(b"system" | b"developer"));
    let leading = messages.items().take_while(|message| is_heeded(message) && instructs(*message) == Ok(true)).count();
    let (name, value) = match format {
        // Many chat templates take only one system message.
        Format::Chat | Format::Cohere | Format::Responses
            if format != Format::Responses || !is_first && leading > 0 =>
        {
            let mut list = List::default();
            if leading == 0 {
                list.push(&format.message("system", text));
            }
            let place = leading.checked_sub(1).map(|last| if is_first { 0 } else { last });
            for (index, message) in repeated(messages).enumerate() {
                match place == Some(index) {
                    true => list.push(&format.extended(Role::User, message, text, is_first)?),
                    false => list.push(message.raw()),
                }
            }
            (format.list(), list.finish())
        }
        Format::Interactions => {
            let name = "system_instruction";
            (name, Format::Chat.joined(Role::User, member(body, name)?, text, is_first))
        }
        Format::Gemini => {
            let own = member(body, "systemInstruction")?;
            let parts = if own.is_object() { member(own, "parts")? } else { own };
            ("systemInstruction", with(own, &[("parts", &format.joined(Role::User, parts, text, is_first))]))
        }
        _ => {
            let name = if format == Format::Responses { "instructions" } else { "system" };
            (name, format.joined(Role::User, member(body, name)?, text, is_first))
        }
    };
    Ok(Some(with(body, &[(name, &value)])))
}

impl Message {
    /// Some formats send the results of tools as the user's messages. They don't count as such.
    fn is_of_role(self, format: Format, message: Json<'_>) -> Result<bool, Error> {
        let role = word(message, format.role_member())?;
        let content = member(message, format.content())?;
        let role = if role.is_empty() && format == Format::Gemini { "user" } else { &role };
        let has_only_results = repeated(content).next().is_some() && repeated(content).all(is_result);
        Ok(message.is_object() && role.eq_ignore_ascii_case(format.role(self.role)) && !has_only_results)
    }

    pub(super) fn apply(self, format: Format, body: Json<'_>, text: &str) -> Result<Option<Vec<u8>>, Error> {
        let sent = member(body, format.list())?;
        if format == Format::Interactions && !sent.is_set() && has_any(body, &["continuation_token"]) {
            // It only resumes an answer.
            return Ok(None);
        }
        let listed = implied_message(format, sent);
        let messages = listed.as_deref().map_or(sent, Json::new);
        let count = repeated(messages)
            .try_fold(0, |count, one| self.is_of_role(format, one).map(|is| count + usize::from(is)))?;
        let is_new = matches!(self.position, Position::NewBefore | Position::NewAfter);
        let is_first = matches!(self.position, Position::Prepend | Position::NewBefore);
        let selected = match self.selector {
            _ if text.is_empty() || count == 0 && !is_new && self.role != Role::User => return Ok(None),
            Selector::All if count * text.len() > ADDED_BYTES_MAX => {
                return Err(Error::Unfit("so many messages; shorten the conversation"));
            }
            Selector::All => 0..count,
            Selector::First => 0..1,
            Selector::Last => count.saturating_sub(1)..count,
        };
        let (new, mut list, mut seen) = (format.message(format.role(self.role), text), List::default(), 0);
        for message in repeated(messages) {
            let is_of_role = self.is_of_role(format, message)?;
            let is_selected = is_of_role && selected.contains(&seen);
            seen += usize::from(is_of_role);
            // Roles alternate in Converse, and nothing may stand between calls and their results.
            let must_join = || {
                format == Format::Converse
                    || has_any(message, &["tool_calls", "function_call"])
                    || repeated(message.get(format.content())).any(|part| is_call(part) || is_result(part))
            };
            match () {
                () if !is_selected => list.push(message.raw()),
                () if !is_new || must_join() => list.push(&format.extended(self.role, message, text, is_first)?),
                () if is_first => [&new[..], message.raw()].into_iter().for_each(|one| list.push(one)),
                () => [message.raw(), &new[..]].into_iter().for_each(|one| list.push(one)),
            }
        }
        if count == 0 {
            if self.role == Role::Assistant && matches!(format, Format::Chat | Format::Responses | Format::Cohere) {
                return Err(Error::Unfit("a conversation without an answer, which this API can't begin for the model"));
            }
            list.push(&new);
        }
        Ok(Some(with(body, &[(format.list(), &list.finish())])))
    }
}
