//! Holds the table of `docs/src/translation.md` to the code.

use octelium_translate::{Way, way};
use serde_json::{Value, json};

use crate::support::*;

/// The ways to ask for a feature in Chat, Responses and Messages.
fn probes(feature: &str) -> [Vec<Value>; 3] {
    let all = |members: &[Value]| [(); 3].map(|()| members.to_vec());
    let each = |members: [Value; 3]| members.map(|one| Vec::from_iter(one.is_object().then_some(one)));
    let parts = |[chat, responses, messages]: [Value; 3]| {
        let user = |part| json!([{ "role": "user", "content": [part] }]);
        each([
            json!({ "messages": user(chat) }),
            json!({ "input": user(responses) }),
            json!({ "messages": user(messages) }),
        ])
    };
    let image = |url: &str, source: Value| {
        let chat = json!({ "type": "image_url", "image_url": { "url": url } });
        parts([chat, json!({ "type": "input_image", "image_url": url }), json!({ "type": "image", "source": source })])
    };
    let texts = |name: &str| {
        parts(["text", "input_text", "text"].map(|kind| {
            let name = if kind != "text" && name == "cache_control" { "prompt_cache_breakpoint" } else { name };
            json!({ "type": kind, "text": "hi", name: { "type": "ephemeral" } })
        }))
    };
    let tools =
        |tools: [Value; 3]| each(tools.map(|tool| if tool.is_null() { tool } else { json!({ "tools": [tool] }) }));
    let (schema, none) = (json!({ "type": "object", "additionalProperties": false }), Value::Null);
    match feature {
        "System prompt" => each([
            json!({ "messages": [{ "role": "system", "content": "a" }, { "role": "user", "content": "hi" }] }),
            json!({ "instructions": "a" }),
            json!({ "system": "a" }),
        ]),
        "Stream" => all(&[json!({ "stream": true })]),
        "Maximum of output" => {
            each(["max_completion_tokens", "max_output_tokens", "max_tokens"].map(|name| json!({ name: 9 })))
        }
        "Functions" => tools(functions("g", false)),
        "Strict functions" => tools(functions("f", true)),
        "Custom tools" => tools([
            json!({ "type": "custom", "custom": { "name": "f" } }),
            json!({ "type": "custom", "name": "f" }),
            none,
        ]),
        "Namespaces of tools" => tools([
            none.clone(),
            json!({ "type": "namespace", "name": "n", "tools": [functions("f", false)[1]] }),
            none,
        ]),
        "Forced call" => each(
            [json!("required"), json!("required"), json!({ "type": "any" })]
                .map(|choice| json!({ "tool_choice": choice })),
        ),
        "One call at a time" => {
            let openai = json!({ "parallel_tool_calls": false });
            each([
                openai.clone(),
                openai,
                json!({ "tool_choice": { "type": "auto", "disable_parallel_tool_use": true } }),
            ])
        }
        "Image or PDF in Base64" => {
            let source = |media_type| json!({ "type": "base64", "media_type": media_type, "data": "aGk=" });
            let url = "data:application/pdf;base64,aGk=";
            let mut files = parts([
                json!({ "type": "file", "file": { "file_data": url } }),
                json!({ "type": "input_file", "file_data": url }),
                json!({ "type": "document", "source": source("application/pdf") }),
            ]);
            files
                .iter_mut()
                .zip(image("data:image/png;base64,aGk=", source("image/png")))
                .for_each(|(files, images)| files.extend(images));
            files
        }
        "Image by URL" => image("http://127.0.0.1/x", json!({ "type": "url", "url": "http://127.0.0.1/x" })),
        "Reasoning effort" => each([
            json!({ "reasoning_effort": "low" }),
            json!({ "reasoning": { "effort": "low" } }),
            json!({ "output_config": { "effort": "low" } }),
        ]),
        "Response by JSON Schema" => each([
            json!({ "response_format": { "type": "json_schema", "json_schema": { "name": "a", "schema": schema } } }),
            json!({ "text": { "format": { "type": "json_schema", "name": "a", "schema": schema } } }),
            json!({ "output_config": { "format": { "type": "json_schema", "schema": schema } } }),
        ]),
        "Response as any JSON object" => {
            let format = json!({ "type": "json_object" });
            each([json!({ "response_format": format }), json!({ "text": { "format": format } }), none])
        }
        "Cache marks" => texts("cache_control"),
        "Stop sequences" => each([json!({ "stop": "a" }), none, json!({ "stop_sequences": ["a"] })]),
        "`temperature`, `top_p`" => all(&[json!({ "temperature": 0.5 }), json!({ "top_p": 0.5 })]),
        "`top_k`" => each([none.clone(), none, json!({ "top_k": 5 })]),
        "`seed`, penalties" => {
            [["seed", "frequency_penalty", "presence_penalty"].map(|name| json!({ name: 1 })).into(), vec![], vec![]]
        }
        "`service_tier`, unknown fields" => all(&[json!({ "service_tier": "auto" }), json!({ "x": 1 })]),
        "`web_search`, `tool_search`" => {
            [vec![], ["web_search", "tool_search"].map(|kind| json!({ "tools": [{ "type": kind }] })).into(), vec![]]
        }
        "Anthropic's tool search, `defer_loading`" => {
            let tools =
                [json!({ "type": "tool_search_tool_bm25_20251119" }), json!({ "name": "f", "defer_loading": true })];
            [vec![], vec![], tools.map(|tool| json!({ "tools": [tool] })).into()]
        }
        "`web_search_options`" => each([json!({ "web_search_options": {} }), none.clone(), none]),
        "Other tools of the provider" => each([
            json!({ "tools": [{ "type": "code_interpreter" }] }),
            json!({ "tools": [{ "type": "code_interpreter" }] }),
            json!({ "tools": [{ "type": "web_search_20250305", "name": "web_search" }] }),
        ]),
        "`n` above 1, `logprobs`, spoken output, `prediction`" => {
            let members = json!([{ "n": 2 }, { "logprobs": true }, { "modalities": ["audio"] }, { "prediction": { "content": "a" } }]);
            [members.as_array().unwrap().clone(), vec![], vec![]]
        }
        "Unknown fields in messages" => texts("unknown"),
        "What another provider has stored" => each([none.clone(), json!({ "previous_response_id": "a" }), none]),
        _ => panic!("nothing asks for {feature}"),
    }
}

