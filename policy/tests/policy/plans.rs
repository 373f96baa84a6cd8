//! A plan decides as plain evaluation does: same effect, same reason, same failure, same point where the budget ends.

use std::sync::{Arc, LazyLock};

use octelium_api::core;
use octelium_policy::{
    Budget, Condition, Context, Decision, Effect, EvalError, Origin, PathIndex, Plan, Policy, Reason, RuleError, Value,
    could_allow, decide, trace,
};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use crate::support::{World, generated, yaml};

/// A policy in the form in which it is written, and compiled.
struct Written {
    name: String,
    spec: core::policy::Spec,
    /// Each condition for itself.
    rules: Vec<Condition>,
    enforcement: Vec<Condition>,
    compiled: Arc<Policy>,
}

fn alone(condition: &Option<core::Condition>) -> Condition {
    Condition::compile(&condition.clone().unwrap_or_default(), "").unwrap()
}

fn written(index: usize, spec: &Json) -> Written {
    let spec = generated::<core::policy::Spec>(spec);
    let name = format!("p{index}");
    let compiled = Policy::compile(&spec, Origin::BuiltIn(name.clone()), "spec");
    let rules = spec.rules.iter().map(|rule| alone(&rule.condition)).collect();
    let enforcement = spec.enforcement_rules.iter().map(|rule| alone(&rule.condition)).collect();
    Written {
        name,
        spec,
        rules,
        enforcement,
        compiled: Arc::new(compiled.unwrap_or_else(|errors| panic!("{errors:?}"))),
    }
}

/// A decision in words.
#[derive(Debug, PartialEq)]
struct Told {
    effect: Effect,
    /// Policy, rule, priority, error.
    by: Option<(String, String, i32, Option<EvalError>)>,
    failure: Option<(String, String, i32, EvalError)>,
}

fn told(decision: &Decision) -> Told {
    let policy = |origin: &Origin| match origin {
        Origin::BuiltIn(name) => name.clone(),
        _ => unreachable!("no such policies here"),
    };
    let by = match &decision.reason {
        Reason::NoPolicyMatch | Reason::Approval { .. } => None,
        Reason::PolicyMatch { rule, error } => Some((policy(&rule.origin), rule.name.clone(), rule.priority, *error)),
        Reason::BudgetExceeded { origin, rule } => {
            let rule = rule.as_ref().map(|rule| rule.name.clone()).unwrap_or_default();
            Some((policy(origin), rule, i32::MAX, Some(EvalError::Budget)))
        }
    };
    let failure = decision
        .failure
        .as_ref()
        .map(|RuleError { rule, error }| (policy(&rule.origin), rule.name.clone(), rule.priority, *error));
    Told { effect: decision.effect, by, failure }
}

