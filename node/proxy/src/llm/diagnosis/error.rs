//! Reads a provider's error. Only members that describe it are taken, because others may hold the prompt or the answer.

use memchr::memmem;
use octelium_http::Headers;
use octelium_llm::{
    Failure,
    json::{self, Json},
};

use super::redact::{Redactor, cut};

/// The longest excerpt of a body that is no JSON.
const EXCERPT_BYTES_MAX: usize = 200;
/// So much is read of a message whose end is missing.
const OPEN_BYTES_MAX: usize = 4096;
/// The most items of a list of validation errors.
const ITEMS_MAX: usize = 3;

/// An error as records have it. Absent members are empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ProviderError {
    pub kind: String,
    pub code: String,
    pub param: String,
    pub message: String,
    pub request_id: String,
}

/// An error as the provider has sent it, which no record may have.
pub(in crate::llm) struct RawError(ProviderError);

impl RawError {
    /// Of a response that isn't 2xx. `body` may lack its end.
    pub fn of_response(headers: &Headers, body: &[u8]) -> Self {
        let mut error = of_body(body);
        // Bedrock has the type only here, followed by a URL.
        if let Some(kind) = headers.get("x-amzn-errortype").and_then(|value| value.split(|byte| *byte == b':').next()) {
            error.kind = String::from_utf8_lossy(kind).into_owned();
        }
        Self(error)
    }

    /// Of an error within status 200.
    pub fn of_failure(failure: &Failure) -> Self {
        let mut error = of_json(&failure.error, true);
        if !failure.kind.is_empty() {
            error.kind = String::from_utf8_lossy(&failure.kind).into_owned();
        }
        if error.message.is_empty() {
            error.message.clone_from(&failure.message);
        }
        Self(error)
    }

    /// Takes that of the response's headers, if they have one.
    pub(super) fn set_request_id(&mut self, id: &[u8]) {
        if !id.is_empty() {
            self.0.request_id = String::from_utf8_lossy(id).into_owned();
        }
    }

    pub(super) fn remove_message(&mut self) {
        self.0.message.clear();
    }

    /// `request` is the body that the provider may have quoted, if that is still known.
    pub(super) fn redacted(self, redactor: &Redactor, request: Option<&[u8]>) -> ProviderError {
        let ProviderError { kind, code, param, message, request_id } = self.0;
        ProviderError {
            kind: redactor.name(&kind),
            code: redactor.name(&code),
            param: redactor.name(&param),
            message: redactor.message(&message, request),
            request_id: redactor.id(&request_id),
        }
    }
}

fn of_body(body: &[u8]) -> ProviderError {
    let body = body.trim_ascii();
    let only = |message: &str| ProviderError { message: cut(message.trim(), EXCERPT_BYTES_MAX), ..Default::default() };
    match body {
        [b'{' | b'"', ..] | [b'[', b'{' | ..=b' ', ..] => of_json(body, true),
        [b'<', ..] => only(title(body).unwrap_or_default()),
        _ => {
            // JSON may follow some words, or the name of an event's field.
            let (words, rest) = body.split_at(memchr::memchr2(b'{', b'<', body).unwrap_or(body.len()));
            let inner = Some(of_json(rest, true)).filter(|inner| !inner.message.is_empty());
            inner.unwrap_or_else(|| only(str::from_utf8(words).unwrap_or_default()))
        }
    }
}

fn title(page: &[u8]) -> Option<&str> {
    let start = memmem::find(&page.to_ascii_lowercase(), b"<title")?;
    let inner = page[start..].split(|byte| *byte == b'>').nth(1)?;
    str::from_utf8(inner.split(|byte| *byte == b'<').next()?).ok()
}

