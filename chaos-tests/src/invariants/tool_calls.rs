//! A call of a tool reaches the server at most once, in the server's session that the client's began with, and only if the
//! session's owner has made it.

use std::collections::BTreeMap;

/// What the caller and the server saw of one call.
#[derive(Debug, Clone, Default)]
pub struct ToolCall {
    /// The number of the client's session.
    pub session: usize,
    pub is_by_stranger: bool,
    pub has_result: bool,
    /// The server's session, for each time that the call arrived.
    pub arrivals: Vec<String>,
}

/// What was broken.
pub fn broken(calls: &[ToolCall]) -> Vec<String> {
    let (mut at_server, mut at_client) = (BTreeMap::new(), BTreeMap::new());
    let wrong = calls.iter().enumerate().filter_map(|(number, call)| {
        let what = match &call.arrivals[..] {
            [] if call.has_result => "has a result that no server gave",
            [] => return None,
            _ if call.is_by_stranger => "was made in another's session, and reached the server",
            [own] if *at_server.entry(call.session).or_insert(own) != own => "came in a second session of the server",
            [own] if *at_client.entry(own).or_insert(call.session) != call.session => {
                "came in another client's session"
            }
            [_] => return None,
            _ => "reached the server more than once",
        };
        Some(format!("tools: call {number} {what}"))
    });
    wrong.take(3).collect()
}