/// The rules of §4 of the specification, written down again without any of the compiled policies.
fn plainly(policies: &[Written], ctx: &Context<'_>) -> Told {
    use core::policy::spec::{enforcement_rule, rule};
    let mut budget = Budget::new();
    let mut failure = None;
    // Whether a policy's DENY rules count, and its ALLOW rules.
    let mut enforced: Vec<Option<(bool, bool)>> = policies.iter().map(|_| None).collect();
    for priority in -4..=4 {
        for effect in [rule::Effect::Deny, rule::Effect::Allow] {
            for (policy, enforced) in policies.iter().zip(&mut enforced) {
                let attrs = Value::from_struct(&policy.spec.attrs.clone().unwrap_or_default());
                let mut holds = |condition: &Condition| condition.evaluate(ctx, Some(&attrs), &mut budget);
                let exceeded = |name: &str, failure| Told {
                    effect: Effect::Deny,
                    by: Some((policy.name.clone(), name.to_owned(), i32::MAX, Some(EvalError::Budget))),
                    failure,
                };
                let rules = policy.spec.rules.iter().zip(&policy.rules);
                let rules: Vec<_> =
                    rules.filter(|(rule, _)| rule.effect() == effect && rule.priority == priority).collect();
                if rules.is_empty() || policy.spec.is_disabled {
                    continue;
                }
                if enforced.is_none() {
                    let (mut enforce, mut ignore, mut may_enforce) = (false, false, false);
                    for (rule, condition) in policy.spec.enforcement_rules.iter().zip(&policy.enforcement) {
                        let enforces = rule.effect() == enforcement_rule::Effect::Enforce;
                        if enforce || ignore && !enforces {
                            continue;
                        }
                        match holds(condition) {
                            Err(EvalError::Budget) => return exceeded("", failure),
                            Ok(true) if enforces => enforce = true,
                            Ok(true) => ignore = true,
                            Ok(false) => {}
                            Err(_) => may_enforce |= enforces,
                        }
                    }
                    *enforced = Some((enforce || may_enforce || !ignore, enforce || !ignore));
                }
                let Some((denies, allows)) = *enforced else { unreachable!("it was found out") };
                if !(if effect == rule::Effect::Deny { denies } else { allows }) {
                    continue;
                }
                for (rule, condition) in rules {
                    let error = match holds(condition) {
                        Ok(false) => continue,
                        Ok(true) => None,
                        Err(EvalError::Budget) => return exceeded(&rule.name, failure),
                        Err(error) => Some(error),
                    };
                    match (effect, error) {
                        (rule::Effect::Allow, Some(error)) => {
                            failure.get_or_insert((policy.name.clone(), rule.name.clone(), priority, error));
                        }
                        (effect, error) => {
                            let effect = if effect == rule::Effect::Deny { Effect::Deny } else { Effect::Allow };
                            let by = Some((policy.name.clone(), rule.name.clone(), priority, error));
                            return Told { effect, by, failure };
                        }
                    }
                }
            }
        }
    }
    Told { effect: Effect::Deny, by: None, failure }
}

/// Expressions about the caller, the Service, the request, the time, the policy and nothing; some fail, some are dear.
const EXPRESSIONS: &[&str] = &[
    "true",
    "1 > 2",
    "1 / 0 == 1",
    r#""dev" in ctx.user.spec.groups"#,
    r#""nobody" in ctx.user.spec.groups"#,
    r#"ctx.user.spec.type == "HUMAN""#,
    "ctx.user.spec.attrs.level > 4",
    "ctx.user.spec.attrs.none == 1",
    "ctx.user.spec.attrs.level.x",
    "has(ctx.device)",
    "ctx.device.status.isLocked",
    "ctx.session.status.isBrowser",
    r#"ctx.groups.exists(g, g.metadata.name == "g2")"#,
    r#"ctx.service.spec.mode == "HTTP" && ctx.namespace.metadata.name == "default""#,
    "attrs.flag",
    "attrs.n / 0 == 1",
    r#"ctx.request.http.method == "GET""#,
    r#"ctx.request.http.path.startsWith("/api") && "dev" in ctx.user.spec.groups"#,
    r#"ctx.request.http.path.startsWith("/api") && "nobody" in ctx.user.spec.groups"#,
    r#"ctx.request.http.path.startsWith("/api") || ctx.user.spec.isDisabled"#,
    r#"ctx.request.http.headers["x-custom-header"] == "this-value""#,
    r#"ctx.request.http.headers["x-none"] == "1""#,
    "ctx.request.http.bodyMap.age > 18",
    "int(ctx.request.http.queryParams.id) / 0 == 1",
    "ctx.request.grpc.method == 'Get'",
    r#"now() < timestamp("2026-01-02T04:00:00Z")"#,
    r#"timestamp(ctx.session.spec.expiresAt) > now()"#,
    "json.marshal(ctx).size() > 10",
    // `startsWith` is charged for the whole text, so these can exhaust the budget in little time.
    "cel.bind(l, attrs.list, l.all(a, l.all(b, attrs.text.startsWith('x'))))",
    "cel.bind(l, attrs.list, l.all(a, l.all(b, attrs.text.startsWith('x') || ctx.request.ip == '')))",
];

