//! A call's recorded content as plain text, with what is long or old folded.

use askama::Template;
use octelium_api::{
    control::{
        CallContent, ContentPart, Explanation, ReadCallContentRequest, content_part::Kind, explanation::Verdict,
    },
    llm,
    meta::GetOptions,
    why,
};
use tonic::Code;

use crate::{
    console::{
        Console, api,
        chart::Html,
        text::{self, Prose},
    },
    words,
};

/// How many of the latest messages are in sight.
const LATEST: usize = 4;
/// A text with more of either is folded.
const OPEN_BYTES_MAX: usize = 1200;
const OPEN_LINES_MAX: usize = 16;
const PREVIEW_BYTES: usize = 160;

#[derive(Template, Default)]
#[template(path = "console/call/conversation.html")]
pub struct Content {
    /// Why there is none, and what to do.
    absence: Option<(&'static str, Prose)>,
    notes: Vec<Prose>,
    parameters: Vec<String>,
    tools: Vec<String>,
    instructions: Vec<Html>,
    earlier: Vec<Html>,
    latest: Vec<Html>,
}

impl askama::filters::HtmlSafe for Content {}

#[derive(Template)]
#[template(path = "console/call/message.html")]
struct Message {
    class: &'static str,
    role: String,
    parts: Vec<Part>,
}

struct Part {
    class: &'static str,
    /// Empty for plain text.
    label: String,
    text: String,
    /// The start and the size of a text that is folded.
    fold: Option<(String, String)>,
}

pub(crate) async fn read(console: &Console, of: &Explanation, id: &str) -> Content {
    let service = console.send(
        api::GET_SERVICE,
        GetOptions { name: of.service.clone(), ..Default::default() },
        api::Need::AnswerIfAllowed,
    );
    let (service, may_read) = tokio::join!(service, console.may(api::READ_CALL_CONTENT));
    let records = service
        .ok()
        .and_then(|service| service.spec)
        .map(|spec| llm::written_blocks(&spec).any(|(_, block)| block.record_content));
    let absent = |title, advice: &str| Content { absence: Some((title, text::sentence(advice))), ..Content::default() };
    if records == Some(false) {
        let advice = format!(
            "To see the prompts and answers of later calls, set `recordContent: true` in the `llm` block of the Service `{}`",
            words::service(&of.service)
        );
        return absent("This Service doesn't record content", &advice);
    }
    if !may_read {
        let advice = "Ask an administrator for a Policy that allows the method `ReadCallContent`. A team's owners can read the calls to \
                      its own Services";
        return absent("You may not read prompts and answers", advice);
    }
    match console.call(api::READ_CALL_CONTENT, ReadCallContentRequest { id: id.to_owned() }).await {
        Ok(content) => Content::of(&content),
        Err(failure) if failure.code == Code::NotFound && of.verdict() == Verdict::Denied => {
            absent("Nothing is recorded", "The content of a denied call isn't kept")
        }
        Err(failure) => absent("The content isn't available", &failure.message),
    }
}

impl Content {
    fn of(content: &CallContent) -> Self {
        let all = &content.messages;
        let instructions = all.iter().take_while(|message| matches!(&*message.role, "system" | "developer")).count();
        let mut messages: Vec<_> =
            all.iter().map(|message| Message::html(&message.role, &message.parts, false)).collect();
        // One message takes no more room than its fold.
        let earlier =
            Some(all.len().saturating_sub(instructions + LATEST)).filter(|count| *count > 1).unwrap_or_default();
        let mut latest = messages.split_off(instructions + earlier);
        latest.extend((!content.answer.is_empty()).then(|| Message::html("Answer", &content.answer, true)));
        let whole = |texts: &[String]| texts.iter().map(|text| text::cut(text, usize::MAX)).collect();
        Self {
            absence: None,
            notes: content.notes.iter().map(|note| text::prose(note)).collect(),
            parameters: whole(&content.parameters),
            tools: whole(&content.tools),
            earlier: messages.split_off(instructions),
            instructions: messages,
            latest,
        }
    }
}

impl Message {
    fn html(role: &str, parts: &[ContentPart], is_answer: bool) -> Html {
        let class = match role {
            _ if is_answer => "answer",
            "user" => "user",
            _ => "",
        };
        let parts = parts.iter().map(|part| Part::of(part, is_answer)).collect();
        Html::of(&Self { class, role: text::cut(role, 200), parts })
    }
}

impl Part {
    fn of(part: &ContentPart, is_answer: bool) -> Self {
        let is_long = part.text.len() > OPEN_BYTES_MAX || part.text.lines().count() > OPEN_LINES_MAX;
        let is_folded = is_long && !(is_answer && part.kind() == Kind::Text);
        let fold = is_folded
            .then(|| (text::cut(part.text.trim_start(), PREVIEW_BYTES), why::content::size(part.text.len() as u64)));
        Self {
            class: match part.kind() {
                Kind::Text => "",
                Kind::Reasoning | Kind::Omitted => "muted",
                Kind::ToolCall | Kind::ToolResult => "data",
                Kind::Attachment => "attached",
                Kind::Error => "failure",
            },
            label: text::cut(&why::content::label(part), usize::MAX),
            text: text::cut(&part.text, usize::MAX),
            fold,
        }
    }
}
