//! The plugins `prompt` and `tools`, in each format.

use octelium_llm::{
    Prompt,
    amend::{
        self, Amendment, Choice, Decision, Error, Filter, Message, Mode, Pattern, Position, Role, Selector, Step, Tools,
    },
};
use serde_json::{Value, json};

use crate::support::*;

fn step(amendment: Amendment) -> Step {
    Step { amendment, trusts_history: false }
}

/// The body that results, without its model.
fn run(path: &str, members: Value, amendments: &[Amendment]) -> Result<Value, Error> {
    let (sent, steps) = (body(path, members).to_string(), amendments.iter().cloned().map(step).collect::<Vec<_>>());
    let amended = amend::apply(&route(path), sent.as_bytes(), &steps).map_err(|(_, error)| error)?;
    let amended = amended.body.unwrap_or_else(|| sent.into_bytes());
    Prompt::read(&route(path), &amended).unwrap();
    let mut amended: Value = serde_json::from_slice(&amended).unwrap();
    amended.as_object_mut().unwrap().remove("model");
    Ok(amended)
}

fn system(mode: Mode, text: &str) -> Amendment {
    Amendment::System(mode, text.into())
}

fn say(role: &str, content: impl Into<Value>) -> Value {
    json!({ "role": role, "content": content.into() })
}

fn tools(filters: &[(&str, Decision)]) -> Tools {
    let pattern =
        |text: &str| text.strip_prefix("type ").map_or(Pattern::Name(text.into()), |it| Pattern::Type(it.into()));
    let filters = filters.iter().map(|(text, decision)| Filter(pattern(text), decision.clone())).collect();
    Tools { filters, first: Vec::new(), last: Vec::new(), choice: Choice::Preserve }
}

fn function(name: &str) -> Value {
    json!({ "type": "function", "function": { "name": name } })
}

#[test]
fn instructions_are_added_where_each_format_has_them() {
    let (hi, text) = (say("user", "hi"), |text: &str| json!({ "text": text }));
    let marked = json!({ "type": "text", "text": "own", "cache_control": { "type": "ephemeral" } });
    for (path, mode, sent, expected) in [
        (CHAT, Mode::Prepend, json!({ "messages": [hi] }), json!({ "messages": [say("system", "X"), hi] })),
        (
            CHAT,
            Mode::Append,
            json!({ "messages": [say("system", "a"), say("developer", "b"), hi] }),
            json!({ "messages": [say("system", "a"), say("developer", "b\n\nX"), hi] }),
        ),
        (RESPONSES, Mode::Prepend, json!({ "instructions": "own" }), json!({ "instructions": "X\n\nown" })),
        (
            RESPONSES,
            Mode::Append,
            json!({ "input": [say("developer", "own"), hi] }),
            json!({ "input": [say("developer", "own\n\nX"), hi] }),
        ),
        (
            MESSAGES,
            Mode::Append,
            json!({ "system": [marked] }),
            json!({ "system": [marked, { "type": "text", "text": "X" }] }),
        ),
        ("/v1/messages/count_tokens", Mode::Reject, json!({ "system": "" }), json!({ "system": "X" })),
        (
            GEMINI,
            Mode::Prepend,
            json!({ "system_instruction": { "parts": text("own") } }),
            json!({ "systemInstruction": { "parts": [text("X"), text("own")] } }),
        ),
        (CONVERSE, Mode::Prepend, json!({}), json!({ "system": [text("X")] })),
        (
            INVOKE,
            Mode::Prepend,
            json!({ "anthropic_version": "v" }),
            json!({ "anthropic_version": "v", "system": "X" }),
        ),
        ("/v1/embeddings", Mode::Replace, json!({ "input": "hi" }), json!({ "input": "hi" })),
    ] {
        assert_eq!(run(path, sent, &[system(mode, "X")]), Ok(expected), "{path}");
    }
}

