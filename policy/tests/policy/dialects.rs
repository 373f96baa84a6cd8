//! Compares generated regular expressions with Go's `regexp`, and generated Rego with OPA.
//!
//! Each result must be equal, or an error that no rule takes for a result. The cases come from `cases/dialects.txt`.
//! `DIALECT_SEED` chooses other cases, and `DIALECT_SCALE` multiplies their number.

mod grammar;
mod reference;
mod tokens;

use std::collections::BTreeMap;

use octelium_policy::{
    Budget, Context, Effect, EvalError, Expression, Origin, Pattern, PatternError, Policy, Value, compile_each, decide,
};
use serde_json::{Value as Json, json};

use self::{grammar::Grammar, reference::Reference, tokens::Signer};
use crate::support::generated;

const NOW: i64 = 1_767_225_600_000_000_000;
/// Hides the type of a literal from OPA's compiler.
const OPAQUE: &str = "v(x) := x";
/// OPA's names for the operators that can fail.
const OPERATORS: [(&str, &str); 7] =
    [("plus", "+"), ("minus", "-"), ("mul", "*"), ("div", "/"), ("rem", "%"), ("and", "&"), ("or", "|")];

fn setting(name: &str) -> u64 {
    std::env::var(name).map_or(1, |text| text.parse().unwrap())
}

fn start(cases: u64) -> Option<(Reference, Grammar, u64)> {
    Some((Reference::find()?, Grammar::new(setting("DIALECT_SEED")), cases * setting("DIALECT_SCALE")))
}

fn report(differences: &[String]) {
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

fn evaluate(expression: &Expression, attrs: &Json) -> Result<Json, EvalError> {
    let value = expression.evaluate(&Context::new(NOW), Some(&Value::from_json(attrs)), &mut Budget::new());
    value.map(|value| value.to_json())
}

/// Whether an ALLOW rule takes the error for undefined.
fn is_undefined(error: EvalError) -> bool {
    matches!(error, EvalError::Missing | EvalError::Builtin(_) | EvalError::Overload(_) | EvalError::DivisionByZero)
}

#[test]
fn patterns_match_as_in_go() {
    let Some((reference, mut grammar, count)) = start(600) else { return };
    let cel = Expression::compile("attrs.subjects.map(s, s.matches(attrs.pattern))", "cel").unwrap();
    let rego = "package octelium.eval
        p := input.attrs.pattern
        result := [[regex.match(p, s), groups, replaced, regex.split(p, s)] | some s in input.attrs.subjects
            groups := regex.find_all_string_submatch_n(p, s, -1)
            replaced := regex.replace(s, p, input.attrs.template)]";
    let rego = Expression::compile_rego(rego, "rego").unwrap();
    let mut case = |_| {
        let subjects: Vec<_> = (0..8).map(|_| grammar.expand("subject")).collect();
        json!({ "pattern": grammar.expand("pattern"), "template": grammar.expand("template"), "subjects": subjects })
    };
    let cases: Vec<Json> = (0..count).map(&mut case).collect();
    let (mut differences, mut compared) = (Vec::new(), 0);
    for (index, (case, answer)) in cases.iter().zip(reference.ask(&cases)).enumerate() {
        let found = evaluate(&rego, case);
        let is_equal = match (&found, &answer["value"]) {
            (Ok(found), Json::Array(results)) => {
                compared += 1;
                // CEL compiles the pattern for each subject, which is slow.
                let matches = || Ok(results.iter().map(|result| result[0].clone()).collect());
                *found == answer["value"] && (index % 16 != 0 || evaluate(&cel, case) == matches())
            }
            (Ok(_), _) => false,
            (Err(error), expected) if is_undefined(*error) => expected.is_null() && evaluate(&cel, case).is_err(),
            (Err(EvalError::Budget), _) => true,
            (Err(_), _) => Pattern::new(case["pattern"].as_str().unwrap()).err() == Some(PatternError::TooBig),
        };
        if !is_equal {
            differences
                .push(format!("{case}\n    here: {:?}\n    Go:   {answer}", found.map(|found| found.to_string())));
        }
    }
    report(&differences);
    assert!(compared > count * 3 / 4, "only {compared} of {count} patterns are valid");
}

/// A module whose result shows the value of a call.
fn module(builtin: &str, arguments: &[String]) -> String {
    let list = arguments.join(", ");
    let operator = OPERATORS.iter().find(|(name, _)| *name == builtin);
    let values: Vec<_> = (0..arguments.len()).map(|index| format!("a[{index}]")).collect();
    let call = match (builtin, operator) {
        (_, Some((_, sign))) => values.join(sign),
        // One rule generates a layout and a time that fits it.
        ("time.parse_ns", _) => "time.parse_ns(a[0], a[count(a) - 1])".to_owned(),
        ("walk", _) => "{pair | walk(a[0], pair)}".to_owned(),
        ("rand.intn", _) => "rand.intn(a[0], a[1]) < max([abs(a[1]), 1])".to_owned(),
        ("uuid.rfc4122", _) => "uuid.parse(uuid.rfc4122(a[0]))".to_owned(),
        _ => format!("{builtin}({})", values.join(", ")),
    };
    format!("package octelium.eval\n{OPAQUE}\nresult := [type_name(r), r] if {{ a := v([{list}]); r := {call} }}")
}

/// Compares our JSON with that of `opa/main.go`. Fractions may differ by a rounding, and sets in their order.
fn is_same(ours: &Json, theirs: &Json) -> bool {
    match (ours, theirs) {
        (Json::Number(ours), _) => theirs["number"].as_str().is_some_and(|theirs| {
            let (float, their_float) = (ours.as_f64().unwrap(), theirs.parse().unwrap_or(f64::NAN));
            match (ours.as_i128(), theirs.parse::<i128>()) {
                (Some(ours), Ok(theirs)) => ours == theirs,
                _ => (float - their_float).abs() <= float.abs() * 4.0 * f64::EPSILON,
            }
        }),
        (Json::Array(ours), Json::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(ours, theirs)| is_same(ours, theirs))
        }
        (Json::Array(ours), _) => theirs["set"].as_array().is_some_and(|theirs| {
            ours.len() == theirs.len() && theirs.iter().all(|theirs| ours.iter().any(|ours| is_same(ours, theirs)))
        }),
        (Json::Object(ours), _) => theirs["object"].as_object().is_some_and(|theirs| {
            ours.len() == theirs.len()
                && ours.iter().all(|(key, ours)| theirs.get(key).is_some_and(|its| is_same(ours, its)))
        }),
        _ => ours == theirs,
    }
}

