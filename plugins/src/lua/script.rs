//! Compiles the text of a script to bytecode.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, Weak},
    thread,
};

use mlua::chunk::Compiler;
use parking_lot::Mutex;
use regex::Regex;

use super::local_hooks;

/// The compiler recurses, up to 1 000 levels.
const STACK_BYTES: usize = 32 << 20;

/// Scripts in use, by their texts. Plugins with the same text share bytecode and VMs.
static IN_USE: LazyLock<Mutex<HashMap<String, Weak<Script>>>> = LazyLock::new(Mutex::default);

static GOTO: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)\bgoto\s+\w|::\s*\w+\s*::").expect("the pattern is valid"));
static BODY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?-u)\bhttp["'\]]*[.\["']+body\b"#).expect("the pattern is valid"));
static BODY_MAP: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?-u)[."']bodyMap\b"#).expect("the pattern is valid"));

/// A compiled script.
pub struct Script {
    pub bytecode: Vec<u8>,
    /// Whether the text names `http.body` of `ctx`, which is there only if it was buffered before.
    pub names_body: bool,
    /// The same for `bodyMap`.
    pub names_body_map: bool,
    /// Whether it names `getResponseBody`.
    pub reads_response: bool,
}

impl Script {
    /// Compiles a text, or finds it among those in use. The error is a sentence that begins with `line N: `.
    pub fn of(text: &str) -> Result<Arc<Self>, String> {
        if let Some(script) = IN_USE.lock().get(text).and_then(Weak::upgrade) {
            return Ok(script);
        }
        let bytecode = compile(local_hooks::repaired(text).as_deref().unwrap_or(text), &Compiler::new())?;
        let script = Arc::new(Self {
            bytecode,
            names_body: BODY.is_match(text),
            names_body_map: BODY_MAP.is_match(text),
            reads_response: text.contains("getResponseBody"),
        });
        let mut in_use = IN_USE.lock();
        if in_use.len() == in_use.capacity() {
            in_use.retain(|_, script| script.strong_count() > 0);
        }
        in_use.insert(text.to_owned(), Arc::downgrade(&script));
        Ok(script)
    }
}

pub fn compile(text: &str, compiler: &Compiler) -> Result<Vec<u8>, String> {
    // Luau takes a NUL for the end of the text, and would drop the rest silently.
    if let Some(index) = text.lines().position(|line| line.contains('\0')) {
        return Err(format!("line {}: a NUL character; write `\\0`", index + 1));
    }
    // The directive could turn on inlining and unrolling, whose output has no useful bound.
    if let Some(index) = text.lines().position(|line| line.contains("--!optimize")) {
        return Err(format!("line {}: `--!optimize` is not supported; remove it", index + 1));
    }
    let compiled = thread::scope(|scope| {
        let builder = thread::Builder::new().name("lua-compile".to_owned()).stack_size(STACK_BYTES);
        let work = || compiler.compile(text).map_err(|error| explain(&error, text));
        builder.spawn_scoped(scope, work).ok()?.join().ok()
    });
    compiled.unwrap_or_else(|| Err("there is no thread to compile the script; try again".to_owned()))
}

fn explain(error: &mlua::Error, text: &str) -> String {
    let mlua::Error::SyntaxError { message, .. } = error else { return error.to_string() };
    let Some((Ok(line), message)) = message.split_once(": ").map(|(line, rest)| (line.parse::<usize>(), rest)) else {
        return message.clone();
    };
    if text.lines().nth(line.saturating_sub(1)).is_some_and(|source| GOTO.is_match(source)) {
        return format!("line {line}: `goto` and labels are not supported; use `continue`, `break` or a function");
    }
    // Luau reports the end of the text on the line after the last.
    format!("line {}: {message}", line.min(text.lines().count()))
}