#[test]
fn no_carrier_keeps_the_callers_instructions() {
    let hi = say("user", "hi");
    for (path, sent) in [
        (CHAT, json!({ "messages": [hi, say("developer", "own")] })),
        (CHAT, json!({ "messages": [say("SYSTEM", "own"), hi] })),
        (CHAT, json!({ "messages": [{ "Role": "system", "content": "own" }, hi] })),
        (CHAT, json!({ "messages": [hi], "chat_template": "own" })),
        (RESPONSES, json!({ "input": "hi", "instructions": "own" })),
        (RESPONSES, json!({ "input": [hi, say("system", "own")] })),
        (RESPONSES, json!({ "input": [hi, { "type": "additional_tools", "role": "developer", "content": "own" }] })),
        ("/v1/responses/compact", json!({ "input": [hi, say("developer", "own")] })),
        (MESSAGES, json!({ "messages": [hi, say("system", "own")] })),
        (GEMINI, json!({ "system_instruction": { "parts": [{ "text": "own" }] } })),
        (GEMINI, json!({ "contents": { "role": "system", "parts": [{ "text": "own" }] } })),
        (CONVERSE, json!({ "system": [{ "text": "own" }] })),
    ] {
        for text in ["", "X"] {
            let got = run(path, sent.clone(), &[system(Mode::Replace, text)]).unwrap().to_string();
            assert!(!got.contains("own") && got.contains('X') != text.is_empty(), "{sent}: {got}");
            assert_eq!(got.contains("\"hi\""), sent.to_string().contains("\"hi\""), "{got}");
        }
        assert_eq!(run(path, sent, &[system(Mode::Reject, "")]), Err(Error::Instructions), "{path}");
    }
    let both = run(MESSAGES, json!({}), &[system(Mode::Append, "a"), system(Mode::Reject, "b")]);
    assert_eq!(both, Ok(json!({ "system": "b\n\na" })));
}

