//! A Rego module is refused with a place, or evaluates within its budget, and to the same result at the same cost without the
//! parts of `ctx` that it is said not to read.
//!
//! The text is a module without its package, then a line `---`, then what it gets as `input.attrs.text`.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_policy::{Budget, Context, EvalError, Expression, Value};

/// Less than a decision has, for more runs.
const UNITS: u64 = 50_000;

fuzz_target!(|text: &str| {
    let (rules, text) = text.split_once("\n---\n").unwrap_or((text, ""));
    let module = match Expression::compile_rego(&format!("package octelium.eval\n{rules}"), "at") {
        Ok(module) => module,
        Err(errors) => return assert!(errors[0].line > 0, "{errors:?}"),
    };
    let attrs = Value::map([("text", Value::string(text.trim_end()))]);
    let user =
        Value::from_json(&serde_json::json!({ "metadata": { "name": "john" }, "spec": { "groups": ["a", "b"] } }));
    let evaluate = |has_user: bool, now_unix_nanos| {
        let context = Context { user: has_user.then_some(&user as _), ..Context::new(now_unix_nanos) };
        let mut budget = Budget::of(UNITS);
        (module.evaluate(&context, Some(&attrs), &mut budget), budget.left())
    };
    let (whole, reads) = (evaluate(true, 1), module.reads());
    assert!(reads.request || whole.0 != Err(EvalError::Unknown), "it reads the request");
    if !reads.now {
        assert_eq!(evaluate(reads.user, 2), whole);
    }
});
