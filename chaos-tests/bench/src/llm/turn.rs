//! A coding agent's turn: its request with the whole history, and the pieces of the model's answer.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::chat::PIECES;

pub const BYTES: usize = 200_000;
const TOOLS: usize = 30;
/// With those that open and end a stream, there are 500 events.
const TEXT_EVENTS: usize = 395;
const ARGUMENT_EVENTS: usize = 100;

/// Source code has an escape for every dozen bytes in JSON, as these functions do.
fn code(seed: usize, functions: usize) -> String {
    let function = |number: usize| {
        let name = ["order", "invoice", "customer", "shipment", "refund"][number % 5];
        format!(
            "def load_{name}_{number}(path, retries={}):\n\t\"\"\"Reads the {name} at \"path\" – or raises.\"\"\"\n\
             \tpattern = re.compile(r\"^\\s*(\\w+)\\s*=\\s*\\\"(.*)\\\"$\")\n\twith open(path, encoding=\"utf-8\") as file:\n\
             \t\trows = [pattern.match(line) for line in file]\n\tif len(rows) > {}:\n\
             \t\traise ValueError(f\"{{path}}: too many rows\\n\")\n\treturn {{\"kind\": \"{name}\", \"rows\": rows}}\n\n\n",
            number % 7,
            number * 37 % 4096,
        )
    };
    (0..functions).map(|index| function(seed * functions + index)).collect()
}

fn tool(number: usize) -> Value {
    let property =
        |kind, what| json!({"type": kind, "description": format!("The {what}. Leave it out for the default.")});
    json!({"type": "function", "function": {
        "name": format!("tool_{number}"),
        "description": "Reads a file of the workspace, and returns its lines with their numbers.\n\
            - Prefer it to \"cat\".\n- Lines of more than 2000 characters are cut.\n- The path must be absolute.",
        "parameters": {"type": "object", "required": ["path"], "additionalProperties": false, "properties": {
            "path": property("string", "absolute path of the file"),
            "offset": property("integer", "number of the first line"),
            "limit": property("integer", "number of lines"),
        }},
    }})
}

/// The model has read one file after the other. The system prompt begins with `word`.
pub fn body(word: &str, model: &str, bytes_min: usize) -> String {
    let system = format!("{word} {}", "You are a coding agent. Read before you edit, and run the tests.\n".repeat(80));
    let mut messages = vec![
        json!({"role": "system", "content": system}),
        json!({"role": "user", "content": "Find out why the \"load\" functions are slow, and fix them."}),
    ];
    let tools = Value::from_iter((0..TOOLS).map(tool));
    loop {
        let history = Value::from(messages.as_slice());
        let body =
            format!(r#"{{"messages":{history},"model":"{model}","max_tokens":8192,"stream":true,"tools":{tools}}}"#);
        if body.len() >= bytes_min {
            return body;
        }
        let (step, id) = (messages.len() / 2, format!("call_{:024}", messages.len()));
        let arguments = json!({"path": format!("/src/shop/module_{step}.py"), "limit": 200}).to_string();
        let function = json!({"name": format!("tool_{}", step % TOOLS), "arguments": arguments});
        let calls = json!([{"id": id, "type": "function", "function": function}]);
        messages.push(json!({"role": "assistant", "content": "I'll read the next module.", "tool_calls": calls}));
        messages.push(json!({"role": "tool", "tool_call_id": id, "content": code(step, 10)}));
    }
}

/// Cuts a text into so many tokens of four characters, each as a JSON string.
fn tokens(text: &str, count: usize) -> Vec<String> {
    let characters: Vec<_> = text.chars().collect();
    characters.chunks(4).take(count).map(|token| Value::from(String::from_iter(token)).to_string()).collect()
}

/// The answer's text: code, and then the pieces that every response must have.
pub static TEXT: LazyLock<Vec<String>> = LazyLock::new(|| {
    let pieces = PIECES.iter().map(|piece| format!("\"{piece}\""));
    tokens(&code(0, 10), TEXT_EVENTS - PIECES.len()).into_iter().chain(pieces).collect()
});

/// The arguments of the tool that the answer calls.
pub static ARGUMENTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let path: String = code(1, 1).chars().take(3 * ARGUMENT_EVENTS).collect();
    let arguments = format!("{:width$}", json!({"path": path}).to_string(), width = 4 * ARGUMENT_EVENTS);
    tokens(&arguments, ARGUMENT_EVENTS)
});
