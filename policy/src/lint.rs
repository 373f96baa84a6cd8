//! Warnings about expressions and modules outside of policies. Those of a policy are in [`crate::Policy::warnings`].

use crate::{Error, compile, parse, rego::Module};

/// What a text of a manifest is.
#[derive(Debug, Clone, Copy)]
pub enum Language {
    /// A CEL expression.
    Cel,
    /// A Rego module with the rule `match`.
    RegoCondition,
    /// A Rego module with the rule `result`.
    RegoValue,
}

/// What compiles in `text`, but may not do what its author thinks. There are none if it doesn't compile.
pub fn warnings(text: &str, language: Language, path: &str) -> Vec<Error> {
    let of_module = |entry| Ok(Module::compile(text, entry, path).map_or(Vec::new(), |module| module.warnings(path)));
    let compile = || match language {
        Language::Cel => compile::expression(text, path).map(|lowered| lowered.warnings),
        Language::RegoCondition => of_module(compile::CONDITION),
        Language::RegoValue => of_module(compile::VALUE),
    };
    // Only patterns cause warnings in CEL, and compiling starts a thread.
    if matches!(language, Language::Cel) && !text.contains("matches") {
        return Vec::new();
    }
    parse::on_deep_stack(path, compile).unwrap_or_default()
}
