//! The prices of batches, and the usage in their results.

use octelium_llm::{
    Endpoint, Usage,
    batch::Results,
    model::built_in,
    price::{Kind, Options, Search},
};

#[test]
fn a_batch_has_the_rates_of_the_table_or_the_discount_of_its_provider() {
    let usage = Usage { input: 100_000, output: 10_000, ..Usage::default() };
    for (model, percent) in [
        ("gpt-5-mini", 50),
        ("claude-haiku-4-5", 50),
        ("gpt-3.5-turbo-1106", 100),
        ("xai/grok-4.20-0309-reasoning", 80),
        ("deepseek/deepseek-chat", 100),
    ] {
        let entry = built_in().iter().find(|entry| entry.key() == model).unwrap();
        let usual = built_in().price(entry).unwrap();
        let prices = [usual.in_batch(entry.provider), usual];
        let [batch, usual] = prices.each_ref().map(|price| price.cost(&usage, Options::default()));
        assert_eq!(batch * 100, usual * percent, "{model}");
        let [batch, usual] = prices.map(|price| price.rate(Kind::Search(Search::Medium), 0, Options::default()));
        assert_eq!(batch, usual, "{model}");
    }
}

#[test]
fn only_results_that_succeeded_have_usage_however_long_they_are() {
    let openai = r#""response": {"status_code": 200, "body": BODY}, "error": null"#;
    let usage = r#"{"input_tokens": 7, "output_tokens": 3}"#;
    for (endpoint, envelope, usage) in [
        (Endpoint::ChatCompletions, openai, r#"{"prompt_tokens": 7, "completion_tokens": 3}"#),
        (Endpoint::Responses, openai, usage),
        (Endpoint::Messages, r#""result": {"type": "succeeded", "message": BODY}"#, usage),
    ] {
        let succeeded = |bytes| {
            let text = "x".repeat(bytes);
            envelope.replace("BODY", &format!(r#"{{"a": "{text}", "usage": {usage}, "metadata": {{"usage": "0"}}}}"#))
        };
        let lines = [
            &*succeeded(2 << 20),
            &succeeded(1),
            r#""response": {"status_code": 400, "body": {"error": {}}}"#,
            r#""response": null, "error": {"code": "batch_expired"}"#,
            r#""result": {"type": "expired"}"#,
        ];
        let text = lines.map(|rest| format!("{{\"custom_id\": \"\\u0061\", {rest}}}\r\n\n")).concat();
        let (mut results, mut used) = (Results::new(endpoint), Vec::new());
        for piece in text.as_bytes().chunks(10_000) {
            results.push(piece, |outcome| {
                assert_eq!(outcome.custom_id, "a");
                used.push(outcome.reading.map(|reading| reading.usage.map(|it| (it.input, it.output)).unwrap()));
            });
        }
        assert_eq!(used, [Some((7, 3)), Some((7, 3)), None, None, None], "{endpoint:?}");
    }
}
