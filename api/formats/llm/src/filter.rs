//! The members of a request that set a provider's own filter or privacy.

use crate::json::{Json, repeated, resembled};

/// As their providers spell them.
pub const NAMES: [&str; 8] = [
    "guardrailConfig",
    "safetySettings",
    "modelArmorConfig",
    "safe_prompt",
    "guardrails",
    "safety_model",
    "safety_mode",
    "provider",
];

/// Which of the [`NAMES`] a server may take this one for.
pub fn place(name: &str) -> Option<usize> {
    resembled(name.as_bytes(), NAMES)
}

/// Whether a member asks for a protection. Many send one only to switch it off.
pub fn restricts(name: &str, value: Json<'_>) -> bool {
    let is_off = |value: Json<'_>| {
        value.text().is_some_and(|word| matches!(&*word.to_ascii_uppercase(), "OFF" | "NONE" | "BLOCK_NONE"))
    };
    place(name).is_some_and(|place| match NAMES[place] {
        "safetySettings" => !repeated(value).all(|setting| is_off(setting.get("threshold"))),
        "provider" => {
            value.get("zdr").raw() == b"true" || value.get("data_collection").text().as_deref() == Some("deny")
        }
        _ => value.raw() != b"false" && !is_off(value),
    })
}