fn condition() -> impl Strategy<Value = Json> {
    let text = prop::sample::select(EXPRESSIONS);
    let leaf = prop_oneof![
        6 => text.clone().prop_map(|text| json!({"match": text})),
        2 => text.prop_map(|text| json!({"not": text})),
        1 => any::<bool>().prop_map(|any| json!({"matchAny": any})),
        1 => Just(json!({})),
    ];
    leaf.prop_recursive(2, 6, 3, |inner| {
        (prop::sample::select(&["all", "any", "none"][..]), prop::collection::vec(inner, 0..3))
            .prop_map(|(kind, of)| json!({kind: {"of": of}}))
    })
}

fn policy() -> impl Strategy<Value = Json> {
    let rule = (condition(), any::<bool>(), prop_oneof![3 => Just(0), 1 => -4..=4])
        .prop_map(|(condition, deny, priority)| (condition, if deny { "DENY" } else { "ALLOW" }, priority));
    let enforcement = (condition(), any::<bool>())
        .prop_map(|(of, enforce)| json!({"condition": of, "effect": if enforce { "ENFORCE" } else { "IGNORE" }}));
    let rules = prop::collection::vec(rule, 0..5);
    let enforcement = prop_oneof![2 => Just(Vec::new()), 1 => prop::collection::vec(enforcement, 1..3)];
    (rules, enforcement, prop::bool::weighted(0.1), 1_usize..90).prop_map(|(rules, enforcement, disabled, length)| {
        let rules: Vec<Json> = rules
            .into_iter()
            .enumerate()
            .map(|(index, (condition, effect, priority))| {
                json!({"name": format!("r{index}"), "condition": condition, "effect": effect, "priority": priority})
            })
            .collect();
        json!({
            "rules": rules, "enforcementRules": enforcement, "isDisabled": disabled,
            "attrs": {"flag": true, "n": "text", "list": vec![1; length], "text": "x".repeat(128 * length)},
        })
    })
}

const PATHS: &[&str] = &["", "/", "/a", "/a/", "/a/b", "/ab", "/api", "/api/users", "/\u{e4}", "/\u{e4}/b"];

/// What callers send, and when.
fn sent() -> impl Strategy<Value = Json> {
    let method = prop::sample::select(&["GET", "POST", "DELETE"][..]);
    let header = prop::option::of(prop::sample::select(&["this-value", "1", ""][..]));
    let name = prop::sample::select(&["x-custom-header", "x-none"][..]);
    let id = prop::option::of(prop::sample::select(&["0", "7", "x"][..]));
    let now = prop::sample::select(&["2026-01-02T03:04:05Z", "2026-01-02T05:00:00Z"][..]);
    let flags = (any::<bool>(), prop::bool::weighted(0.2));
    (method, prop::sample::select(PATHS), header, name, id, now, flags).prop_map(
        |(method, path, header, name, id, now, (has_body, is_grpc))| {
            let mut request = json!({"ip": "192.0.2.1", "method": method, "path": path, "headers": {}, "query": {}});
            if let Some(header) = header {
                request["headers"][name] = json!([header, "other"]);
            }
            if let Some(id) = id {
                request["query"]["id"] = json!([id]);
            }
            if has_body {
                request["bodyMap"] = json!({"age": 20});
            }
            if is_grpc {
                request["grpc"] = json!({"service": "S", "method": "Get", "package": "p"});
            }
            json!({"request": request, "now": now})
        },
    )
}

static USUAL: LazyLock<Json> = LazyLock::new(|| yaml("world.yaml"));

