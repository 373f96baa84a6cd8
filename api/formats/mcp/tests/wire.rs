//! The readers and writers of the protocol, with examples and with random input.

use bytes::Bytes;
use octelium_mcp::{
    Change, Item, Json, Kind, Link, Listing, Message, Session, Version, alias,
    fault::{HEADER_MISMATCH, INVALID_PARAMS, INVALID_REQUEST, PARSE_ERROR, UNSUPPORTED_VERSION},
    fields::{pack, unpack},
    headers::{self, Sent},
    hello::{self, Hello},
    matches_template, meta, repair,
    sse::{Decoder, Event},
    translate,
};
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

fn message(value: &Value) -> Message {
    Message::read(value.to_string().into()).expect("a message")
}

fn parsed(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("JSON")
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        ".{0,8}".prop_map(Value::from)
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            vec((".{0,4}", inner), 0..4).prop_map(Value::from_iter)
        ]
    })
}

fn events(pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<Event> {
    let (mut decoder, mut events) = (Decoder::default(), Vec::new());
    for piece in pieces {
        decoder.push(piece.as_ref());
        events.extend(std::iter::from_fn(|| decoder.event()));
    }
    events
}

#[test]
fn what_is_no_single_message_or_has_two_readings_is_refused() {
    for (text, code) in [
        (r#"{"jsonrpc":"2.0","id":1,"method":"ping""#, PARSE_ERROR),
        (r#"{"jsonrpc":"2.0","id":1,"method":"ping","params":{"a":{"b":1,"\u0062":2}}}"#, PARSE_ERROR),
        (r#"[{"jsonrpc":"2.0","id":1,"method":"ping"}]"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":null,"method":"ping"}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"1.0","id":1,"method":"ping"}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":1}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","result":{}}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":1,"method":"ping","Method":"tools/call"}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":1,"method":"ping","param\u017f":{}}"#, INVALID_REQUEST),
        (r#"{"jsonrpc":"2.0","id":1,"method":"ping","params":[]}"#, INVALID_PARAMS),
        (r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a","NAME":"b"}}"#, INVALID_PARAMS),
        (r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":7}}"#, INVALID_PARAMS),
        (r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a","arguments":"{}"}}"#, INVALID_PARAMS),
        (
            r#"{"jsonrpc":"2.0","id":1,"method":"completion/complete","params":{"ref":{"type":"ref/resource","name":"a","uri":"b"}}}"#,
            INVALID_PARAMS,
        ),
    ] {
        let read = Message::read(Bytes::from_static(text.as_bytes())).and_then(|message| message.check_params());
        assert_eq!(read.map_err(|fault| fault.code), Err(code), "{text}");
    }
}

#[test]
fn headers_must_say_what_the_body_says() {
    let call = |version: &str| {
        let meta = json!({ meta::VERSION: version, meta::CAPABILITIES: {} });
        message(
            &json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": "süd", "_meta": meta } }),
        )
    };
    let right = Sent {
        version: Some(b"2026-07-28"),
        method: Some(b"tools/call"),
        name: Some(b"=?base64?c8O8ZA==?="),
        session: None,
    };
    let check = |sent: Sent<'_>, message: &Message| sent.check(message, &Version::ALL).map_err(|fault| fault.code);
    assert_eq!(check(right, &call("2026-07-28")), Ok(Some(Version::MODERN)));
    for wrong in [
        Sent { version: None, ..right },
        Sent { version: Some(b"2025-11-25"), ..right },
        Sent { method: None, ..right },
        Sent { method: Some(b"tools/list"), ..right },
        Sent { name: None, ..right },
        Sent { name: Some("süd".as_bytes()), ..right },
    ] {
        assert_eq!(check(wrong, &call("2026-07-28")), Err(HEADER_MISMATCH), "{wrong:?}");
    }
    assert_eq!(check(Sent { version: Some(b"1900-01-01"), ..right }, &call("1900-01-01")), Err(UNSUPPORTED_VERSION));
    let initialize = |version| {
        message(&json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": { "protocolVersion": version } }))
    };
    assert_eq!(check(Sent::default(), &initialize("2025-03-26")), Ok(Some(Version::March2025)));
    assert_eq!(check(Sent::default(), &initialize("2024-11-05")), Ok(Some(Version::November2025)));
    assert_eq!(check(right, &initialize("2025-03-26")), Err(INVALID_PARAMS));
}

#[test]
fn a_long_name_is_cut_and_stays_apart_from_others() {
    let name = |own: String| {
        Item::read(Listing::Tools, Json::new(json!({ "name": own }).to_string().as_bytes()), Some("git_")).unwrap().name
    };
    assert_eq!(&*name("add".to_owned()), "git_add");
    let [one, other] = ["1", "2"].map(|end| name("x".repeat(70) + end));
    assert!(one.len() == 64 && one != other && one.starts_with("git_xxx"), "{one}");
}

#[test]
fn a_schema_names_the_headers_and_the_spelling_of_arguments() {
    let properties = json!({ "owner": { "x-mcp-header": "Owner" }, "page": { "properties": { "size": { "x-mcp-header": "Size" } } } });
    let tool = json!({ "name": "a", "inputSchema": { "properties": properties } }).to_string();
    let item = Item::read(Listing::Tools, Json::new(tool.as_bytes()), None).unwrap();
    let arguments = Json::new(br#"{"page":{"size":4.0},"other":1}"#);
    assert_eq!(
        item.mirrored(arguments).collect::<Vec<_>>(),
        [("mcp-param-owner", None), ("mcp-param-size", Some("4".into()))]
    );
    assert_eq!(
        (item.misspelled(arguments), item.misspelled(Json::new(br#"{"a":1,"Owner":2}"#))),
        (None, Some("owner"))
    );
}

#[test]
fn templates_match_by_their_literal_parts() {
    for (template, uri, expected) in [
        ("file:///{path}", "file:///a/b", true),
        ("db://{table}/rows/{id}.json", "db://a/rows/1.json", true),
        ("db://{table}/rows/{id}.json", "db://a/row/1.json", false),
        ("db://a", "db://ab", false),
    ] {
        assert_eq!(matches_template(template, uri), expected, "{template} {uri}");
    }
}

#[test]
fn joined_servers_have_the_capabilities_of_all() {
    let [one, other] = [
        json!({ "capabilities": { "tools": { "listChanged": false }, "tasks": {}, "logging": true }, "instructions": "Use me." }),
        json!({ "capabilities": { "tools": { "listChanged": true }, "prompts": {} } }),
    ]
    .map(|result| result.to_string());
    let hellos = [
        Hello { server: "one", version: Version::June2025, result: Json::new(one.as_bytes()) },
        Hello { server: "other", version: Version::MODERN, result: Json::new(other.as_bytes()) },
    ];
    let joined = parsed(hello::joined("tools", &hellos, true, Version::MODERN, &Version::ALL).as_bytes());
    assert_eq!(joined["capabilities"], json!({ "tools": { "listChanged": true }, "prompts": { "listChanged": true } }));
    assert_eq!(joined["instructions"], "## one\nUse me.");
}

fn repaired(listing: Listing, item: &str, version: Version) -> String {
    repair::item(listing, Json::new(item.as_bytes()), version)
}

#[test]
fn a_valid_item_keeps_its_bytes_and_an_invalid_one_loses_only_what_is_wrong() {
    let valid = r##"{ "name":"a", "inputSchema": {"type":"object","properties":{"z":{},"id":{}}}, "x":null, "outputSchema":
        {"type":"object","properties":{"id":{"$ref":"#/$defs/A"}},"$defs":{"A":{"type":["string","null"],"pattern":"^(?:[\\w\\-]+)$"}}} }"##;
    assert_eq!(repaired(Listing::Tools, valid, Version::June2025), valid);
    let of_list = json!({ "inputSchema": { "type": "object" }, "outputSchema": { "type": "array" } });
    assert_eq!(repaired(Listing::Tools, &of_list.to_string(), Version::MODERN), of_list.to_string());
    for (listing, item, expected) in [
        (Listing::Tools, of_list, json!({ "inputSchema": { "type": "object" } })),
        (
            Listing::Tools,
            json!({ "title": null, "inputSchema": { "properties": { "a": true } } }),
            json!({ "inputSchema": { "type": "object", "properties": { "a": {} } } }),
        ),
        (
            Listing::Prompts,
            json!({ "name": "a", "arguments": [{}, { "name": "b", "required": 1 }] }),
            json!({ "name": "a", "arguments": [{ "name": "b" }] }),
        ),
        (
            Listing::Resources,
            json!({ "uri": "a://b", "annotations": { "priority": 2, "lastModified": "2026-01-01T00:00:00" } }),
            json!({ "uri": "a://b", "name": "a://b", "annotations": {} }),
        ),
    ] {
        assert_eq!(parsed(repaired(listing, &item.to_string(), Version::June2025).as_bytes()), expected);
    }
}

proptest! {
    #[test]
    fn a_repaired_tool_needs_no_more_repair(value in any_json(), member in "inputSchema|outputSchema|icons|annotations", keyword in "properties|required|pattern|[$]ref|items") {
        for value in [json!({ "type": "object", keyword: value }), value] {
            let once = repaired(Listing::Tools, &json!({ "name": "a", &member: value }).to_string(), Version::June2025);
            prop_assert_eq!(&parsed(once.as_bytes())["inputSchema"]["type"], "object");
            prop_assert_eq!(repaired(Listing::Tools, &once, Version::June2025), once);
        }
    }

    #[test]
    fn an_alias_leads_back_to_its_uri(uri in "(ui|file)://(/|a.octelium|://|.){0,8}") {
        let alias = alias::of("maps", &uri).expect("it has a scheme");
        prop_assert_eq!(alias::read(&alias), Some(("maps", uri)));
    }

    #[test]
    fn only_the_subject_changes_with_its_name(other in any_json(), name in ".{0,12}") {
        let request = |name: &str| json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": name, "x": { "name": other } } });
        let spaced = Message::read(format!("{:#}", request("old")).into()).expect("a message");
        prop_assert_eq!(parsed(&spaced.with_subject(&name)), parsed(request(&name).to_string().as_bytes()));
    }

    #[test]
    fn a_translated_request_keeps_all_other_members(arguments in any_json(), unknown in any_json(), name in ".{0,12}") {
        let request = |name: &str| {
            let params = json!({ "name": name, "arguments": { "a": arguments }, "meta": unknown, "_meta": { "x": unknown } });
            json!({ "jsonrpc": "2.0", "id": "a", "method": "tools/call", "params": params, "more": unknown })
        };
        let legacy = message(&request("old"));
        let envelope = translate::envelope(Json::new(b"{}"), Json::default(), Json::default());
        let params = translate::with_meta(legacy.renamed(&name).into_iter().collect(), envelope);
        let modern = Message::read(legacy.edited(&vec![("params", Change::Within(params))])).unwrap();
        let encoded = headers::encode(&name);
        let sent = Sent { version: Some(b"2026-07-28"), method: Some(b"tools/call"), name: Some(encoded.as_bytes()), session: None };
        prop_assert_eq!(sent.check(&modern, &Version::ALL), Ok(Some(Version::MODERN)));
        let params = translate::with_meta(Vec::new(), translate::without_envelope());
        prop_assert_eq!(parsed(&modern.edited(&vec![("params", Change::Within(params))])), request(&name));
    }

    #[test]
    fn a_translated_result_keeps_all_other_members(content in any_json(), id in ".{0,8}") {
        let legacy = json!({ "jsonrpc": "2.0", "id": id, "result": { "content": content, "task_id": content, "taskId": "t" } });
        let translated = |response: &Message, versions, seal: fn(&'static str, &str) -> String| {
            Message::read(response.edited(&translate::response(response, response.method, versions, seal))).unwrap()
        };
        let modern = translated(&message(&legacy), (Version::June2025, Version::MODERN), |_, id| id.to_uppercase());
        let result = parsed(modern.result().raw());
        prop_assert_eq!((modern.kind, &result["resultType"], &result["taskId"]), (Kind::Response, &json!("complete"), &json!("T")));
        prop_assert_eq!(parsed(translated(&modern, (Version::MODERN, Version::June2025), |_, id| id.to_lowercase()).bytes()), legacy);
    }

    #[test]
    fn any_bytes_are_a_message_or_get_an_error_that_is_one(text in r#"(\{|\}|\[|\]|,|:|"id"|"jsonrpc"|"2\.0"|"method"|"\\|1|-|null|.){0,16}"#) {
        if let Err(fault) = Message::read(text.clone().into()) {
            prop_assert!(Message::read(fault.response(Message::id_in(text.as_bytes())).into()).is_ok());
        }
    }

    #[test]
    fn any_text_survives_a_header(text in r"(=\?base64\?|\?=| |\n|.){0,6}") {
        let encoded = headers::encode(&text);
        prop_assert!(encoded.bytes().all(|byte| (b' '..=b'~').contains(&byte)) && encoded.trim() == encoded);
        prop_assert_eq!(headers::decode(encoded.as_bytes()), Some(text.as_str().into()));
    }

    #[test]
    fn events_are_the_same_wherever_a_stream_is_cut(text in "(data|id|event|retry|message|: |:|\r|\n|\n\n|5|é|\u{feff}){0,40}", size in 1..8_usize) {
        prop_assert_eq!(events(text.as_bytes().chunks(size)), events([&text]));
    }

    #[test]
    fn written_events_are_read_back_with_any_line_ends(
        all in vec((any_json(), proptest::option::of("[a-z]{1,4}"), any::<Option<u32>>()), 0..4),
        end in "\n|\r|\r\n",
    ) {
        let all: Vec<_> = all.into_iter().map(|(data, id, retry)| Event { data: data.to_string().into(), id: id.map(Bytes::from), retry }).collect();
        let stream: String = all.iter().map(|event| String::from_utf8_lossy(&event.encode()).replace('\n', &end)).collect();
        prop_assert_eq!(events(stream.as_bytes().chunks(3)), all);
    }

    #[test]
    fn fields_are_unpacked_as_they_were_packed(one in vec(any::<u8>(), 0..600), other in vec(any::<u8>(), 250..260)) {
        let mut bytes = Bytes::from(pack(&[&one, &other]));
        prop_assert_eq!(unpack::<2>(&mut bytes.slice(..bytes.len() - 1)), None);
        prop_assert_eq!(unpack(&mut bytes), Some([one.into(), other.into()]));
    }

    #[test]
    fn a_session_is_bounded_and_read_back(id: u128, name in ".{0,300}", capabilities in vec((".{0,40}", any_json()), 0..40), links in 0..64_usize) {
        let params = json!({ "capabilities": Value::from_iter(capabilities), "clientInfo": { "name": name } }).to_string();
        let mut session = Session::new(id, 7, Version::June2025, Json::new(params.as_bytes()));
        for index in 0..links {
            let link = Link { version: Version::March2025, replica: index as u32, session: name.clone().into() };
            let fits = session.add(&index.to_string(), link.clone());
            prop_assert_eq!(session.link(&index.to_string()), fits.then_some(&link));
        }
        prop_assert!(session.encode().len() <= 4096 && parsed(&session.capabilities).is_object());
        prop_assert_eq!(Session::decode(session.encode().into()), Some(session));
    }
}

#[test]
fn only_equal_values_have_the_same_canonical_text() {
    use octelium_mcp::canonical::{compact, pretty};
    let of = |text: &str| compact(text.as_bytes());
    let written = r#" { "b": [1, null, {}], "\u0061": "\u00e9\/" } "#;
    assert_eq!(of(written).unwrap(), r#"{"a":"é/","b":[1,null,{}]}"#);
    assert_eq!(of(&pretty(written.as_bytes()).unwrap()), of(written));
    for (one, other) in
        [("[9007199254740993]", "[9007199254740992]"), (r#"["\ud800"]"#, r#"["\ud801"]"#), ("[1]", r#"["1"]"#)]
    {
        assert!(of(one).is_none() || of(one) != of(other), "{one}");
    }
    for invalid in [r#"{"a":1,"\u0061":2}"#, "{", "", &format!("{}{}", "[".repeat(65), "]".repeat(65))] {
        assert_eq!(of(invalid), None, "{invalid}");
    }
}