/// The shapes of OpenAI, Anthropic, Google, Bedrock, and servers that are built on FastAPI.
fn of_json(body: &[u8], may_nest: bool) -> ProviderError {
    let whole = Json::new(body);
    let whole = whole.items().next().unwrap_or(whole);
    let [inner, request_id] = whole.pick(["error", "request_id"]);
    let error = if inner.is_object() { inner } else { whole };
    let [kind, status, other_kind, code, param, message, capitalized, detail, metadata] =
        error.pick(["type", "status", "error_type", "code", "param", "message", "Message", "detail", "metadata"]);
    let text = |values: &[Json<'_>]| values.iter().find_map(|value| Some(value.text()?.into_owned()));
    let mut message = text(&[message, capitalized, inner, detail, detail.get("message"), whole])
        .or_else(|| violations(detail))
        .or_else(|| violations(message.get("detail")))
        .or_else(|| unfinished_message(whole.raw()))
        .unwrap_or_default();
    // OpenRouter only says that its provider has failed, and adds that one's error.
    if let Some(raw) = metadata.get("raw").text().filter(|_| may_nest) {
        let nested =
            if raw.starts_with(['{', '[']) { of_json(raw.as_bytes(), false).message } else { raw.into_owned() };
        message.extend([": ", &nested].into_iter().filter(|_| !nested.is_empty()));
    }
    ProviderError {
        kind: text(&[kind, status, other_kind]).filter(|kind| kind != "error").unwrap_or_default(),
        code: text(&[code]).or_else(|| Some(code.count()?.to_string())).unwrap_or_default(),
        param: text(&[param]).unwrap_or_default(),
        message,
        request_id: text(&[request_id]).unwrap_or_default(),
    }
}

/// Pydantic's list of errors, without their `input`.
fn violations(list: Json<'_>) -> Option<String> {
    let sentences = list.items().take(ITEMS_MAX).filter_map(|item| {
        let [place, message] = item.pick(["loc", "msg"]);
        let steps = place.items().filter_map(|step| step.text().or_else(|| Some(step.count()?.to_string().into())));
        Some(format!("{}: {}", steps.collect::<Vec<_>>().join("."), message.text()?))
    });
    Some(sentences.collect::<Vec<_>>().join("; ")).filter(|all| !all.is_empty())
}

/// The beginning of the message in an error that was too large to read, as when it repeats a long prompt.
fn unfinished_message(body: &[u8]) -> Option<String> {
    if json::value_end(body, 0).is_some() {
        return None;
    }
    // A member after an echoed input may be the prompt's own.
    let head = &body[..memmem::find(body, b"\"input\"").unwrap_or(body.len())];
    let start = [&b"\"message\""[..], b"\"msg\""].iter().find_map(|key| Some(memmem::find(head, key)? + key.len()))?;
    let rest = body[start..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
    let rest = &rest[..rest.len().min(OPEN_BYTES_MAX)];
    match json::value_end(rest, 0) {
        Some(end) => Some(Json::new(&rest[..end]).text()?.into_owned()),
        None => {
            // No escape and no word has a space in it.
            let closed = [&rest[..memchr::memrchr(b' ', rest)?], b"\""].concat();
            Some(format!("{} …", Json::new(&closed).text()?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_describes_an_error_is_read() {
        let cases = [
            (
                r#"{"error":{"code":"tool_use_failed","failed_generation":"x","message":"No.","type":"bad","param":"a"}}"#,
                ["bad", "tool_use_failed", "a", "No."],
            ),
            (r#"[{"error":{"code":404,"message":"Gone.","status":"NOT_FOUND"}}]"#, ["NOT_FOUND", "404", "", "Gone."]),
            (r#"{"type":"error","message":"Busy."}"#, ["", "", "", "Busy."]),
            (r#"{"error":"Too long","error_type":"validation"}"#, ["validation", "", "", "Too long"]),
            (r#"{"detail":"No model."}"#, ["", "", "", "No model."]),
            (r#"{"detail":[{"loc":["body",0],"msg":"Missing","input":"x"}]}"#, ["", "", "", "body.0: Missing"]),
            (
                r#"{"error":{"message":"Failed","metadata":{"raw":"{\"message\":\"Why\"}"}}}"#,
                ["", "", "", "Failed: Why"],
            ),
            (r#"{"error":{"message":"It has \"no\" end \u00"#, ["", "", "", "It has \"no\" end …"]),
            ("event: error\ndata: {\"error\":{\"message\":\"Late\"},\"more\":\"x\"}\n\n", ["", "", "", "Late"]),
            ("<html><TITLE lang=en>502 Bad Gateway</TITLE><p>x</p>", ["", "", "", "502 Bad Gateway"]),
            ("upstream connect error\n", ["", "", "", "upstream connect error"]),
            (r#"{"echo":{"message":"x"}}"#, [""; 4]),
            ("<p>x</p>", [""; 4]),
            ("", [""; 4]),
        ];
        for (body, expected) in cases {
            let ProviderError { kind, code, param, message, .. } = of_body(body.as_bytes());
            assert_eq!([kind, code, param, message], expected, "{body}");
        }
        assert_eq!(of_body(b"\x1f\x8b\x08\xff"), ProviderError::default());
    }
}
