//! Nobody becomes an administrator by accident.

mod keys;
mod kubernetes;
mod manual;

use octelium_api::core::{ListUserOptions, event::Type};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        events::expect,
        teams::{denied, key},
    },
    support::{
        api::Api,
        cluster::Cluster,
        http::get,
        llm::{person, with},
        manifest::{at, inline, only, resource, rule, service},
        shell::shell,
        until,
        upstream::Upstream,
    },
};

const WARNING: &str = "although it doesn't name the control API";
const STAFF: &str = "'staff' in ctx.user.spec.groups";
const API: &str = "ctx.namespace.metadata.name == 'octelium-api'";

fn explicit(is_on: bool) -> Value {
    resource("ClusterConfig", "default", json!({ "authorization": { "explicitAdministrators": is_on } }))
}

fn listing(policies: &[&str]) -> Value {
    json!({ "authorization": { "policies": policies } })
}

async fn warnings(api: &Api, documents: &[Value]) -> String {
    api.apply(documents).await.results.into_iter().flat_map(|result| result.warnings).collect::<Vec<_>>().join("\n")
}

async fn administers(api: &Api) -> bool {
    let users = api.core().list_user(ListUserOptions::default()).await;
    users.is_ok_and(|users| users.get_ref().items.iter().any(|user| user.metadata.as_ref().unwrap().name == "root"))
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Grant {
    Named,
    Accidental,
    None,
}

fn cases() -> Vec<(Grant, Value)> {
    let cel = |text: &str| json!({ "match": text.replace("STAFF", STAFF).replace("API", API) });
    let of = |kind: &str, all: &[Value]| json!({ kind: { "of": all } });
    let elsewhere = "ctx.namespace.metadata.name != 'octelium-api'";
    let conditions = [
        (Grant::Named, cel("STAFF && API")),
        (Grant::Named, cel("'default.octelium-api' == ctx.service.metadata.name")),
        (Grant::Named, cel("ctx.namespace.metadata.name in ['default', 'octelium-api']")),
        (Grant::Named, cel("ctx.namespace.metadata.name in attrs.places")),
        (Grant::Named, cel("API || ctx.service.spec.mode == 'LLM' || ctx.request.http.method == 'GET'")),
        (Grant::Named, cel("ctx.request.grpc.package.startsWith('octelium.')")),
        (Grant::Named, cel("ctx.request.grpc.service == 'MainService'")),
        (Grant::Named, cel("ctx.api.kind != 'Secret'")),
        (Grant::Named, cel("API ? STAFF : false")),
        (Grant::Named, json!({ "not": elsewhere })),
        (Grant::Named, of("all", &[cel("STAFF"), of("none", &[cel(elsewhere)])])),
        (Grant::Accidental, json!({ "matchAny": true })),
        (Grant::Accidental, cel("STAFF")),
        (Grant::Accidental, cel("STAFF || API && ctx.user.metadata.name == 'ops'")),
        (Grant::Accidental, cel("STAFF || !(API)")),
        (Grant::Accidental, cel("STAFF && ctx.user.metadata.name != 'octelium-api'")),
        (Grant::Accidental, cel("ctx.service.metadata.name != 'auth.octelium-api'")),
        (Grant::Accidental, cel("ctx.service.metadata.name.endsWith('-api')")),
        (Grant::Accidental, cel("ctx.service.spec.mode in ['HTTP', 'GRPC']")),
        (Grant::Accidental, cel("ctx.request.grpc.method.startsWith('List')")),
        (Grant::Accidental, cel("!has(ctx.api) || STAFF")),
        (Grant::Accidental, json!({ "not": "ctx.api.kind == 'Secret'" })),
        (Grant::Accidental, json!({ "not": "ctx.request.http.method == 'DELETE'" })),
        (Grant::Accidental, of("any", &[cel("ctx.api.kind == 'Budget'"), cel("STAFF")])),
        (Grant::Accidental, of("none", &[cel("ctx.request.llm.model == 'big'")])),
        (Grant::None, cel("STAFF && !(API)")),
        (Grant::None, cel("STAFF && ctx.request.llm.model != 'big'")),
        (Grant::None, cel("ctx.request.grpc.method == 'SayHello'")),
    ];
    let policy = |condition: Value| json!({ "attrs": { "places": ["octelium-api"] }, "rules": [{ "effect": "ALLOW", "condition": condition }] });
    let enforced = |rules: &[Value]| with(policy(cel("STAFF")), json!({ "enforcementRules": rules }));
    let mut all = Vec::from(conditions.map(|(grant, condition)| (grant, policy(condition))));
    all.extend([
        (Grant::Named, enforced(&[rule("IGNORE", elsewhere)])),
        (Grant::Accidental, enforced(&[rule("IGNORE", "true"), rule("ENFORCE", STAFF)])),
        (Grant::None, enforced(&[rule("IGNORE", API)])),
        (Grant::None, json!({ "rules": [rule("ALLOW", STAFF), rule("DENY", API)] })),
    ]);
    all
}

#[tokio::test]
async fn the_setting_takes_away_exactly_what_is_warned_of() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let sam = api.with(&person(api, "sam", &["staff"]).await);
    api.apply(&[resource("Policy", "tried", json!({})), resource("Group", "staff", listing(&["tried"]))]).await;
    for is_on in [false, true] {
        api.apply(&[explicit(is_on)]).await;
        for (grant, spec) in cases() {
            let is_accident = grant == Grant::Accidental && !is_on;
            let warnings = warnings(api, &[resource("Policy", "tried", spec.clone())]).await;
            assert_eq!(warnings.contains("lets members of Group `staff`"), is_accident, "{spec}: {warnings}");
            assert_eq!(administers(&sam).await, is_accident || grant == Grant::Named, "{spec}, {is_on}");
        }
    }
}

