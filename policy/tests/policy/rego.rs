//! Modules in Rego: values, decisions and bounds.

use std::sync::Arc;

use octelium_policy::{
    Budget, Condition, Context, Effect, EvalError, Expression, Origin, Plan, Policy, Reason, could_allow, decide,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::support::{World, generated, world, yaml};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    rego: String,
    is: Option<Json>,
    fails: Option<String>,
    refused: Option<String>,
    reads: Option<String>,
}

fn compile(rules: &str) -> Result<Expression, String> {
    Expression::compile_rego(&format!("package octelium.eval\n{rules}"), "at").map_err(|errors| errors[0].to_string())
}

/// Evaluates on half of a worker's stack.
fn evaluate(expression: &Expression, world: &World) -> Result<Json, EvalError> {
    let run = || expression.evaluate(&world.context(), None, &mut Budget::new()).map(|value| value.to_json());
    let small = std::thread::Builder::new().stack_size(1 << 20);
    std::thread::scope(|scope| small.spawn_scoped(scope, run).unwrap().join().unwrap())
}

fn result(rules: &str) -> Result<Json, EvalError> {
    evaluate(&compile(rules).unwrap(), &world())
}

fn condition(rules: &str) -> Json {
    json!({ "opa": { "inline": format!("package octelium.condition\n{rules}") } })
}

fn policy(rules: &[(&str, &str)]) -> Arc<Policy> {
    let rules: Vec<_> =
        rules.iter().map(|(effect, rules)| json!({ "effect": effect, "condition": condition(rules) })).collect();
    let spec = generated(&json!({ "attrs": { "attr1": "val1" }, "rules": rules }));
    Arc::new(Policy::compile(&spec, Origin::BuiltIn("test".into()), "spec").unwrap())
}

fn check(case: &Case, world: &World) -> Result<(), String> {
    let has = |error: String, part: &Option<String>| {
        part.as_ref().filter(|part| error.contains(*part)).map(drop).ok_or(error)
    };
    let expression = match compile(&case.rego) {
        Ok(expression) => expression,
        Err(error) => return has(error, &case.refused),
    };
    let reads = format!("{:#?}", expression.reads());
    let reads: Vec<_> = reads.lines().filter_map(|line| line.trim().strip_suffix(": true,")).collect();
    if case.reads.as_ref().is_some_and(|expected| *expected != reads.join(" ")) {
        return Err(format!("reads {reads:?}"));
    }
    match evaluate(&expression, world) {
        Ok(value) if Some(&value) == case.is.as_ref() => Ok(()),
        Ok(value) => Err(format!("is {value}")),
        Err(error) => has(error.to_string(), &case.fails),
    }
}

