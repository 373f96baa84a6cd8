//! What moderation services are sent, and what their responses mean.

use std::sync::Arc;

use octelium_guard::{
    Inquiry, Question, Scopes, Shape, Verdict, locate,
    service::{Coverage, Format, Presidio, Reply},
};
use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use serde_json::{Value, json};

const ALL: Shape = Shape::Request(Scopes::ALL);
const NAME: &str = "Zoë Ann Lee";

fn begin(format: &str, body: &str) -> (Arc<Question>, Inquiry) {
    let format = match format {
        "moderation" => Format::Moderation,
        "webhook" => Format::Webhook,
        "presidio" => Format::Presidio(Presidio {
            language: "en".into(),
            redacted: vec!["A".into()],
            denied: vec!["US_SSN".into()],
            score_min: 0.4,
        }),
        "bedrock" => Format::Bedrock { id: "a".into(), version: "1".into() },
        "armor" => Format::ModelArmor("t".into()),
        _ => Format::PromptShields,
    };
    let question = Arc::new(Question::of(body.as_bytes(), ALL, &format).unwrap());
    (question.clone(), Inquiry::new(format.into(), question, Vec::new()).unwrap())
}

/// The body after the service and how many texts may be remembered, or where or why it is refused.
fn judge(format: &str, body: &Value, mut service: impl FnMut(Value) -> Value) -> Result<(Value, usize), String> {
    let body = body.to_string();
    let (question, mut inquiry) = begin(format, &body);
    while let Some(queries) = Some(inquiry.next_round()).filter(|queries| !queries.is_empty()) {
        for query in queries {
            assert!(query.bytes() <= if format == "bedrock" { 25_000 } else { 10_000 });
            let response = service(serde_json::from_slice(&query.body(false, &[])).unwrap());
            if let Some(reply) = query.read(response.to_string().as_bytes()) {
                inquiry.record(query, reply);
            }
        }
    }
    match inquiry.finish() {
        Verdict::Deny(offset) => Err(offset.and_then(|offset| locate(body.as_bytes(), offset)).unwrap_or_default()),
        Verdict::Pass { new, settled } => {
            let new = question.replace(body.as_bytes(), ALL, &new).map_err(|error| error.to_string())?;
            Ok((serde_json::from_slice(new.as_deref().unwrap_or(body.as_bytes())).unwrap(), settled.len()))
        }
    }
}

fn presidio(words: &[&str], request: &Value) -> Value {
    let text = request["text"].as_str().unwrap();
    let span = |(at, word): (usize, &str)| {
        let [start, end] = [at, at + word.len()].map(|at| text[..at].chars().count());
        json!({ "entity_type": "A", "start": start, "end": end, "score": 1 })
    };
    words.iter().flat_map(|word| text.match_indices(*word)).map(span).collect()
}

fn intervened(action: &str, outputs: &[String]) -> Value {
    let outputs: Value = outputs.iter().map(|text| json!({ "text": text })).collect();
    let assessment = json!({ "sensitiveInformationPolicy": { "piiEntities": [{ "action": action }] } });
    json!({ "action": "GUARDRAIL_INTERVENED", "outputs": outputs, "assessments": [assessment] })
}

fn masked_blocks(request: &Value) -> Vec<String> {
    let blocks = request["content"].as_array().unwrap().iter();
    blocks.map(|block| block["text"]["text"].as_str().unwrap().replace(NAME, "[REDACTED:a]")).collect()
}

