//! The small languages within manifests and policies.

#[path = "../../../../api/files/src/list.rs"]
mod list;

use std::sync::LazyLock;

use octelium_api::{
    Kind, amount,
    manifest::assignment::{self, Assignment},
};
use octelium_policy::{Budget, Context, Expression, Pattern, PatternError, Value};

/// Rego's builtins that read texts. Each of these is true, undefined or an error for any `a` and `b`.
const REGO_FACTS: [&str; 12] = [
    "base64.decode(base64.encode(a)) == a",
    "base64url.decode(base64url.encode(base64url.decode(a))) == base64url.decode(a)",
    "hex.encode(hex.decode(a)) == lower(a)",
    "urlquery.decode(urlquery.encode(a)) == a",
    "urlquery.decode_object(urlquery.encode_object(urlquery.decode_object(a))) == urlquery.decode_object(a)",
    "time.parse_rfc3339_ns(time.format(time.parse_ns(a, b))) == time.parse_ns(a, b)",
    r#"is_string(time.format([1769860800123456789, "Asia/Kathmandu", a]))"#,
    "is_number(time.parse_duration_ns(a))",
    "is_number(to_number(a))",
    "is_number(units.parse_bytes(a))",
    "is_string(sprintf(a, [b, 7, 2.5]))",
    "is_boolean(net.cidr_contains(a, b))",
];

/// An amount is what the standard library reads, once it is plain.
pub fn amount(text: &str) {
    let number = text.replace(['$', ',', '_'], "").parse::<f64>().ok();
    if let Some(plain) = amount::dollars(text) {
        assert_eq!(plain.parse().ok(), number, "{plain}");
    }
    if let Some(size) = amount::bytes(text) {
        assert!(number.is_none_or(|number| number == size as f64) && amount::count(&size.to_string()) == Some(size));
    }
}

/// What `set` and `unset` accept yields a resource that a node can read, and never gives it a name.
pub fn assignment(first: &str, second: &str) {
    let kind = Kind::Service;
    let parse = |text| Assignment::parse(kind, text).or_else(|_| Assignment::unset(kind, text)).ok();
    let assignments: Vec<_> = [first, second].into_iter().filter_map(parse).collect();
    if let Ok(changed) = assignment::apply(kind, &[], &assignments) {
        assert!(kind.decode_strictly(&changed).is_ok_and(|service| service.name().is_empty()));
    }
}

/// The items of a JSON `List` are its documents, and no line is lost.
pub fn list(text: &str) {
    let (Some(stream), Ok(whole)) = (list::items(text), serde_json::from_str::<serde_json::Value>(text)) else {
        return;
    };
    assert!(stream.matches('\n').count() >= text.matches('\n').count());
    let stream = format!("\n{stream}");
    let documents = stream.split("\n--- ").skip(1).map(serde_json::from_str::<serde_json::Value>);
    assert_eq!(documents.collect::<Result<serde_json::Value, _>>().ok().as_ref(), Some(&whole["items"]));
}

/// What RE2's syntax becomes is valid, keeps its meaning within a group, and matches in the same way for all who ask.
pub fn pattern(source: &str, text: &str) {
    let pattern = match Pattern::new(source) {
        Ok(pattern) => pattern,
        // That is also the error for a translation that is invalid. Only counts and Unicode's classes make a short pattern large.
        Err(PatternError::TooBig) => return assert!(source.len() > 40 || source.contains(['{', 'p', 'P'])),
        Err(PatternError::Invalid(_)) => return drop(Pattern::legacy(source)),
    };
    let found = pattern.captures(text).next();
    assert_eq!(pattern.is_match(text), found.is_some());
    if let Ok(grouped) = Pattern::new(&format!("(?:{source})")) {
        assert_eq!((grouped.is_match(text), grouped.groups()), (found.is_some(), pattern.groups()));
    }
    if let Some(found) = found {
        let mut replaced = Vec::new();
        let template = format!("${{0}}$${text}");
        pattern.template(template.as_bytes()).expand(&found, |range| &text.as_bytes()[range], &mut replaced);
        assert!(found.len() <= pattern.groups() && replaced.starts_with(format!("{}$", &found[0]).as_bytes()));
    }
}

pub fn rego(a: &str, b: &str) {
    static MODULES: LazyLock<[Expression; 12]> = LazyLock::new(|| {
        REGO_FACTS.map(|fact| {
            let module = format!("package octelium.eval\na := input.attrs.a\nb := input.attrs.b\nresult := {fact}");
            Expression::compile_rego(&module, fact).expect("it is valid")
        })
    });
    let attrs = Value::map([("a", Value::string(a)), ("b", Value::string(b))]);
    for (module, fact) in MODULES.iter().zip(REGO_FACTS) {
        let result = module.evaluate(&Context::new(0), Some(&attrs), &mut Budget::of(50_000));
        assert_ne!(result, Ok(Value::Bool(false)), "{fact}");
    }
}