fn functions(name: &str, strict: bool) -> [Value; 3] {
    let function =
        json!({ "name": name, "strict": strict, "parameters": { "type": "object", "additionalProperties": false } });
    let mut flat = function.clone();
    flat["type"] = json!("function");
    [
        json!({ "type": "function", "function": function }),
        flat,
        json!({ "name": name, "strict": strict, "input_schema": { "type": "object", "additionalProperties": false } }),
    ]
}

#[test]
fn the_table_says_what_each_pairing_carries() {
    let page = include_str!("../../../../../docs/src/translation.md");
    let rows: Vec<_> = page
        .lines()
        .skip_while(|line| !line.starts_with("| Feature"))
        .skip(2)
        .take_while(|line| !line.is_empty())
        .collect();
    assert!(rows.len() > 20);
    for row in rows {
        let cells: Vec<_> = row.split('|').skip(1).map(str::trim).collect();
        let probes = probes(cells[0]);
        let callers =
            ["Chat", "Responses", "Messages"].into_iter().zip(&probes).filter(|(_, probes)| !probes.is_empty());
        let callers = callers.map(|(name, _)| name).collect::<Vec<_>>().join(", ");
        assert_eq!(cells[1].replace("all", "Chat, Responses, Messages"), callers, "{row}");
        for (caller, probe) in
            probes.iter().enumerate().flat_map(|(caller, probes)| probes.iter().map(move |probe| (caller, probe)))
        {
            let (path, mut plain) = (CALLERS[caller], json!({ "tools": [functions("f", false)[caller]] }));
            let before = plain.clone();
            plain.as_object_mut().unwrap().extend(probe.as_object().unwrap().clone());
            for (protocol, expected) in PROTOCOLS.into_iter().zip(&cells[2..]) {
                let target = target(protocol);
                let outcome = match (way(&route(path), target.provider), translate(path, plain.clone(), &target)) {
                    (Ok(Way::Same), _) => continue,
                    (_, Err(_)) => "refused",
                    (_, Ok(sent)) if sent.dropped == ["response_format"] => "imitated",
                    (_, Ok(sent)) if !sent.dropped.is_empty() => "dropped",
                    (_, Ok(sent)) => {
                        let without = translate(path, before.clone(), &target).unwrap();
                        if (sent.path, sent.body) == (without.path, without.body) { "lost silently" } else { "yes" }
                    }
                };
                assert_eq!(outcome, *expected, "{row}: {path} to {protocol:?}, {probe}");
            }
        }
    }
}