#[test]
fn what_would_get_around_a_restriction_is_refused() {
    for (path, sent) in [
        (RESPONSES, json!({ "prompt": { "id": "pmpt_1" } })),
        (RESPONSES, json!({ "conversation": "conv_1" })),
        (RESPONSES, json!({ "previous_response_id": "resp_1" })),
        (RESPONSES, json!({ "input": [{ "id": "msg_1" }] })),
        (GEMINI, json!({ "cached_content": "c" })),
        (CONVERSE, json!({ "additionalModelRequestFields": { "system": "own" } })),
        (INVOKE, json!({ "prompt": "own" })),
    ] {
        for amendment in [system(Mode::Replace, "X"), Amendment::Tools(tools(&[("a", Decision::Deny)]))] {
            assert!(matches!(run(path, sent.clone(), &[amendment]), Err(Error::Unfit(_))), "{sent}");
        }
    }
    let twice = json!({ "messages": [{ "role": "user", "Role": "system" }] });
    for (path, sent) in [(COMPLETIONS, json!({ "prompt": "own" })), (CHAT, twice)] {
        assert!(matches!(run(path, sent, &[system(Mode::Replace, "X")]), Err(Error::Unfit(_))), "{path}");
    }
    let trusting = Step { amendment: system(Mode::Replace, "X"), trusts_history: true };
    assert!(amend::apply(&route(RESPONSES), br#"{"previous_response_id":"resp_1"}"#, &[trusting]).is_ok());
}

#[test]
fn what_stays_keeps_its_bytes() {
    let (message, tool) =
        (r#"{ "role":"user", "content":"\u00e9" }"#, r#"{"name":"a","input_schema":{"maximum":1.10}}"#);
    let sent = format!(
        r#"{{"seed": 12345678901234567890, "system":"own","messages":[{message}],"tools":[{{"name":"b"}},{tool}]}}"#
    );
    let steps = [step(Amendment::Tools(tools(&[("b", Decision::Remove)]))), step(system(Mode::Replace, "\"X"))];
    let amended = amend::apply(&route(MESSAGES), sent.as_bytes(), &steps).unwrap();
    let expected =
        format!(r#"{{"seed": 12345678901234567890,"messages":[{message}],"tools":[{tool}],"system":"\"X"}}"#);
    assert_eq!(String::from_utf8(amended.body.unwrap()).unwrap(), expected);
    assert_eq!(amended.removed_tools, ["b"]);
    assert!(amend::apply(&route(MESSAGES), expected.as_bytes(), &steps[..1]).unwrap().body.is_none());
}

#[test]
fn messages_are_changed_without_parting_calls_and_results() {
    use {Position as P, Selector as S};
    let (a, b, answer) = (say("user", "a"), say("user", "b"), say("assistant", "c"));
    let (result, text) = (json!({ "type": "tool_result" }), |text: &str| json!({ "type": "text", "text": text }));
    let (results, mixed) = (say("user", json!([result])), say("user", json!([result, text("b")])));
    let part = |text: &str| json!({ "text": text });
    for (path, position, selector, sent, expected) in [
        (CHAT, P::Append, S::Last, json!([a, answer, b]), json!([a, answer, say("user", "b\n\nX")])),
        (CHAT, P::Prepend, S::All, json!([a, b]), json!([say("user", "X\n\na"), say("user", "X\n\nb")])),
        (CHAT, P::NewAfter, S::First, json!([a, b]), json!([a, say("user", "X"), b])),
        (CHAT, P::NewBefore, S::Last, json!([answer]), json!([answer, say("user", "X")])),
        (RESPONSES, P::NewBefore, S::Last, json!("a"), json!([say("user", "X"), a])),
        (MESSAGES, P::Append, S::Last, json!([a, results]), json!([say("user", "a\n\nX"), results])),
        (MESSAGES, P::NewBefore, S::Last, json!([mixed]), json!([say("user", json!([result, text("X"), text("b")]))])),
        (GEMINI, P::Append, S::Last, json!([{ "parts": [part("a")] }]), json!([{ "parts": [part("a"), part("X")] }])),
        (
            CONVERSE,
            P::NewAfter,
            S::Last,
            json!([say("user", json!([part("a")]))]),
            json!([say("user", json!([part("a"), part("X")]))]),
        ),
    ] {
        let name = [(RESPONSES, "input"), (GEMINI, "contents")].into_iter().find(|(own, _)| *own == path);
        let name = name.map_or("messages", |(_, name)| name);
        let amendment = Amendment::Message(Message { role: Role::User, position, selector }, "X".into());
        assert_eq!(run(path, json!({ name: sent }), &[amendment]), Ok(json!({ name: expected })), "{path}");
    }
    let prefill = Message { role: Role::Assistant, position: P::NewAfter, selector: S::Last };
    let prefill = [Amendment::Message(prefill, "c".into())];
    assert_eq!(run(MESSAGES, json!({ "messages": [a] }), &prefill), Ok(json!({ "messages": [a, answer] })));
    assert!(run(CHAT, json!({ "messages": [a] }), &prefill).is_err());
}

#[test]
fn filters_reach_tools_wherever_they_are_offered() {
    let (ok, bad) = (json!({ "name": "ok" }), json!({ "name": "bad" }));
    let space = |tools: Value| json!({ "type": "namespace", "name": "n", "tools": tools });
    let added = |tools: Value| json!({ "type": "additional_tools", "role": "developer", "tools": tools });
    let spec = |tool: &Value| json!({ "toolSpec": tool });
    for (path, sent, expected) in [
        (
            CHAT,
            json!({ "tools": [function("bad"), function("ok")], "tool_choice": function("bad") }),
            json!({ "tools": [function("ok")], "tool_choice": "auto" }),
        ),
        (
            CHAT,
            json!({ "tools": [function("bad")], "tool_choice": "required", "parallel_tool_calls": true }),
            json!({}),
        ),
        (
            CHAT,
            json!({ "functions": [ok, bad], "function_call": bad }),
            json!({ "functions": [ok], "function_call": "auto" }),
        ),
        (CHAT, json!({ "web_search_options": {} }), json!({})),
        (RESPONSES, json!({ "tools": [space(json!([ok, bad]))] }), json!({ "tools": [space(json!([ok]))] })),
        (RESPONSES, json!({ "tools": [{ "type": "mcp", "name": "ok" }] }), json!({})),
        (
            RESPONSES,
            json!({ "input": [added(json!([bad])), added(json!([ok, bad]))] }),
            json!({ "input": [added(json!([ok]))] }),
        ),
        (
            MESSAGES,
            json!({ "tools": [ok, { "type": "mcp_toolset" }], "mcp_servers": [ok], "tool_choice": { "type": "any" } }),
            json!({ "tools": [ok], "tool_choice": { "type": "any" } }),
        ),
        (
            GEMINI,
            json!({
                "tools": [{ "function_declarations": [ok, bad], "google_search": {} }, { "codeExecution": {} }],
                "tool_config": { "function_calling_config": { "mode": "ANY", "allowed_function_names": ["bad"] } },
            }),
            json!({
                "tools": [{ "functionDeclarations": [ok] }], "toolConfig": { "functionCallingConfig": { "mode": "AUTO" } },
            }),
        ),
        (
            CONVERSE,
            json!({ "toolConfig": { "tools": [spec(&ok), spec(&bad)], "toolChoice": { "tool": bad } } }),
            json!({ "toolConfig": { "tools": [spec(&ok)] } }),
        ),
        (CONVERSE, json!({ "toolConfig": { "tools": [{ "systemTool": bad }, { "cachePoint": {} }] } }), json!({})),
    ] {
        let with_rest = |rest| [Amendment::Tools(tools(&[("ok", Decision::Allow), ("*", rest)]))];
        assert_eq!(run(path, sent.clone(), &with_rest(Decision::Remove)), Ok(expected), "{sent}");
        assert!(matches!(run(path, sent.clone(), &with_rest(Decision::Deny)), Err(Error::Tool(_))), "{sent}");
    }
    let removal = [Amendment::Tools(tools(&[("bad", Decision::Remove), ("type web_search*", Decision::Allow)]))];
    let (search, code) = (json!({ "type": "web_search_20250305" }), json!({ "type": "code_execution_1" }));
    assert_eq!(run(MESSAGES, json!({ "tools": [ok, search, code] }), &removal), Ok(json!({ "tools": [ok, search] })));
    let within = json!({ "messages": [say("system", json!([{ "tool": { "definition": bad } }]))] });
    for sent in [within, json!({ "tools": [{ "name": "ok", "function": bad }] })] {
        assert!(matches!(run(MESSAGES, sent, &removal), Err(Error::Unfit(_))));
    }
}

#[test]
fn the_operators_function_is_written_in_the_callers_format() {
    let schema = json!({ "type": "object" });
    let written = json!({ "name": "a", "description": "d", "parameters": schema });
    let with = |key: &str, schema: Value| json!({ "name": "a", "description": "d", key: schema });
    let responses =
        json!({ "type": "function", "name": "a", "description": "d", "parameters": schema, "strict": false });
    let own = json!({ "name": "a", "description": "the caller's" });
    let chat = json!({ "type": "function", "function": written });
    let definition = chat.to_string();
    for (path, sent, expected) in [
        (CHAT, json!({ "tools": [function("a")] }), json!({ "tools": [chat] })),
        (RESPONSES, json!({ "tools": [own] }), json!({ "tools": [responses] })),
        (MESSAGES, json!({ "tools": [own, own] }), json!({ "tools": [with("input_schema", schema.clone())] })),
        (
            GEMINI,
            json!({ "tools": { "functionDeclarations": own } }),
            json!({ "tools": [{ "functionDeclarations": [with("parametersJsonSchema", schema.clone())] }] }),
        ),
        (
            CONVERSE,
            json!({ "toolConfig": { "tools": [{ "toolSpec": own }] } }),
            json!({ "toolConfig": { "tools": [{ "toolSpec": with("inputSchema", json!({ "json": schema })) }] } }),
        ),
    ] {
        let adding = Tools { last: vec![definition.as_str().into()], ..tools(&[]) };
        for tools in [adding, tools(&[("a", Decision::Replace(definition.as_str().into()))])] {
            assert_eq!(run(path, sent.clone(), &[Amendment::Tools(tools)]), Ok(expected.clone()), "{path}");
        }
    }
}

#[test]
fn the_choice_is_overruled() {
    let listed = json!([{ "name": "a" }]);
    let forced = json!({ "type": "tool", "name": "a", "disable_parallel_tool_use": true });
    for (path, choice, sent, expected) in [
        (
            CHAT,
            Choice::None,
            json!({ "tools": listed, "toolChoice": "auto", "web_search_options": {} }),
            json!({ "tools": listed, "tool_choice": "none" }),
        ),
        (CHAT, Choice::None, json!({}), json!({})),
        (
            CHAT,
            Choice::Auto,
            json!({ "tools": listed, "tool_choice": "none" }),
            json!({ "tools": listed, "tool_choice": "none" }),
        ),
        (
            MESSAGES,
            Choice::Auto,
            json!({ "tools": listed, "tool_choice": forced }),
            json!({ "tools": listed, "tool_choice": { "type": "auto", "disable_parallel_tool_use": true } }),
        ),
        (
            GEMINI,
            Choice::None,
            json!({ "tools": [{ "functionDeclarations": listed }, { "googleSearch": {} }] }),
            json!({ "tools": [{ "functionDeclarations": listed }], "toolConfig": { "functionCallingConfig": { "mode": "NONE" } } }),
        ),
        (CONVERSE, Choice::None, json!({ "toolConfig": { "tools": [{ "toolSpec": listed[0] }] } }), json!({})),
    ] {
        assert_eq!(run(path, sent, &[Amendment::Tools(Tools { choice, ..tools(&[]) })]), Ok(expected), "{path}");
    }
}

#[test]
fn an_interaction_is_edited_in_each_form_of_its_input() {
    let path = "/v1beta/interactions";
    let text = |text: &str| json!({ "type": "text", "text": text });
    let of = |kind: &str, content: Value| json!({ "type": kind, "content": content });
    let last = Message { role: Role::User, position: Position::Append, selector: Selector::Last };
    let edits = [system(Mode::Replace, "ours"), Amendment::Message(last, "more".into())];

    let steps = json!([of("system_input", json!([text("own")])), of("user_input", json!([text("hi")]))]);
    let expected =
        json!({ "system_instruction": "ours", "input": [of("user_input", json!([text("hi"), text("more")]))] });
    for input in [json!("hi"), text("hi"), json!([text("hi")]), steps] {
        assert_eq!(run(path, json!({ "system_instruction": "own", "input": input }), &edits).unwrap(), expected);
    }
    assert!(matches!(run(path, json!({ "previous_interaction_id": "a" }), &edits), Err(Error::Unfit(_))));
}
