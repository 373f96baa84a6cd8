//! Puts the errors of scripts into words.

use mlua::Error;

/// Luau's message when an allocation fails.
pub const OUT_OF_MEMORY: &str = "not enough memory";
/// Characters of an error that go into the access record.
const SHOWN_MAX: usize = 256;
const TRACEBACK: &str = "\nstack traceback:";

/// The message of an error, without mlua's prefix and traceback.
pub fn message(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => message(cause),
        Error::BadArgument { pos, cause, .. } => format!("bad argument #{pos}: {}", message(cause)),
        Error::FromLuaConversionError { from, to, .. } if to == "string" => format!("expected a string, got {from}"),
        Error::MemoryError(_) => OUT_OF_MEMORY.to_owned(),
        Error::RuntimeError(text) => text.rsplit_once(TRACEBACK).map_or(&**text, |(text, _)| text).to_owned(),
        other => other.to_string(),
    }
}

/// An error that ended a call, with the line of the script that was running.
pub fn describe(error: &Error) -> String {
    let message = message(error);
    let positioned = message.split_once(": ").filter(|(at, _)| at.starts_with("script:") || at.starts_with("prelude:"));
    let shown: String = positioned.map_or(&*message, |(_, text)| text).chars().take(SHOWN_MAX).collect();
    let line = error
        .to_string()
        .lines()
        .find_map(|frame| frame.trim().strip_prefix("script:")?.split(':').next()?.parse::<u32>().ok());
    match line {
        Some(line) => format!("line {line}: {shown}"),
        None => shown,
    }
}
