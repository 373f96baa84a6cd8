//! A cluster changes its edition only on purpose, and without locking anybody out.

use octelium_api::{compose, control::ApplyRequest, core::GetClusterConfigRequest, level};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::teams::{Teams, denied, invalid, key, team, token},
    support::{
        api::{Api, by_name, deletion, soon_over},
        cluster::Cluster,
        http::get,
        llm::{person, with},
        manifest::{inline, read, resource, rule, workload},
        shell::{Shell, shell},
    },
};

const UNGUARDED: &str = "ctx.request.http.headers['x-env'] != 'test'";

pub fn config(spec: Value) -> Value {
    resource("ClusterConfig", "default", spec)
}

pub fn listing(policy: &str) -> Value {
    json!({ "authorization": { "policies": [policy] } })
}

pub fn key_of(user: &str, name: &str, more: Value) -> Value {
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    resource("Credential", name, with(json!({ "type": "API_KEY", "user": user, "expiresAt": end.to_string() }), more))
}

fn user_for_key(name: &str) -> Value {
    with(workload(name), json!({ "metadata": { "annotations": { (compose::KEY_USER): "true" } } }))
}

/// `None` if the caller may not read it.
async fn edition(api: &Api) -> Option<u32> {
    Some(api.core().get_cluster_config(GetClusterConfigRequest::default()).await.ok()?.into_inner().spec?.edition)
}

/// Both outputs of a command that succeeds.
async fn run(shell: &Shell<'_>, line: &str) -> String {
    let passphrase = [("OCTELIUM_BACKUP_PASSPHRASE", "a passphrase of some length")];
    let done = shell.run_with(&Vec::from_iter(line.split(' ')), &passphrase, "").await;
    done.errors.clone() + &done.ok()
}

#[tokio::test]
async fn the_previews_commands_keep_every_administrator_and_only_a_number_goes_back() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let api = &cluster.api;
    let sam = api.with(&person(api, "sam", &["staff"]).await);
    let deploy = api.with(&key(api, "deploy", listing("octelium-api-full-access")).await.unwrap());
    let owner = api.with(&key(api, "owner", json!({})).await.unwrap());
    let old_rule = json!({ "rules": [rule("DENY", UNGUARDED)] });
    api.apply(&[
        resource("Group", "staff", listing("allow-all")),
        team("red", json!({ "owners": { "groups": [], "users": ["owner"] } })),
        resource("Policy", "old", old_rule),
        resource("Service", "wiki", json!({ "upstream": "127.0.0.1:9", "allow": {} })),
    ])
    .await;
    run(&shell, &format!("backup {}", shell.path("first"))).await;

    let refusal = denied(api.try_apply(&config(json!({ "edition": 2 })).to_string()).await, "--force");
    assert_eq!(refusal.matches("no way left").count(), 3, "{refusal}");
    let preview = run(&shell, "check edition").await;
    assert!(
        preview.contains("Policy `old` keeps a rule") && preview.contains("wiki.default spec.allow.users+=sam"),
        "{preview}"
    );
    assert_eq!(edition(api).await, Some(0));

    let remedies = preview.lines().filter(|line| line.contains("no way left")).flat_map(|line| line.split('`'));
    for command in remedies.filter_map(|text| text.strip_prefix("octeliumctl ")) {
        run(&shell, command).await;
    }
    run(&shell, "set clusterconfig spec.edition=2").await;
    assert_eq!([edition(&sam).await, edition(&deploy).await], [Some(2); 2]);

    let history = run(&shell, "history").await;
    let switch = history.lines().nth(1).unwrap().split(' ').next().unwrap();
    let rollback = shell.run(&["rollback", switch, "--yes"]).await;
    assert!(rollback.errors.contains("spec.edition=1"), "{rollback:?}");
    owner.apply(&[workload("bot.red")]).await;
    assert_eq!(api.apply(&[config(json!({}))]).await.index, 0);
    let mut stored = api.core().get_cluster_config(GetClusterConfigRequest::default()).await.unwrap().into_inner();
    stored.spec = Some(Default::default());
    api.core().update_cluster_config(stored).await.unwrap();
    assert_eq!(edition(api).await, Some(2));

    let edited = |rules: &[Value]| resource("Policy", "old", json!({ "rules": rules }));
    api.apply(&[edited(&[rule("DENY", "false"), rule("DENY", UNGUARDED)])]).await;
    invalid(api, &edited(&[rule("DENY", &UNGUARDED.replace("test", "dev"))]), "spec.rules[0].condition.match").await;
    api.apply(&[edited(&[])]).await;
    let restored = run(&shell, &format!("restore {} --yes", shell.path("first"))).await;
    assert!(restored.contains("stays in edition 2"), "{restored}");
    assert_eq!(edition(api).await, Some(2));

    run(&shell, &format!("backup {}", shell.path("second"))).await;
    assert!(run(&shell, "set clusterconfig spec.edition=1").await.contains("goes back to edition 1"));
    assert_eq!(edition(&sam).await, Some(1));
    run(&shell, &format!("restore {} --yes --force", shell.path("second"))).await;
    assert_eq!([edition(api).await, edition(&sam).await], [Some(2), None]);
}