/// Who sends it; sometimes nobody.
fn caller() -> impl Strategy<Value = Json> {
    let groups = prop::sample::subsequence(vec!["g1", "g2", "dev", "nobody"], 0..4);
    (groups, 0..10, any::<bool>(), prop::bool::weighted(0.8)).prop_map(|(groups, level, is_browser, is_known)| {
        let mut world = USUAL.clone();
        if !is_known {
            return json!({"service": world["service"], "namespace": world["namespace"]});
        }
        let listed = groups.iter().map(|name| json!({"metadata": {"name": name}, "spec": {}}));
        world["groups"] = listed.collect();
        world["user"]["spec"]["groups"] = json!(groups);
        world["user"]["spec"]["attrs"] = json!({"level": level});
        world["session"]["status"]["isBrowser"] = is_browser.into();
        world
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_plan_decides_as_plain_evaluation_does(
        specs in prop::collection::vec(policy(), 0..5),
        callers in prop::collection::vec(caller(), 2),
        requests in prop::collection::vec(sent(), 4),
    ) {
        let policies: Vec<Written> = specs.iter().enumerate().map(|(index, spec)| written(index, spec)).collect();
        let requests: Vec<World> = requests.iter().map(World::new).collect();
        for caller in callers.iter().map(World::new) {
            let known = caller.context();
            let plan = Plan::new(policies.iter().map(|policy| &policy.compiled), &known);
            for world in &requests {
                let sent = world.context();
                let ctx = Context { request: sent.request, now_unix_nanos: sent.now_unix_nanos, ..known };
                let expected = plainly(&policies, &ctx);
                let compiled = policies.iter().map(|policy| &*policy.compiled);
                let simple = decide(compiled.clone(), &ctx);
                prop_assert_eq!(&told(&simple), &expected, "decide: {:?}", specs);
                prop_assert_eq!(&told(&plan.decide(&ctx)), &expected, "plan: {:?}", specs);
                if expected.effect == Effect::Allow {
                    prop_assert!(could_allow(compiled, &Context { request: None, ..ctx }), "left out: {:?}", specs);
                }
            }
        }
    }

    /// The cluster and two teams: a request passes if one of them allows it and none denies it.
    #[test]
    fn no_side_overrides_anothers_denial(
        sides in prop::array::uniform3(prop::collection::vec(policy(), 0..3)),
        caller in caller(),
        requests in prop::collection::vec(sent(), 2),
    ) {
        let alone = sides.each_ref().map(|specs| specs.iter().map(|spec| written(0, spec)).collect::<Vec<_>>());
        let mut all = Vec::new();
        for (policies, team) in alone.iter().zip([None, Some("default"), Some("other")]) {
            all.extend(policies.iter().map(|policy| {
                let compiled = Policy::compile(&policy.spec, Origin::BuiltIn(policy.name.clone()), "spec").unwrap();
                Arc::new(team.into_iter().fold(compiled, Policy::of_team))
            }));
        }
        let (caller, compiled) = (World::new(&caller), all.iter().map(|policy| &**policy));
        let known = caller.context();
        let plan = Plan::new(all.iter(), &known);
        for world in requests.iter().map(World::new) {
            let sent = world.context();
            let ctx = Context { request: sent.request, now_unix_nanos: sent.now_unix_nanos, ..known };
            let decision = decide(compiled.clone(), &ctx);
            prop_assert_eq!(told(&plan.decide(&ctx)), told(&decision), "plan: {:?}", sides);
            prop_assert_eq!(trace(&Vec::from_iter(compiled.clone()), &ctx).effect, Some(decision.effect), "trace: {:?}", sides);
            // The sides share one budget.
            if !matches!(decision.reason, Reason::BudgetExceeded { .. }) {
                let verdicts = alone.iter().map(|policies| plainly(policies, &ctx));
                let effects: Vec<_> = verdicts.filter(|told| told.by.is_some()).map(|told| told.effect).collect();
                let is_allowed = !effects.is_empty() && !effects.contains(&Effect::Deny);
                prop_assert_eq!(decision.effect == Effect::Allow, is_allowed, "decide: {:?}", sides);
            }
            if decision.effect == Effect::Allow {
                prop_assert!(could_allow(compiled.clone(), &Context { request: None, ..ctx }), "left out: {:?}", sides);
            }
        }
    }

    /// As `dynamicConfig` chooses.
    #[test]
    fn an_index_finds_the_condition_that_plain_evaluation_does(
        texts in prop::collection::vec(about_paths(), 0..12),
        requests in prop::collection::vec(sent(), 12),
    ) {
        let conditions: Vec<Condition> = texts
            .iter()
            .map(|of| Condition::compile(&generated::<core::Condition>(of), "").unwrap())
            .collect();
        let index = PathIndex::new(conditions.iter());
        for world in requests.iter().map(World::new) {
            let ctx = world.context();
            let holds = |number: &usize| conditions[*number].evaluate(&ctx, None, &mut Budget::new()) == Ok(true);
            let is_http = ctx.request.is_some_and(|request| request.grpc().is_none());
            let path = ctx.request.map_or("", |request| request.path());
            let mut found = index.candidates(path);
            let found = found.find(|found| is_http && found.holds || holds(&found.number)).map(|found| found.number);
            prop_assert_eq!(found, (0..conditions.len()).find(holds), "{:?} of {:?}", path, texts);
        }
    }
}

/// Conditions that ask for the path, and others.
fn about_paths() -> impl Strategy<Value = Json> {
    let forms = &[
        "PATH.startsWith(TEXT)",
        "PATH == TEXT",
        "TEXT == PATH",
        "PATH != TEXT",
        "!PATH.startsWith(TEXT)",
        "PATH.endsWith(TEXT)",
        "PATH.startsWith(TEXT) && ctx.request.http.method == 'GET'",
        "ctx.request.http.method == 'GET' && PATH == TEXT && PATH.startsWith('/a')",
        "PATH == TEXT || ctx.request.http.method == 'DELETE'",
        "ctx.request.http.method == 'POST'",
        "ctx.request.grpc.http.path.startsWith(TEXT)",
    ][..];
    let leaf = (prop::sample::select(forms), prop::sample::select(PATHS), prop::bool::weighted(0.2)).prop_map(
        |(form, text, is_not)| {
            let text = form.replace("PATH", "ctx.request.http.path").replace("TEXT", &format!("{text:?}"));
            json!({ if is_not { "not" } else { "match" }: text })
        },
    );
    leaf.prop_recursive(1, 3, 3, |inner| {
        (prop::sample::select(&["all", "any", "none"][..]), prop::collection::vec(inner, 0..3))
            .prop_map(|(kind, of)| json!({kind: {"of": of}}))
    })
}

fn plan_of(rules: &[(&str, &str)], world: &World) -> Plan {
    let rules: Vec<Json> =
        rules.iter().map(|(effect, text)| json!({"effect": effect, "condition": {"match": text}})).collect();
    Plan::new([&written(0, &json!({"rules": rules})).compiled].into_iter(), &world.context())
}

/// What a plan leaves to do.
#[test]
fn only_what_depends_on_the_request_or_the_time_is_left() {
    let world = World::new(&yaml("world.yaml"));
    for (rules, left) in [
        (&[("ALLOW", "true")][..], 1),
        (&[("ALLOW", "1 > 2")], 0),
        (&[("ALLOW", r#""nobody" in ctx.user.spec.groups"#)], 0),
        (&[("ALLOW", r#""dev" in ctx.user.spec.groups"#), ("ALLOW", "ctx.request.http.path == '/'")], 1),
        (&[("DENY", "ctx.request.http.path == '/'"), ("ALLOW", "true"), ("ALLOW", "ctx.request.ip == ''")], 2),
        (&[("ALLOW", r#"ctx.request.http.path == "/" && "nobody" in ctx.user.spec.groups"#)], 0),
        (&[("ALLOW", r#"ctx.request.http.path == "/" && "dev" in ctx.user.spec.groups"#)], 1),
        (&[("ALLOW", "now() > timestamp(0)")], 1),
        (&[("DENY", "json.marshal(ctx) == ''"), ("DENY", "has(ctx.device)")], 1),
    ] {
        assert_eq!(plan_of(rules, &world).steps(), left, "{rules:?}");
    }
}

/// Where the caller settles the matter there needn't be a request.
#[test]
fn a_settled_matter_needs_no_request() {
    let world = World::new(&yaml("world.yaml"));
    let plan = plan_of(&[("ALLOW", r#"ctx.request.http.path == "/" || "dev" in ctx.user.spec.groups"#)], &world);
    assert_eq!(plan.decide(&Context { request: None, ..world.context() }).effect, Effect::Allow);
}
