//! Finds the members of a request that concern the gateway, and makes sure that no agent reads others in their place.

use std::ops::Range;

use octelium_json::{check_members, resembled};

use crate::Fault;

/// Those of the request, its parameters, its message and its configuration. The constants below are indexes of this list.
pub const NAMES: [&str; 28] = [
    "",
    "id",
    "method",
    "params",
    "message",
    "configuration",
    "id",
    "contextId",
    "pageToken",
    // No method has these, but a lenient or older agent may read an ID or a receiver from them.
    "taskId",
    "name",
    "sessionId",
    "request",
    "pushNotification",
    "messageId",
    "taskId",
    "contextId",
    "referenceTaskIds",
    // If an agent echoed a message with one of these, the caller would get any ID in it sealed.
    "id",
    "task",
    "tasks",
    "message",
    "status",
    "history",
    "statusUpdate",
    "artifactUpdate",
    "taskPushNotificationConfig",
    "pushNotificationConfig",
];

const REQUEST: usize = 0;
pub const ID: usize = 1;
pub const METHOD: usize = 2;
pub const PARAMS: usize = 3;
pub const MESSAGE: usize = 4;
pub const CONFIGURATION: usize = 5;
pub const PARAMS_TASK: usize = 6;
pub const PARAMS_CONTEXT: usize = 7;
pub const PAGE_TOKEN: usize = 8;
pub const MESSAGE_ID: usize = 14;
pub const MESSAGE_TASK: usize = 15;
pub const MESSAGE_CONTEXT: usize = 16;
pub const REFERENCES: usize = 17;
pub const IN_PARAMS: Range<usize> = MESSAGE..MESSAGE_ID;
pub const NOT_IN_MESSAGE: Range<usize> = REFERENCES + 1..PUSH_CONFIGS.start;
pub const PUSH_CONFIGS: Range<usize> = 26..NAMES.len();

/// Where the body has the value of each of [`NAMES`].
pub type Spans = [Range<u32>; NAMES.len()];

/// Validates the JSON in the same pass.
pub fn find(body: &[u8]) -> Result<Spans, Fault> {
    let mut is_found = [false; NAMES.len()];
    let mut ambiguous = None;
    let number_of = |object: usize, key: &[u8]| {
        let members = match object {
            REQUEST => ID..MESSAGE,
            PARAMS => IN_PARAMS,
            MESSAGE => MESSAGE_ID..NOT_IN_MESSAGE.end,
            CONFIGURATION => PUSH_CONFIGS,
            _ => return None,
        };
        let names = &NAMES[members.clone()];
        // Comparing is much cheaper than folding the case.
        let exact = names.iter().position(|name| name.as_bytes() == key);
        let member = members.start + exact.or_else(|| resembled(key, names.iter().copied()))?;

        // Agents differ in which of two spellings they prefer, and in whether they ignore case.
        if std::mem::replace(&mut is_found[member], true) || !is_spelling(key, NAMES[member]) {
            ambiguous = Some(NAMES[member]);
        }
        Some(member)
    };

    let mut spans = Spans::default();
    check_members(body, number_of, &mut spans)
        .map_err(|error| Fault::new(Fault::PARSE_ERROR, format!("the body isn't valid JSON: {error}")))?;
    match ambiguous {
        Some(name) => Err(Fault::new(Fault::INVALID_REQUEST, format!("send `{name}` once, and in this spelling"))),
        None => Ok(spans),
    }
}

/// Whether `key` is `name`, or `name` in snake case.
fn is_spelling(key: &[u8], name: &str) -> bool {
    let snake = |byte: u8| byte.is_ascii_uppercase().then_some(b'_').into_iter().chain([byte.to_ascii_lowercase()]);
    key == name.as_bytes() || name.bytes().flat_map(snake).eq(key.iter().copied())
}
