//! Requests for files and batches of the Service `ai`. They lack a token.

use serde_json::{Value, json};

use super::super::{
    http::{Call, post},
    llm::ask::{Ask, post_json},
};

/// OpenAI's file of these requests.
pub fn lines(asks: &[Ask]) -> String {
    let line = |(index, ask): (usize, &Ask)| {
        json!({ "custom_id": format!("r{index}"), "method": "POST", "url": ask.path(), "body": ask.body() }).to_string()
    };
    asks.iter().enumerate().map(|ask| line(ask) + "\n").collect()
}

/// An upload with these parts.
pub fn form(parts: &[(&str, &[u8])]) -> Call {
    let mut body = Vec::new();
    for (name, value) in parts {
        let more = if *name == "file" { "; filename=\"a.jsonl\"\r\nContent-Type: text/plain" } else { "" };
        let head = format!("--boundary\r\nContent-Disposition: form-data; name=\"{name}\"{more}\r\n\r\n");
        body.extend([head.as_bytes(), value, b"\r\n"].concat());
    }
    body.extend(b"--boundary--\r\n");
    post("ai", "/v1/files", body).header("Content-Type", "multipart/form-data; boundary=boundary")
}

pub fn upload(purpose: &str, content: impl AsRef<[u8]>) -> Call {
    form(&[("purpose", purpose.as_bytes()), ("file", content.as_ref())])
}

/// Creates OpenAI's batch of Chat requests.
pub fn create(file_id: &str) -> Call {
    let body = json!({ "input_file_id": file_id, "endpoint": "/v1/chat/completions", "completion_window": "24h" });
    post_json("ai", "/v1/batches", body.to_string())
}

/// Creates Anthropic's batch.
pub fn create_inline(asks: &[Ask]) -> Call {
    let request = |(index, ask): (usize, &Ask)| json!({ "custom_id": format!("r{index}"), "params": ask.body() });
    let requests: Value = asks.iter().enumerate().map(request).collect();
    post_json("ai", "/v1/messages/batches", json!({ "requests": requests }).to_string())
}