#[tokio::test]
async fn a_new_cluster_of_edition_2_keeps_keys_and_clients_within_bounds() {
    let teams = Teams::on(Cluster::with(Settings { edition: Some(2), ..Settings::default() }).await).await;
    assert_eq!(edition(&teams.cluster.api).await, Some(2));
    grants_end_with_their_service(&teams).await;
    an_owner_gains_nothing_by_a_key(&teams).await;
    older_clients_drop_no_restriction(&teams.cluster.api).await;
}

async fn grants_end_with_their_service(Teams { cluster, search, .. }: &Teams) {
    let api = &cluster.api;
    let wiki = [resource("Service", "wiki", json!({ "upstream": search.url(), "allow": {} }))];
    let as_data = json!({ "grants": ["wiki"], "scope": { "services": ["wiki"] } });
    let as_rules = json!({ "authorization": { "inlinePolicies": [compose::model_key_policy("wiki", &[])] } });
    api.apply(&wiki).await;
    invalid(api, &key_of("ann", "wider", as_data.clone()), "spec.grants").await;

    for (name, spec) in [("data", as_data), ("rules", as_rules)] {
        api.apply(&[user_for_key(name), key_of(name, name, spec)]).await;
        let call = get("wiki", "/").token(&token(api, name).await.unwrap());
        assert_eq!(cluster.call(&call).await.status, 200, "{name}");

        api.core().delete_service(deletion("wiki")).await.unwrap();
        // Without an `allow`, a rule that is left in the key's Session would admit it.
        api.apply(&[with(wiki[0].clone(), json!({ "spec": { "allow": null } }))]).await;
        assert_eq!(cluster.call(&call).await.status, 403, "{name}");
        api.apply(&wiki).await;
    }
}

async fn an_owner_gains_nothing_by_a_key(teams @ Teams { cluster, ann, .. }: &Teams) {
    let name = "bot.payments";
    let wide = json!({ "grants": ["wiki"], "scope": { "mayAdminister": true }, "authorization": inline(&[rule("ALLOW", "true")]) });
    ann.apply(&[user_for_key(name), key_of(name, name, wide)]).await;
    let key = token(ann, name).await.unwrap();
    assert_eq!(cluster.call(&get("wiki", "/").token(&key)).await.status, 403);
    assert_eq!(edition(&ann.with(&key)).await, None);

    let narrow = json!({ "scope": { "models": ["small"], "mayAdminister": true } });
    cluster.api.apply(&[key_of("ann", "narrow", narrow)]).await;
    denied(token(&ann.with(&token(&cluster.api, "narrow").await.unwrap()), name).await, "your own key has a scope");
    teams.permit(json!({ "sharedServices": [{ "name": "wiki", "operations": ["read"] }] })).await;
    token(ann, name).await.unwrap();

    teams.permit(json!({ "sharedServices": [{ "name": "wiki" }] })).await;
    for effect in [json!({ "readOnly": true }), json!({ "approval": {} })] {
        let requirement = with(effect, json!({ "when": "'payments-leads' in ctx.user.spec.groups" }));
        let wiki = json!({ "upstream": teams.search.url(), "allow": {}, "require": [requirement] });
        cluster.api.apply(&[resource("Service", "wiki", wiki)]).await;
        denied(token(ann, name).await, "the key could do more than you");
    }
}

async fn older_clients_drop_no_restriction(api: &Api) {
    let mut key = api.get_credential("data").await;
    key.spec.as_mut().unwrap().scope = None;
    assert_eq!(api.core().update_credential(key).await.unwrap_err().code(), Code::FailedPrecondition);
    let mut wiki = api.core().get_service(by_name("wiki")).await.unwrap().into_inner();
    wiki.spec.as_mut().unwrap().require.clear();
    assert_eq!(api.core().update_service(wiki).await.unwrap_err().code(), Code::FailedPrecondition);

    let documents = |part: Value| {
        let route = with(json!({ "path": "/a", "upstream": "127.0.0.1:9" }), part.clone());
        [
            resource("Service", "routed", json!({ "routes": [route] })),
            resource("Group", "bound", json!({ "authorization": { "inlinePolicies": [{ "spec": part }] } })),
            resource("Policy", "bound", part),
        ]
    };
    api.apply(&documents(json!({ "require": [{ "readOnly": true }] }))).await;
    for document in documents(json!({})) {
        let mut request =
            tonic::Request::new(ApplyRequest { changes: read(&document.to_string()).unwrap(), ..Default::default() });
        request.metadata_mut().insert(level::OF_CLIENT, 19.into());
        let refusal = api.control().apply(request).await.unwrap_err();
        assert!(refusal.message().contains("require: would be removed"), "{refusal:?}");
        api.apply(&[document]).await;
    }
}