/// The builtins of OPA that a module may call.
fn allowed(reference: &Reference) -> Vec<String> {
    let all: Vec<String> =
        serde_json::from_value(reference.ask(&[json!({ "list": true })])[0]["value"].clone()).unwrap();
    let is_allowed = |name: &String| {
        let errors = Expression::compile_rego(&format!("package octelium.eval\nresult := {name}()"), "").err();
        errors.is_none_or(|errors| errors[0].message.contains("number of arguments"))
    };
    all.into_iter().filter(is_allowed).chain(OPERATORS.map(|(name, _)| name.to_owned())).collect()
}

#[test]
fn every_builtin_computes_as_in_opa() {
    let Some((reference, mut grammar, count)) = start(30) else { return };
    let (builtins, signer) = (allowed(&reference), Signer::new());
    assert!(builtins.len() > 130, "{builtins:?}");
    let mut cases = Vec::new();
    for builtin in &builtins {
        for _ in 0..count {
            let mut arguments = grammar.arguments(builtin);
            if builtin.starts_with("io.jwt.") {
                signer.fill(builtin, &mut arguments, &mut grammar);
            }
            cases.push((builtin, module(builtin, &arguments)));
        }
    }
    let results = compile_each(&cases, |(_, module)| {
        evaluate(
            &Expression::compile_rego(module, "").unwrap_or_else(|errors| panic!("{module}: {errors:?}")),
            &Json::Null,
        )
    });
    // OPA isn't asked what we declined: it has no limits, and would try to list all addresses of `::/0`.
    let (answered, declined): (Vec<_>, Vec<_>) = cases
        .iter()
        .zip(results)
        .partition(|(_, result)| result.as_ref().err().is_none_or(|error| is_undefined(*error)));
    let questions: Vec<_> = answered.iter().map(|((_, module), _)| json!({ "module": module, "now": NOW })).collect();
    let (mut differences, mut values) = (Vec::new(), BTreeMap::<_, u64>::new());
    for (((builtin, module), found), answer) in answered.iter().zip(reference.ask(&questions)) {
        *values.entry(*builtin).or_default() += u64::from(found.is_ok());
        let is_equal = match found {
            Ok(found) => is_same(found, &answer["value"]),
            Err(_) => answer["value"].is_null() && answer["fatal"].is_null(),
        };
        if !is_equal && answer["fatal"] != "panic" {
            let (rule, found) = (module.lines().last().unwrap(), found.as_ref().map(Json::to_string));
            differences.push(format!("{builtin}: {rule}\n    here: {found:?}\n    OPA:  {answer}"));
        }
    }
    report(&differences);
    let untested: Vec<_> = builtins.iter().filter(|name| values.get(name).is_none_or(|count| *count == 0)).collect();
    assert!(untested.is_empty(), "no call of these had a result: {untested:?}");
    println!("{} builtins and operators, {} calls, {} declined", builtins.len(), cases.len(), declined.len());
    assert!(declined.len() < cases.len() / 10);
}

#[test]
fn errors_are_undefined_in_allow_rules_as_in_opa_and_deny_in_deny_rules() {
    let Some((reference, mut grammar, count)) = start(300) else { return };
    let modules: Vec<_> = (0..count).map(|_| format!("{}\n{OPAQUE}", grammar.expand("module"))).collect();
    let question = |rules| json!({ "module": format!("package octelium.eval\n{rules}\nresult := match") });
    let answers = reference.ask(&modules.iter().map(question).collect::<Vec<_>>());
    let decisions = compile_each(&modules, |rules| {
        let condition = json!({ "opa": { "inline": format!("package octelium.condition\n{rules}") } });
        let [allow, deny] = ["ALLOW", "DENY"].map(|effect| json!({ "effect": effect, "condition": condition }));
        [json!([allow]), json!([deny, { "effect": "ALLOW", "condition": { "matchAny": true } }])].map(|rules| {
            let policy = Policy::compile(&generated(&json!({ "rules": rules })), Origin::BuiltIn(String::new()), "");
            decide([&policy.unwrap()].into_iter(), &Context::new(NOW))
        })
    });
    let mut differences = Vec::new();
    for ((rules, answer), [allow, deny]) in modules.iter().zip(answers).zip(decisions) {
        let (holds, is_declined) =
            (answer["value"] == true, allow.failure.as_ref().is_some_and(|at| !is_undefined(at.error)));
        let must_deny = holds || !answer["error"].is_null();
        if !answer["fatal"].is_null()
            || (allow.effect == Effect::Allow) != (holds && !is_declined)
            || must_deny && deny.effect != Effect::Deny
        {
            differences.push(format!("{rules}\n    here: {allow:?}, {:?}\n    OPA:  {answer}", deny.effect));
        }
    }
    report(&differences);
}
