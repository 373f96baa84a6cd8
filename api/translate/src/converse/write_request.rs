//! Writes a request of Converse or CountTokens.

use crate::{
    Target, claude,
    losses::Losses,
    out::{Plain, end, list_member, put, text_member},
    request::{Block, Choice, Format, Ids, Mark, PDF, Part, Request, Role},
    signature::Signer,
};

const IDS: Ids = Ids { bytes_max: 64, is_plain: true };

pub fn write(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    put!(out, "{");
    let has_lost = prompt(out, request, target, losses);
    let (mut limit, mut thinking) = (request.limit(target), Vec::new());
    let mut names = ["temperature", "topP", "", "", "", ""];
    if Signer::of(target) == Signer::Claude {
        // A budget for thinking must be below the maximum.
        let required = request.required_limit(target);
        thinking = claude::thinking(request, target.model, required, has_lost, losses);
        limit = if thinking.is_empty() { limit } else { Some(required) };
        names = claude::sampling(request, &thinking, ["temperature", "topP", ""]);
    } else if request.thinking.is_on.is_some() && request.thinking.effort.is_none() {
        losses.hint("thinking");
    }
    if !thinking.is_empty() {
        put!(out, r#""additionalModelRequestFields":{"thinking":$},"#, thinking);
    }
    let mut config = Vec::new();
    text_member(&mut config, "effort", claude::effort(request, target.model, losses).unwrap_or_default().as_bytes());
    match request.format {
        Format::Text => {}
        Format::Object(name) => losses.essential(name),
        Format::Schema { name, description, schema, .. } => {
            let start = r#""textFormat":{"type":"json_schema","structure":{"jsonSchema":{"#;
            put!(&mut config, r#"$"schema":"$","#, start, Plain(schema.raw()));
            text_member(&mut config, "name", name);
            text_member(&mut config, "description", description);
            end(&mut config, "}}}");
        }
    }
    if !config.is_empty() {
        put!(out, r#""outputConfig":{$"#, config);
        end(out, "},");
    }
    if let Some(id) = target.caller_id {
        put!(out, r#""requestMetadata":{"user_id":"$"},"#, Plain(id.as_bytes()));
    }
    put!(out, r#""inferenceConfig":{"#);
    if let Some(limit) = limit {
        put!(out, r#""maxTokens":$,"#, limit);
    }
    request.write_sampling(out, names, 1, losses);
    request.write_stops(out, "stopSequences", 2500, losses);
    end(out, "}}");
}

pub fn write_count(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) {
    put!(out, r#"{"input":{"converse":{"#);
    prompt(out, request, target, losses);
    end(out, "}}}");
}

/// Returns what [`Request::settle`] does.
fn prompt(out: &mut Vec<u8>, request: &mut Request<'_>, target: &Target<'_>, losses: &mut Losses) -> bool {
    let has_lost = request.settle(Signer::of(target), IDS, losses);
    if let Some(last) = request.turns.last_mut().and_then(|turn| turn.blocks.last_mut()) {
        last.mark = last.mark.or(request.mark);
    }
    // Other models refuse cache points.
    let caches = ["claude", "nova", "arn:"].iter().any(|part| target.model.contains(part));
    if !caches {
        request.drop_marks(losses);
    }
    let has_tools = !request.tools.is_empty() && !matches!(request.choice, Choice::None);
    let mut writer = Writer { losses, caches, has_tools, documents: 0 };
    list_member(out, "system", |out| writer.blocks(out, &request.system));
    put!(out, r#""messages":["#);
    // Bedrock wants the user to begin.
    if request.turns.first().is_some_and(|turn| turn.role == Role::Model) {
        put!(out, r#"{"role":"user","content":[{"text":"."}]},"#);
    }
    for turn in &request.turns {
        put!(out, r#"{"role":"$","content":["#, if turn.role == Role::Model { "assistant" } else { "user" });
        writer.blocks(out, &turn.blocks);
        end(out, "]},");
    }
    end(out, "],");
    if has_tools {
        writer.tools(out, request);
    }
    has_lost
}

struct Writer<'l> {
    losses: &'l mut Losses,
    caches: bool,
    /// Without tools, Bedrock refuses calls and results, so they are told as text.
    has_tools: bool,
    /// Each needs a name of its own.
    documents: u64,
}

impl Writer<'_> {
    fn tools(&mut self, out: &mut Vec<u8>, request: &Request<'_>) {
        put!(out, r#""toolConfig":{"tools":["#);
        for tool in &request.tools {
            put!(out, r#"{"toolSpec":{"name":"$","#, tool.name);
            text_member(out, "description", &tool.description);
            put!(
                out,
                r#""inputSchema":{"json":$}$}},"#,
                tool.schema,
                if tool.is_strict { r#","strict":true"# } else { "" }
            );
            self.mark(out, tool.mark);
        }
        end(out, "],");
        match &request.choice {
            Choice::Auto | Choice::None => {}
            Choice::Any => put!(out, r#""toolChoice":{"any":{}}"#),
            Choice::Tool(name) => put!(out, r#""toolChoice":{"tool":{"name":"$"}}"#, name),
        }
        end(out, "},");
        if request.is_serial {
            self.losses.hint("parallel_tool_calls");
        }
    }

    fn mark(&self, out: &mut Vec<u8>, mark: Option<Mark>) {
        if let Some(mark) = mark.filter(|_| self.caches) {
            put!(out, r#"{"cachePoint":{"type":"default"$}},"#, mark.ttl());
        }
    }

    fn blocks(&mut self, out: &mut Vec<u8>, blocks: &[Block<'_>]) {
        for block in blocks {
            self.part(out, &block.part);
            self.mark(out, block.mark);
        }
    }

    fn part(&mut self, out: &mut Vec<u8>, part: &Part<'_>) {
        match part {
            Part::Text(text) => put!(out, r#"{"text":"$"},"#, text),
            Part::File { media_type: PDF, data } => {
                self.documents += 1;
                let template = r#"{"document":{"format":"pdf","name":"document $","source":{"bytes":"$"}}},"#;
                put!(out, template, self.documents, data);
            }
            Part::File { media_type, data } => {
                let format = media_type.trim_start_matches("image/");
                put!(out, r#"{"image":{"format":"$","source":{"bytes":"$"}}},"#, format, data);
            }
            Part::Link(_) => self.losses.link(),
            Part::Reasoning { signature, .. } if signature.is_redacted => {
                put!(out, r#"{"reasoningContent":{"redactedContent":"$"}},"#, signature.data);
            }
            Part::Reasoning { text, signature } => {
                put!(
                    out,
                    r#"{"reasoningContent":{"reasoningText":{"text":"$","signature":"$"}}},"#,
                    text,
                    signature.data
                );
            }
            Part::Call(call) if self.has_tools => {
                put!(out, r#"{"toolUse":{"toolUseId":"$","name":"$","input":"#, call.id, call.name);
                call.arguments.write_object(out);
                put!(out, "}},");
            }
            Part::Call(call) => {
                put!(out, r#"{"text":"Call of the tool $: "#, call.name);
                call.arguments.write_text(out);
                put!(out, r#""},"#);
            }
            Part::Result(outcome) if self.has_tools => {
                put!(out, r#"{"toolResult":{"toolUseId":"$","content":["#, outcome.id);
                self.blocks(out, &outcome.blocks);
                end(out, if outcome.is_error { r#"],"status":"error"}},"# } else { "]}}," });
            }
            Part::Result(outcome) => {
                put!(
                    out,
                    r#"{"text":"$ of the tool $:"},"#,
                    if outcome.is_error { "Error" } else { "Result" },
                    outcome.name
                );
                self.blocks(out, &outcome.blocks);
            }
        }
    }
}