#[test]
fn modules_give_what_their_cases_say() {
    let (cases, world) = (yaml::<Vec<Case>>("rego.yaml"), world());
    let wrong: Vec<_> = cases.iter().filter_map(|case| Some((&case.rego, check(case, &world).err()?))).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn p_r01_p_r02_only_the_rule_match_decides() {
    for (kind, effect) in [("HUMAN", Effect::Allow), ("WORKLOAD", Effect::Deny)] {
        let rules = format!(
            r#"allow := true match if {{ input.ctx.user.spec.type == "{kind}"; input.attrs.attr1 == "val1" }}"#
        );
        assert_eq!(decide([&*policy(&[("ALLOW", &rules)])].into_iter(), &world().context()).effect, effect);
    }
}

#[test]
fn p_r06_error_denies_in_a_deny_rule_and_allows_nothing() {
    let world = world();
    for (rules, error) in
        [(r#"match := "true""#, EvalError::NotBool), ("match if lower(1)", EvalError::Builtin("lower"))]
    {
        let denied = decide([&*policy(&[("DENY", rules), ("ALLOW", "match := true")])].into_iter(), &world.context());
        assert_eq!(denied.effect, Effect::Deny);
        assert!(matches!(denied.reason, Reason::PolicyMatch { error: Some(found), .. } if found == error));
        let unmatched = decide([&*policy(&[("ALLOW", rules)])].into_iter(), &world.context());
        assert!(matches!(unmatched.reason, Reason::NoPolicyMatch));
    }
}

#[test]
fn only_an_allow_rule_takes_an_error_of_opa_for_undefined() {
    let decision = |spec: Json| {
        let policy = Policy::compile(&generated(&spec), Origin::BuiltIn("test".into()), "spec").unwrap();
        decide([&policy].into_iter(), &world().context())
    };
    let allow = |condition: Json| decision(json!({ "rules": [{ "effect": "ALLOW", "condition": condition }] }));
    let (failing, always) = (condition(r#"match if io.jwt.decode("null")"#), json!({ "matchAny": true }));
    let negated = condition(r#"match if not io.jwt.decode("null")"#);
    for (condition, effect) in [
        (condition(r#"match if io.jwt.decode("null") match if true"#), Effect::Allow),
        (negated.clone(), Effect::Allow),
        (json!({ "any": { "of": [failing, always] } }), Effect::Allow),
        (json!({ "none": { "of": [failing] } }), Effect::Deny),
        // OPA has a result for these calls.
        (condition(r#"match if not base64.decode("/w==")"#), Effect::Deny),
        (condition(r#"match if not regex.match(concat("", [`\pL`, "{1000}"]), "a")"#), Effect::Deny),
    ] {
        assert_eq!(allow(condition.clone()).effect, effect, "{condition}");
    }
    assert_eq!(allow(failing).failure.unwrap().error, EvalError::Builtin("io.jwt.decode"));
    let rules = ["DENY", "ALLOW"].map(|effect| json!({ "effect": effect, "condition": always }));
    let ignoring = json!({ "rules": rules, "enforcementRules": [{ "effect": "IGNORE", "condition": negated }] });
    assert!(matches!(decision(ignoring).reason, Reason::PolicyMatch { .. }));
}

#[test]
fn warnings_name_hidden_reads_of_the_body_and_patterns_that_opa_rejects() {
    for (rules, warning) in [
        (r#"match if object.get(input, ["ctx", "request", "http", "path"], "")"#, None),
        ("match if input.ctx.request.http.bodyMap.admin", None),
        ("match if { http := input.ctx.request.http; http.path }", None),
        ("match if count(input.ctx.request.http)", Some("2:16: using `input.ctx.request.http` as a whole reads")),
        (r#"match if object.get(input, "typo", 1)"#, Some("using `input` as a whole reads")),
        ("match if true with input as 1", Some("`with` reads request bodies")),
        (r#"match if regex.match("a**", "a")"#, Some("isn't valid in RE2")),
        (r#"match if glob.match("[a-z0-9]", [], "a")"#, Some("the glob is invalid")),
    ] {
        let found: Vec<_> = policy(&[("DENY", rules)]).warnings().iter().map(ToString::to_string).collect();
        assert_eq!(found.len(), usize::from(warning.is_some()), "{rules}: {found:?}");
        assert!(warning.is_none_or(|warning| found[0].contains(warning)), "{rules}: {found:?}");
    }
}

#[test]
fn p_r07_same_rules_serve_as_condition_and_as_value() {
    let rules = "match := true\nresult := 7";
    let compiled = Condition::compile(&generated(&condition(rules)), "at").unwrap();
    assert_eq!(compiled.evaluate(&Context::new(0), None, &mut Budget::new()), Ok(true));
    assert_eq!(result(rules), Ok(json!(7)));
    let errors = Expression::compile_rego(&format!("package octelium.condition\n{rules}"), "at").unwrap_err();
    assert_eq!(errors[0].to_string(), "at:1:1: the package must be `octelium.eval`");
}

#[test]
fn unread_body_is_an_error_once_a_module_gets_to_it() {
    let rules = r#"result if { input.ctx.request.http.method == "POST"; not input.ctx.request.http.bodyMap.admin }"#;
    for (method, error) in [("POST", EvalError::Unread), ("GET", EvalError::Missing)] {
        let world = World::new(&json!({ "request": { "method": method, "unread": true } }));
        assert_eq!(evaluate(&compile(rules).unwrap(), &world), Err(error));
    }
}

#[test]
fn plans_and_lists_agree_with_decisions() {
    // Each with the steps of its plan as the only ALLOW rule, and whether that rule could allow.
    let modules = [
        (r#"match if input.ctx.user.metadata.name == "john""#, 1, true),
        (r#"match if input.ctx.user.metadata.name == "jane""#, 0, false),
        (r#"match if { input.ctx.user.metadata.name == "jane"; input.ctx.request.ip }"#, 0, false),
        (r#"match if input.ctx.request.http.method == "GET""#, 1, true),
        (r#"match if not input.ctx.request.http.method == "GET""#, 1, true),
        ("match if not input.ctx.request", 1, true),
        ("match if time.now_ns() > 5", 1, true),
        ("match if lower(1)", 1, false),
    ];
    let world = world();
    let caller = Context { request: None, ..world.context() };
    let plan = |policy| Plan::new([&policy].into_iter(), &Context { now_unix_nanos: 0, ..caller });
    for (allow, steps, could) in modules {
        let alone = policy(&[("ALLOW", allow)]);
        assert_eq!((could_allow([&*alone].into_iter(), &caller), plan(alone).steps()), (could, steps), "{allow}");
        for (deny, ..) in modules {
            let both = policy(&[("DENY", deny), ("ALLOW", allow)]);
            let decision = decide([&*both].into_iter(), &world.context());
            assert!(decision.effect == Effect::Deny || could_allow([&*both].into_iter(), &caller), "{deny}, {allow}");
            assert_eq!(format!("{:?}", plan(both).decide(&world.context())), format!("{decision:?}"));
        }
    }
}

/// `count` copies of `step`, in which `NEW` is one name and `OLD` the name before it.
fn chain(step: &str, count: usize) -> String {
    (0..count).map(|at| step.replace("NEW", &format!("x{}", at + 1)).replace("OLD", &format!("x{at}")) + "\n").collect()
}

#[test]
fn growing_values_end_with_an_error() {
    for (first, step, error) in [
        (r#""ab""#, r#"NEW := concat("", [OLD, OLD])"#, EvalError::Budget),
        (r#""ab""#, r#"NEW := replace(OLD, "", OLD)"#, EvalError::Budget),
        (r#""ab""#, r#"NEW := concat(OLD, split(OLD, ""))"#, EvalError::Budget),
        (r#""ab""#, r#"NEW := regex.replace(OLD, ".", OLD)"#, EvalError::Budget),
        (r#""aa""#, r#"NEW := strings.replace_n({"a": OLD}, OLD)"#, EvalError::Budget),
        (r#""ab""#, r#"NEW := sprintf("%s%s", [OLD, OLD])"#, EvalError::Budget),
        ("[1]", "NEW := array.concat(OLD, OLD)", EvalError::Budget),
        ("1", "NEW := [OLD, OLD]", EvalError::Budget),
        ("1", r#"[{"a": OLD, "b": OLD}, _] = [NEW, 1]"#, EvalError::Budget),
        ("1", "NEW := [OLD | some _ in [1, 2]]", EvalError::Budget),
        ("1", "NEW := [OLD]", EvalError::Invalid("a value is nested too deeply")),
        ("3", "NEW := OLD * OLD", EvalError::Overflow),
    ] {
        assert_eq!(result(&format!("result if {{ x0 := {first}\n{} }}", chain(step, 170))), Err(error), "{step}");
    }
}

#[test]
fn calls_that_multiply_spend_the_budget() {
    for rules in [
        format!("x0(_) := 1\n{}result := x4(1)", chain("NEW(a) if { OLD(a); OLD(a); OLD(a); OLD(a) }", 4)),
        format!("x0 := 1\n{}result := x8", chain("NEW if { OLD with input as 1; OLD with input as 2 }", 8)),
    ] {
        let (expression, world) = (compile(&rules).unwrap(), world());
        assert_eq!(evaluate(&expression, &world), Ok(json!(true)));
        assert_eq!(expression.evaluate(&world.context(), None, &mut Budget::of(5000)), Err(EvalError::Budget));
    }
}

#[test]
fn depth_overflows_no_stack() {
    assert_eq!(result(&format!("x0 := 1\n{}result := x10", chain("NEW if OLD", 10))), Ok(json!(true)));
    let functions = |count| format!("x0(a) := a\n{}result := x{count}(0)", chain("NEW(a) := OLD(a) + 1", count));
    assert_eq!(result(&functions(10)), Ok(json!(10)));
    assert!(compile(&functions(500)).unwrap_err().contains("depend on each other"));
    let nested = format!("x0(a) := a\n{}result := x10(0)", chain("NEW(a) := [1 | [1 | [1 | OLD(a)]]]", 10));
    assert_eq!(result(&nested), Err(EvalError::Invalid("rules, functions and expressions are nested too deeply")));

    let deep = (0..126).fold(json!(1), |inner, _| json!({ "a": inner }));
    let world = World::new(&json!({ "request": { "bodyMap": deep } }));
    let rules = "b := input.ctx.request.http.bodyMap\nresult := b if { walk(b, [_, 1]); [b] == [b] }";
    assert_eq!(evaluate(&compile(rules).unwrap(), &world), Ok(deep));
}

#[test]
fn module_that_would_grow_when_compiled_is_refused() {
    let backwards: Vec<_> = chain("NEW = [OLD, OLD, OLD]", 250).lines().rev().map(str::to_owned).collect();
    for (body, reason) in [
        (format!("true{}", " with input as 1".repeat(100)), "too many `with`"),
        ("input[_]\n".repeat(1100), "more than 1024 steps"),
        (chain("NEW := 1", 300), "more than 256 variables"),
        (format!("{}\nx0 = 1", backwards.join("\n")), "too complex"),
    ] {
        let error = compile(&format!("result if {{ {body} }}")).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn nested_text_is_refused_without_delay() {
    let forms = [
        ("(", ")"),
        ("[", "]"),
        ("{", "}"),
        ("{1:", "}"),
        ("{", ":1}"),
        ("[1|", "]"),
        ("[1|", ",1]"),
        ("{1|", ",1}"),
        ("{1:1|", ",2:1}"),
        ("[", "|true]"),
        ("[1|some x in ", "]"),
        ("abs(", ")"),
        ("input[", "]"),
        ("- ", ""),
        ("1+", ""),
        ("every x in [] {", "}"),
    ];
    for (open, close) in forms {
        let nested =
            |depth, inner| compile(&format!("result if {{ {}{inner}{} }}", open.repeat(depth), close.repeat(depth)));
        for depth in [7, 14, 28] {
            assert!(nested(depth, "unknown()").is_err(), "{open}");
            assert!(nested(depth, ";").is_err(), "{open}");
        }
        assert!(nested(1000, "1").is_err(), "{open}");
    }
}
