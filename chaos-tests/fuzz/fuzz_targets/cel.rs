//! An expression in CEL that passes the scan's bounds never reaches the parser's own limit or the end of its stack, and brackets
//! around it don't change its value.

#![no_main]

use std::panic;

use libfuzzer_sys::fuzz_target;
use octelium_policy::{Budget, Context, Expression, Value};

/// Less than a decision has, for more runs.
const UNITS: u64 = 50_000;

fuzz_target!(init: allow_panics_of_parser(), |text: &str| {
    let Some(value) = evaluate(text) else { return };
    if let Some(in_brackets) = evaluate(&format!("({text}\n)")) {
        assert_eq!(in_brackets, value);
    }
});

/// The compiler catches those of the library's parser, but the fuzzer's hook would abort before that.
fn allow_panics_of_parser() {
    let abort = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let file = info.location().map_or("", |location| location.file());
        if !["/cel-", "/antlr4rust-"].iter().any(|package| file.contains(package)) {
            abort(info);
        }
    }));
}

/// The result is a text, so that NaN equals itself. `None` if the expression is refused.
fn evaluate(text: &str) -> Option<String> {
    let expression = Expression::compile(text, "at").inspect_err(|errors| {
        let is_beyond_scan = ["Recursion limit", "the compiler failed"].map(|it| errors[0].message.starts_with(it));
        assert_eq!(is_beyond_scan, [false; 2], "{errors:?}");
    });
    let expression = expression.ok()?;

    let attrs = Value::map([("text", Value::string("a/b"))]);
    Some(format!("{:?}", expression.evaluate(&Context::new(1), Some(&attrs), &mut Budget::of(UNITS))))
}