#[tokio::test]
async fn commands_warn_an_event_lists_and_the_setting_locks_nobody_out() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    let run = async |line: &str| shell.run(&line.split(' ').collect::<Vec<_>>()).await;
    let api = &cluster.api;
    let token = person(api, "sam", &["staff"]).await;
    let sam = api.with(&token);
    let later = format!("{STAFF} && now() > timestamp('2100-01-01T00:00:00Z')");
    let policy =
        |name, condition: &str| resource("Policy", name, json!({ "rules": [at(-1, rule("ALLOW", condition))] }));
    let wiki = service("wiki", &upstream.url(), only(&[rule("ALLOW", "false")]));
    assert_eq!(warnings(api, &[policy("staff", STAFF), policy("later", &later), wiki]).await, "");
    for (line, is_warned) in [
        ("create key k1 --user sam --expire-in 1d --policy staff", true),
        ("create key k2 --user sam --expire-in 1d --policy later --budget 1/day", true),
        ("create credential k3 --user sam --policy allow-all", true),
        ("create key k4 --user sam --expire-in 1d --policy staff --without-roles", false),
        ("create key k5 --user sam --expire-in 1d --policy staff,octelium-api-full-access", false),
        ("create key k6 --user sam --expire-in 1d --policy allow-all,octelium-api-read-only", false),
        ("create key k7 --user root --expire-in 1d --policy staff", false),
    ] {
        let run = run(line).await;
        assert!(run.code == 0 && run.errors.contains(WARNING) == is_warned, "{line}: {run:?}");
    }
    expect(api, Type::AccidentalAdministrator, &["Credential k1", "Credential k2", "Credential k3"]).await;
    expect(&sam, Type::AccidentalAdministrator, &[]).await;

    let group = resource("Group", "staff", listing(&["staff", "deny-all"]));
    let everybody = resource("ClusterConfig", "default", json!({ "authorization": inline(&[rule("ALLOW", STAFF)]) }));
    for (command, document) in [("diff", &everybody), ("diff", &group), ("apply", &group)] {
        let run = shell.run_with(&[command, "-"], &[], &document.to_string()).await;
        assert!(format!("{}{}", run.out, run.errors).contains(WARNING), "{run:?}");
    }
    assert!(run("create user tom --type human --group staff").await.errors.contains("lets User `tom` administer"));
    denied(sam.try_apply(&explicit(true).to_string()).await, "this would shut you out");
    assert!(warnings(api, &[explicit(true)]).await.contains("no longer lets User `sam`"));

    expect(api, Type::AccidentalAdministrator, &[]).await;
    let refusal = denied(sam.core().list_user(ListUserOptions::default()).await, "(decision ");
    let id = refusal.split("(decision ").nth(1).unwrap().split(')').next().unwrap();
    let why = until("the record", async || Some(run(&format!("why {id}")).await).filter(|it| it.code == 0)).await;
    assert!(why.out.contains("as `explicitAdministrators` requires"), "{why:?}");
    assert!(run("auth can-i delete budget k2 --as sam").await.out.starts_with("no"));
    assert!(!run("auth who-can administer").await.ok().contains("tom"));
    // The rule still outweighs `deny-all` everywhere else.
    sam.user().get_status(octelium_api::user::GetStatusRequest::default()).await.unwrap();
    assert_eq!(cluster.call(&get("wiki", "/").token(&token)).await.status, 200);
    for (policy, is_named) in
        [("octelium-api-full-access", true), ("octelium-api-read-only", true), ("allow-all", false)]
    {
        assert_eq!(administers(&api.with(&key(api, policy, listing(&[policy])).await.unwrap())).await, is_named);
    }

    api.apply(&[with(explicit(true), json!({ "spec": listing(&["later"]) }))]).await;
    let rescued = cluster.node.control.rescue("a test", true).await.unwrap();
    assert!(administers(&api.log_in(&rescued.token).await).await && !administers(&sam).await);
    let undone = warnings(api, &[resource("ClusterConfig", "default", json!({}))]).await;
    assert!(undone.contains("this turns it off") && undone.contains("lets User `sam`"), "{undone}");
}