#[test]
fn only_a_complete_response_is_a_verdict_to_remember() {
    for line in include_str!("replies.txt").lines().skip(1) {
        let [format, response, expected] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (_, mut inquiry) = begin(format, r#"{"input":"😀é Ann x"}"#);
        let query = inquiry.next_round().remove(0);
        assert!((0..response.len()).all(|end| query.read(&response.as_bytes()[..end]).is_none()), "{line}");
        let Some(reply) = query.read(response.as_bytes()) else {
            assert_eq!(expected, "unreadable", "{line}");
            continue;
        };
        inquiry.record(query, reply.clone());
        match (reply, inquiry.finish()) {
            (Reply::Pass(_, coverage), Verdict::Pass { new, settled }) => {
                assert_eq!(format!("{coverage:?} {}", new.concat()).trim(), expected, "{line}");
                assert_eq!(settled.len(), usize::from(coverage == Coverage::Each), "{line}");
            }
            (_, verdict) => assert_eq!((verdict, expected), (Verdict::Deny(Some(10)), "deny"), "{line}"),
        }
    }
}

#[test]
fn a_webhook_gets_each_text_once_and_may_replace_it() {
    let body = json!({ "a": ["one\n", "two", "one\n", " "], "args": { "n": 1 }, "model": "m" });
    let replace = |texts: [&str; 3]| {
        judge("webhook", &body, |request| {
            assert_eq!(request, json!({ "texts": ["one\n", "two", r#"{"n":1}"#] }));
            json!({ "action": "REPLACE", "texts": texts })
        })
    };
    assert_eq!(
        replace(["\"1\"", "two", "{}"]),
        Ok((json!({ "a": ["\"1\"", "two", "\"1\"", " "], "args": {}, "model": "m" }), 3))
    );
    assert!(replace(["a", "b", "c"]).unwrap_err().contains("JSON"));
}

#[test]
fn a_verdict_on_several_texts_is_traced_to_one() {
    let body = json!({ "input": ["good", "bad", NAME] });
    let flags = |flags: &[bool]| {
        let results: Value = flags.iter().map(|flag| json!({ "flagged": flag })).collect();
        judge("moderation", &body, |_| json!({ "results": results })).map(|(_, settled)| settled)
    };
    assert_eq!([flags(&[false; 3]), flags(&[false; 2]), flags(&[false])], [Ok(3), Ok(0), Ok(0)]);
    assert_eq!([flags(&[false, true, false]), flags(&[true])], [Err("input[1]".into()), Err(String::new())]);

    // The second blocks only the texts together.
    for (word, place) in [("bad", "input[1]"), ("goodbad", "")] {
        let block = |request| match masked_blocks(&request).concat().contains(word) {
            true => intervened("BLOCKED", &["Sorry.".into()]),
            false => json!({ "action": "NONE" }),
        };
        assert_eq!(judge("bedrock", &body, block), Err(place.into()));
    }
    let fails_singly =
        |request: Value| if masked_blocks(&request).len() > 1 { intervened("ANONYMIZED", &[]) } else { json!({}) };
    assert_eq!(judge("bedrock", &body, fails_singly), Err(String::new()));
    let joined = judge("bedrock", &body, |request| intervened("ANONYMIZED", &[masked_blocks(&request).concat()]));
    assert_eq!(joined, Ok((json!({ "input": ["good", "bad", "[REDACTED:a]"] }), 3)));
}

#[test]
fn prompt_shields_gets_results_as_documents_five_at_a_time() {
    let results = (0..7).map(|number| json!({ "role": "tool", "content": number.to_string() }));
    let messages: Value = [json!({ "role": "user", "content": "6" })].into_iter().chain(results).collect();
    let mut sent = Vec::new();
    let verdict = judge("shields", &json!({ "messages": messages }), |request| {
        let documents = request["documents"].as_array().unwrap().iter();
        let analyses: Value = documents.map(|text| json!({ "attackDetected": text == "6" })).collect();
        sent.push(request);
        json!({ "userPromptAnalysis": { "attackDetected": false }, "documentsAnalysis": analyses })
    });
    assert_eq!(verdict, Err("messages[7]".into()));
    assert_eq!(
        json!(sent),
        json!([{ "userPrompt": "6", "documents": [] }, { "documents": ["0", "1", "2", "3", "4"] }, { "documents": ["5", "6"] }])
    );
}

#[test]
fn arguments_are_read_unescaped_and_stay_json() {
    let body = json!({ "arguments": r#"{"to": "Hi\nZo\u00eb Ann Lee", "card": 4111, "n": [-1.5e3, true, "", "[REDACTED:iban]"]}"# });
    let redacted = judge("presidio", &body, |request| presidio(&["Zoë Ann Lee\ncard", "4111", "REDACTED"], &request));
    let expected = r#"{"to": "Hi\n[REDACTED:a]", "card": "[REDACTED:a]", "n": [-1.5e3, true, "", "[REDACTED:iban]"]}"#;
    assert_eq!(redacted, Ok((json!({ "arguments": expected }), 1)));
    assert!(judge("bedrock", &body, |_| intervened("ANONYMIZED", &["one line".into()])).is_err());
}

#[test]
fn the_name_of_a_tool_is_not_redacted() {
    let body = |text: &str| json!({ "input": [{ "name": "Bash" }, { "text": text, "input": { "name": text } }, { "name": format!("Dr. {text}") }] });
    assert_eq!(
        judge("presidio", &body("Bash"), |request| presidio(&["Bash"], &request)),
        Ok((body("[REDACTED:a]"), 3))
    );
}

#[test]
fn a_long_text_is_not_remembered_if_one_part_has_failed() {
    let body = json!({ "input": ["word ".repeat(4000) + "end", "short"] });
    let service = |request: Value| if request["text"].to_string().contains("end") { json!({}) } else { json!([]) };
    assert_eq!(judge("presidio", &body, service).unwrap().1, 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_long_text_is_redacted_as_if_it_were_not_cut(
        words in prop::collection::vec(select(&[NAME, NAME, "😀😀😀😀😀", "longerwordsthanthese", "\"\\", "語"][..]), 1..30),
        separator in select(&["", " ", "\n"][..]), bytes in 9000_usize..55_000, is_json: bool,
    ) {
        let line = words.concat() + separator;
        let text = line.repeat(bytes / line.len());
        let body = |text: &str| if is_json { json!({ "args": { "a": text, "b": 1 } }) } else { json!({ "input": text }) };
        let expected = Ok((body(&text.replace(NAME, "[REDACTED:a]")), 1));
        prop_assert_eq!(&judge("presidio", &body(&text), |request| presidio(&[NAME], &request)), &expected);
        prop_assert_eq!(&judge("bedrock", &body(&text), |request| intervened("ANONYMIZED", &masked_blocks(&request))), &expected);
    }
}
