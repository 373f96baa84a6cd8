//! OpenAI's legacy Completions, for models that only hold conversations. The prompt becomes the user's message.

use octelium_llm::json::{Json, repeated};

use crate::{
    chat::write_response::{reason, usage},
    losses::{Losses, pick},
    out::{Text, put, text},
    request::{Part, Request, Role, Thinking},
    response::{Events, Fault, Kind, Response, Writer},
};

/// Reads no tools, since plugins don't filter those on this route.
pub fn read<'a>(body: Json<'a>, losses: &mut Losses) -> Request<'a> {
    let mut request = Request::default();
    let names = ["prompt", "stop", "stream_options", "reasoning_effort"];
    let [prompt, stops, options, effort] = pick(body, names, |name, value| match (name, value.raw()) {
        ("echo", b"false") | ("best_of", b"1") | ("suffix", b"\"\"") => {}
        ("echo" | "best_of", _) => losses.parameter(name),
        ("suffix", _) => losses.essential(name),
        _ => request.setting(name, value, losses),
    });
    request.stops = stops;
    request.thinking = Thinking::of_effort("reasoning_effort", effort, losses);
    request.shape.has_usage = options.get("include_usage").raw() == b"true";

    let mut prompts = repeated(prompt);
    request.push(Role::User, Part::Text(text(prompts.next().unwrap_or_default())).unmarked(), losses);
    if request.turns.is_empty() || prompts.next().is_some() {
        losses.invalid("prompt", "must be one text for this model; send a request for each");
    }
    request
}

#[derive(Debug)]
pub struct Completions;

fn head(out: &mut Vec<u8>, response: &Response) {
    let template = r#"{"id":"$","object":"text_completion","created":$,"model":"$","choices":["#;
    put!(out, template, response.id, response.created, response.model);
}

fn last_choice(out: &mut Vec<u8>, response: &Response, text: Text<'_>) {
    put!(out, r#"{"index":0,"text":"$","logprobs":null,"finish_reason":"$"}]"#, text, reason(response));
}

fn event(events: &mut Events, response: &Response, rest: impl FnOnce(&mut Vec<u8>)) {
    events.count += 1;
    put!(&mut events.bytes, "data: ");
    head(&mut events.bytes, response);
    rest(&mut events.bytes);
    put!(&mut events.bytes, "}\n\n");
}

fn text_event(events: &mut Events, response: &Response, text: Text<'_>) {
    event(events, response, |out| put!(out, r#"{"index":0,"text":"$","logprobs":null,"finish_reason":null}]"#, text));
}

fn is_shown(kind: Kind) -> bool {
    matches!(kind, Kind::Text | Kind::Refusal)
}

impl Writer for Completions {
    fn start(&self, events: &mut Events, response: &Response) {
        text_event(events, response, b"");
    }

    fn open(&self, _: &mut Events, _: &Response, _: usize) {}

    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>) {
        if is_shown(response.blocks[at].kind) {
            text_event(events, response, piece);
        }
    }

    fn close(&self, _: &mut Events, _: &Response, _: usize) -> Result<(), Fault> {
        Ok(())
    }

    fn finish(&self, events: &mut Events, response: &Response) {
        event(events, response, |out| last_choice(out, response, b""));
        if response.shape.has_usage {
            event(events, response, |out| {
                put!(out, "],");
                usage(out, response);
            });
        }
        put!(&mut events.bytes, "data: [DONE]\n\n");
    }

    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault> {
        let shown = response.blocks.iter().filter(|block| is_shown(block.kind));
        let texts: Vec<_> = shown.map(|block| &block.text[..]).collect();

        head(out, response);
        last_choice(out, response, &texts.concat());
        put!(out, ",");
        usage(out, response);
        put!(out, "}");
        Ok(())
    }
}
