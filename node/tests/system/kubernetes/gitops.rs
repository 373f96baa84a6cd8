//! Resources as Kubernetes objects.

mod gateway;
mod reports;
mod teams;

use octelium_api::control::{ApplyRequest, WaitForIndexRequest};
use serde_json::{Value, json};

use crate::{
    fixtures::containers::eventually,
    kubernetes::server::Server,
    support::{api::by_name, by_tier, manifest},
};
use gateway::{Gateway, kubernetes_secret, object, secret};

#[tokio::test]
async fn a_service_follows_its_object() {
    let Some(gateway) = Gateway::shared().await else { return };
    let mut shop = gateway.service("shop", json!({}));
    shop["metadata"]["labels"] = json!({ "app.kubernetes.io/name": "Shop", "team": "red" });
    gateway.apply(&[shop]).await;
    gateway.ready("service/shop").await;
    assert_eq!(gateway.call("shop").await, 200);
    let stored = gateway.api.core().get_service(by_name("shop")).await.unwrap().into_inner();
    assert_eq!(json!(stored.metadata.unwrap().labels), json!({ "team": "red" }));
    let table = gateway.release.kubectl(&["get", "oservice"]).await;
    assert!(table.contains("CONTAINERS") && table.contains("Applied"), "{table}");
    let built_in = gateway.release.kubectl(&["get", "services,secrets,namespaces", "--output=name"]).await;
    assert!(
        ["service/gateway", "secret/", "namespace/default"].iter().all(|name| built_in.contains(name)),
        "{built_in}"
    );

    // A mistake leaves the last good version in effect.
    gateway.apply(&[gateway.service("shop", json!({ "isDisabeld": true }))]).await;
    let status = gateway.reports("service/shop", "Invalid", "did you mean `isDisabled`").await;
    assert_eq!(status["conditions"][1]["type"], "Stalled");
    assert_eq!(gateway.call("shop").await, 200);
    gateway.apply(&[gateway.service("shop", json!({ "isAnonymous": false }))]).await;
    let status = gateway.ready("service/shop").await;
    assert!(status["conditions"][1].is_null() && status["warnings"].is_array(), "{status}");
    assert_eq!(gateway.call("shop").await, 401);

    gateway.apply(&[gateway.service("shop.default", json!({}))]).await;
    gateway.reports("service/shop.default", "Conflict", "the object `shop`").await;
    assert_eq!(gateway.call("shop").await, 401);
    gateway.release.delete("oservice", "shop").await;
    gateway.ready("service/shop.default").await;
    assert_eq!(gateway.call("shop").await, 200);
    gateway.release.delete("oservice", "shop.default").await;
    gateway.loses("Service", "shop.default").await;
}

#[tokio::test]
async fn a_short_service_keeps_its_empty_allow() {
    let Some(gateway) = Gateway::shared().await else { return };
    let short = |name, allow: Value| {
        let routes = json!([{ "path": "/admin", "allow": allow }]);
        let spec = json!({ "upstream": "http://127.0.0.1:9/api", "allow": { "users": ["root"] }, "routes": routes });
        object("Service", name, spec)
    };
    gateway.apply(&[short("short", json!({})), short("unfinished", Value::Null)]).await;
    gateway.ready("service/short").await;
    let stored = gateway.api.core().get_service(by_name("short")).await.unwrap().into_inner();
    assert_eq!(stored.spec.unwrap().routes[0].allow, Some(Default::default()));
    assert_eq!(gateway.call("short").await, 401);
    gateway.reports("service/unfinished", "Invalid", "spec.routes[0].allow").await;
}

#[tokio::test]
async fn the_examples_apply_with_an_api_version() {
    let Some(gateway) = Gateway::shared().await else { return };
    gateway.apply(&[kubernetes_secret("keys", "value")]).await;
    let secrets = ["gemini-api-key", "reg-password", "access-token-1", "access-token-2", "ghcr-token"];
    gateway.apply(&secrets.map(|name| secret(name, "keys"))).await;
    gateway.apply(&[object("User", "eu-central-2", json!({ "type": "WORKLOAD" }))]).await;
    let mut examples = Vec::new();
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../api/tests/examples")).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap().replace("<ORG>/<IMAGE>:<TAG>", "org/api:v1");
        let text = text.replace("metadata:\n  name: ", &format!("metadata:\n  name: n{}-", examples.len()));
        examples.push(format!("apiVersion: octelium.com/v1\n{text}"));
    }
    gateway.release.apply(examples.join("---\n")).await;
    for text in examples {
        let read = octelium_api::manifest::parse("example", &text, &Default::default()).unwrap().remove(0).object;
        let object = format!("service/{}", read.name());
        if text.contains("container:") {
            let has_column = |object: &Value| object["status"]["containers"].is_string();
            let found = gateway.release.wait("oservice", read.name(), has_column).await;
            assert_eq!(found["status"]["conditions"][0]["status"], "False", "no pod runs here");
        } else {
            gateway.ready(&object).await;
        }
        let stored = gateway.api.core().get_service(by_name(read.name())).await.unwrap().into_inner();
        assert_eq!(stored.spec, octelium_api::core::Service::try_from(read).unwrap().spec);
    }
}

#[tokio::test]
async fn an_object_holds_back_only_itself() {
    let Some(gateway) = Gateway::shared().await else { return };
    let policy =
        |name, condition| object("Policy", name, json!({ "rules": [{ "effect": "ALLOW", "condition": condition }] }));
    let guarded = json!({ "authorization": { "enableAnonymous": true, "policies": ["open"] } });
    let once = json!({ "type": "AUTH_TOKEN", "user": "root", "maxAuthentications": 1, "autoDelete": true });
    let deep = (0..60).fold(json!({ "matchAny": true }), |inner, _| json!({ "all": { "of": [inner] } }));
    let objects = [
        policy("deep", deep),
        policy("nested", json!({ "all": { "of": [{ "matchAny": true }, { "mach": "false" }] } })),
        policy("broken", json!({ "match": "1 +" })),
        object("Policy", "mistyped", json!({ "rulez": [] })),
        object("Policy", "empty", json!({ "rules": null })),
        object("Credential", "once", once),
        gateway.service("shop.prod", guarded),
        gateway.service("other", json!({})),
    ];
    gateway.apply(&objects).await;
    gateway.ready("service/other").await;
    gateway.reports("policy/nested", "Invalid", "spec.rules[0].condition.all.of[1].mach: unknown key").await;
    gateway.reports("policy/broken", "Invalid", "spec.rules[0].condition.match").await;
    gateway.reports("policy/mistyped", "Invalid", "spec.rulez").await;
    gateway.reports("policy/empty", "Invalid", "spec.rules: has no value").await;
    gateway.reports("credential/once", "Invalid", "spec.autoDelete").await;
    gateway.release.kubectl(&["wait", "opolicy/deep", "--for=condition=Stalled", "--timeout=100s"]).await;
    gateway.reports("service/shop.prod", "MissingReference", "there is no Policy `open`").await;

    // What it names may come from either side.
    gateway.apply(&[policy("open", json!({ "matchAny": true }))]).await;
    gateway.ready("policy/open").await;
    gateway.api.apply(&[manifest::resource("Namespace", "prod", json!({}))]).await;
    gateway.ready("service/shop.prod").await;

    gateway.release.delete("opolicy", "open").await;
    gateway.reports("service/shop.prod", "DeletedReference", "Policy `open`").await;
    assert_eq!(gateway.call("shop.prod").await, 200);
    let denied = json!({ "authorization": { "enableAnonymous": true, "policies": ["open", "deny-all"] } });
    gateway.apply(&[gateway.service("shop.prod", denied)]).await;
    gateway.reports("service/shop.prod", "DeletedReference", "Policy `open`").await;
    assert_eq!(gateway.call("shop.prod").await, 403);
    gateway.apply(&[gateway.service("shop.prod", json!({}))]).await;
    gateway.loses("Policy", "open").await;
}

#[tokio::test]
async fn a_secret_follows_its_kubernetes_secret() {
    let Some(server) = Server::shared().await else { return };
    let gateway = Gateway::start(server.install(json!({})).await, &["--kubernetes-private-secrets", "own"]).await;
    let began = std::time::Instant::now();
    let bearer = json!({ "config": { "http": { "auth": { "bearer": { "fromSecret": "key" } } } } });
    let mut pair = secret("pair", "keys");
    pair["spec"]["data"] = secret("", "public")["dataFrom"].take();
    // The older spelling.
    pair["data"] = pair.as_object_mut().unwrap().remove("dataFrom").unwrap();
    gateway.apply(&[gateway.service("shop", bearer), secret("key", "keys"), secret("private", "own"), pair]).await;
    gateway.reports("secret/key", "SecretNotFound", "`keys`").await;
    gateway.reports("secret/private", "SecretRefused", "`own`").await;
    let sends = async |token: &str| {
        let bearer = format!("Bearer {token}");
        gateway.call("shop").await == 200 && gateway.upstream.only().header("authorization") == Some(&bearer)
    };
    for token in ["first-token", "second-token"] {
        gateway.apply(&[kubernetes_secret("keys", token), kubernetes_secret("public", "a-chain")]).await;
        eventually(token, async || sends(token).await.then_some(())).await;
    }
    // A watch that fails is started again and again, and each time the Secret is read. A sound one lasts a minute.
    let watches =
        gateway.release.calls().into_iter().filter(|call| call.starts_with("watch") && call.contains("%3Dkeys"));
    assert!((1..=1 + began.elapsed().as_secs() / 60).contains(&(watches.count() as u64)));
    gateway.ready("secret/pair").await;
    let pair = format!("{:?}", gateway.api.core().get_secret(by_name("pair")).await.unwrap());
    assert!(pair.contains("a-chain") && !pair.contains("second-token"), "{pair}");
    gateway.release.delete("secret", "keys").await;
    gateway.reports("secret/key", "SecretNotFound", "`keys`").await;
    assert!(sends("second-token").await);

    let sources = gateway.release.kubectl(&["get", "osecret", "key", "pair", "--no-headers"]).await;
    assert!(sources.lines().all(|line| line.split_whitespace().nth(1) == Some("keys")), "{sources}");

    for member in ["data", "dataFrom"] {
        let mut inline = object("Secret", "inline", json!({}));
        inline[member] = json!({ "value": "in-the-open" });
        let refusal = gateway.release.try_kubectl(&["create", "--filename=-"], &inline.to_string()).await.unwrap_err();
        assert!(refusal.contains(&format!("{member}.kubernetesSecretRef: Required")), "{refusal}");
    }
    let mut both = secret("both", "public");
    both["data"] = both["dataFrom"].clone();
    gateway.apply(&[both]).await;
    gateway.reports("secret/both", "Invalid", "keep one").await;
}

#[tokio::test]
async fn kubectl_diff_compares_secrets() {
    let Some(server) = Server::shared().await else { return };
    let release = server.install(json!({})).await;
    release.apply(secret("key", "keys")).await;
    // It exits with 1 if there is a difference, and with 2 if it panics.
    let diff = async |source| release.try_kubectl(&["diff", "--filename=-"], &secret("key", source).to_string()).await;
    assert_eq!(diff("keys").await, Ok(String::new()));
    assert_eq!(diff("other").await, Err(String::new()));
}

#[tokio::test]
async fn no_label_or_annotation_holds_an_object_back() {
    let Some(gateway) = Gateway::shared().await else { return };
    let labelled = |more: Value| {
        let mut shop = gateway.service("shop", more);
        shop["metadata"]["labels"] =
            json!({ "team": "red", "version": "v1.2.3", "costCenter": "a", "canary": "", "octelium.com/x": "y" });
        let long = "é\0\n".repeat(20_000);
        shop["metadata"]["annotations"] =
            json!({ "Notes": "", "note": long, "octelium.com/description": long, "octelium.com/tags": "eu,EU" });
        for n in 0..3_000 {
            shop["metadata"]["annotations"][format!("z{n}")] = json!("\u{202e}");
        }
        shop
    };
    gateway.apply(&[labelled(json!({}))]).await;
    let warnings = gateway.ready("service/shop").await["warnings"].to_string();
    assert!(["`version`", "`costCenter`", "`note`"].iter().all(|key| warnings.contains(key)), "{warnings}");
    let stored = gateway.api.core().get_service(by_name("shop")).await.unwrap().into_inner().metadata.unwrap();
    assert_eq!(json!([stored.labels, stored.tags]), json!([{ "team": "red" }, ["eu"]]));
    assert_eq!(gateway.call("shop").await, 200);
    gateway.apply(&[labelled(json!({ "isDisabled": true }))]).await;
    gateway.ready("service/shop").await;
    assert_ne!(gateway.call("shop").await, 200);
}

#[tokio::test]
async fn a_resource_changes_hands_only_on_request() {
    let Some(gateway) = Gateway::shared().await else { return };
    let closed = gateway.service("shop", json!({ "isAnonymous": false })).to_string();
    gateway.api.apply_text(&closed).await;
    gateway.apply(&[gateway.service("shop", json!({}))]).await;
    gateway.reports("service/shop", "Conflict", "octelium.com/adopt=true").await;
    for adopt in ["octelium.com/adopt=true", "octelium.com/adopt=again"] {
        assert_eq!(gateway.call("shop").await, 401);
        gateway.release.kubectl(&["annotate", "--overwrite", "oservice/shop", adopt]).await;
        gateway.ready("service/shop").await;
        assert_eq!(gateway.call("shop").await, 200);

        let refusal = gateway.api.try_apply(&closed).await.unwrap_err();
        assert!(
            ["owned by Kubernetes", "--take-over"].iter().all(|text| refusal.message().contains(text)),
            "{refusal}"
        );
        let request = ApplyRequest { changes: manifest::read(&closed).unwrap(), take_over: true, ..Default::default() };
        gateway.api.control().apply(request).await.unwrap();
        gateway.reports("service/shop", "Conflict", "was taken over").await;
    }
    gateway.release.delete("oservice", "shop").await;
    gateway.pass("marker").await;
    assert!(gateway.has("Service", "shop.default").await);
}

#[tokio::test]
async fn a_credential_that_is_made_anew_is_another_one() {
    let Some(gateway) = Gateway::shared().await else { return };
    let credential = |user| object("Credential", "key", json!({ "type": "AUTH_TOKEN", "user": user }));
    gateway.apply(&[credential("root"), object("User", "reader", json!({ "type": "WORKLOAD" }))]).await;
    gateway.ready("credential/key").await;
    let old = gateway.api.get_credential("key").await;
    let replaced = gateway.restart(async |release| {
        release.delete("ocredential", "key").await;
        release.apply(credential("reader")).await;
    });
    let gateway = replaced.await;
    gateway.ready("credential/key").await;
    assert_ne!(gateway.api.get_credential("key").await.metadata.unwrap().uid, old.metadata.unwrap().uid);
}

#[tokio::test]
async fn releases_in_one_namespace_heed_their_class_and_do_not_fight() {
    let Some(first) = Gateway::shared().await else { return };
    let install = async |name| first.release.server.install_as(&first.release.namespace, name, json!({})).await;
    let edge = Gateway::start(install("edge").await, &["--kubernetes-class", "edge"]).await;
    first.apply(&[first.service("shop", json!({}))]).await;
    assert_eq!(first.ready("service/shop").await["release"], "gateway");

    let twin = Gateway::start(install("twin").await, &[]).await;
    first.logs("another release serves the same objects").await;
    assert!(!edge.has("Service", "shop.default").await);

    first.release.kubectl(&["label", "oservice/shop", "octelium.com/class=edge"]).await;
    first.release.wait("oservice", "shop", |object| object["status"]["release"] == "edge").await;
    first.loses("Service", "shop.default").await;
    eventually("the last statuses", async || (first.status_writes() + twin.status_writes() > 3).then_some(())).await;
    assert_eq!(edge.ready("service/shop").await["release"], "edge");
    assert_eq!(edge.call("shop").await, 200);
    assert_eq!([&first, &twin].map(Gateway::status_writes), [2, 2], "one report each, and one last status");
}

#[tokio::test]
async fn many_objects_take_few_commands_and_a_new_leader_writes_nothing() {
    let Some(gateway) = Gateway::shared().await else { return };
    let index = async |gateway: &Gateway| {
        gateway.api.control().wait_for_index(WaitForIndexRequest::default()).await.unwrap().into_inner().index
    };
    let before = index(&gateway).await;
    let count = by_tier(50, 500);
    let last = format!("shop-{}", count - 1);
    let mut services: Vec<_> = (0..count).map(|n| gateway.service(&format!("shop-{n}"), json!({}))).collect();
    services.push(gateway.service("shop-250.missing", json!({})));
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": services }).to_string();
    let gateway = gateway
        .restart(async |release| {
            release.try_kubectl(&["create", "--validate=false", "--filename=-"], &list).await.unwrap();
            // Flux must not take an object for ready that no operator has seen.
            assert_eq!(release.get("oservice", "shop-0").await.unwrap()["status"]["observedGeneration"], -1);
        })
        .await;
    eventually("all are ready", async || {
        let is_written = gateway.status_writes() > count;
        (is_written && gateway.release.kubectl(&["get", "oservice"]).await.matches("Applied").count() == count)
            .then_some(())
    })
    .await;
    // The audit log has a write before it is made.
    gateway.reports("service/shop-250.missing", "MissingReference", "").await;
    assert!(index(&gateway).await - before < 10);

    let stored = gateway.api.core().get_service(by_name(&last)).await.unwrap().into_inner();
    let gateway = gateway.restart(async |release| release.delete("oservice", "shop-7").await).await;
    eventually("its last status", async || (gateway.status_writes() > count + 1).then_some(())).await;
    gateway.pass("marker").await;
    assert_eq!((gateway.call("shop-7").await, gateway.call(&last).await), (404, 200));
    assert_eq!(gateway.api.core().get_service(by_name(&last)).await.unwrap().into_inner(), stored);
    assert_eq!(gateway.status_writes(), count + 2, "one more for the object that is gone");

    // Log-ins cost no call.
    let is_other =
        |call: &String| call.contains("octelium.com") && !call.contains("/groups") && !call.starts_with("watch");
    let calls = || gateway.release.calls().into_iter().filter(is_other).count();
    let before = calls();
    gateway.api.login("alice", json!({}), &[]).await;
    gateway.pass("second-marker").await;
    assert_eq!(calls(), before);
}

#[tokio::test]
async fn a_missing_verb_is_named_and_deletes_nothing() {
    let Some(mut gateway) = Gateway::shared().await else { return };
    gateway.apply(&[gateway.service("shop", json!({}))]).await;
    gateway.ready("service/shop").await;
    let role = gateway.release.get("role", "gateway").await.unwrap();
    for verb in ["list", "watch", "patch"] {
        let mut rules = role["rules"].clone();
        for rule in rules.as_array_mut().unwrap().iter_mut().filter(|rule| rule["apiGroups"][0] == "octelium.com") {
            let verbs = rule["verbs"].as_array_mut().unwrap().iter_mut();
            verbs.filter(|granted| *granted == verb).for_each(|granted| *granted = json!("get"));
        }
        gateway =
            gateway.restart(async |release| release.patch("role", "gateway", json!({ "rules": rules })).await).await;
        let named = format!("lacks the verb `{verb}`");
        if verb != "patch" {
            gateway.logs(&named).await;
        }
        gateway.apply(&[gateway.service(verb, json!({}))]).await;
        match verb {
            "watch" => drop(gateway.reports("service/watch", "Forbidden", &named).await),
            _ => gateway.logs(&named).await,
        }
        assert_eq!(gateway.call("shop").await, 200);
    }
    gateway.release.patch("role", "gateway", json!({ "rules": role["rules"] })).await;
    gateway.ready("service/patch").await;
}

#[tokio::test]
async fn a_budget_takes_bare_numbers_and_dates() {
    let Some(gateway) = Gateway::shared().await else { return };
    let budget = "
apiVersion: octelium.com/v1
kind: Budget
metadata: {name: engineering}
spec:
  for: {group: eng}
  every: MONTH
  total: 2000
  perUser: 99.5
  exceptions: [{user: ann, amount: 0.000001, until: 2027-01-31}]
";
    gateway.release.apply(budget).await;
    gateway.apply(&[object("Group", "eng", json!({}))]).await;
    gateway.ready("budget/engineering").await;
    let spec = gateway.api.core().get_budget(by_name("engineering")).await.unwrap().into_inner().spec.unwrap();
    let found = [&spec.total, &spec.per_user, &spec.exceptions[0].amount, &spec.exceptions[0].until];
    assert_eq!(found, ["2000", "99.5", "0.000001", "2027-01-31"]);
    let table = gateway.release.kubectl(&["get", "obudget"]).await;
    assert!(table.contains("engineering   eng   MONTH   2000"), "{table}");
    gateway.release.delete("obudget", "engineering").await;
    eventually("its deletion", async || gateway.api.core().get_budget(by_name("engineering")).await.err()).await;
}

#[tokio::test]
async fn an_outdated_crd_a_deleted_crd_and_an_outage_change_nothing() {
    const CRD: &str = "services.octelium.com";
    let Some(server) = Server::own().await else { return };
    let gateway = Gateway::start(server.install(json!({})).await, &[]).await;
    let release = &gateway.release;
    let denied = json!({ "authorization": { "enableAnonymous": true, "policies": ["deny-all"] } });
    gateway.apply(&[gateway.service("shop", json!({})), gateway.service("vault", denied.clone())]).await;
    // A status that is still to be written would call it outdated below.
    gateway.ready("service/shop").await;
    gateway.ready("service/vault").await;
    let answers = async || (gateway.call("shop").await, gateway.call("vault").await);
    assert_eq!(answers().await, (200, 403));

    // Under this CRD `vault` is read without its Policy.
    let current = json!({ "spec": release.get("crd", CRD).await.unwrap()["spec"] });
    let mut older = current.clone();
    let spec = older.pointer_mut("/spec/versions/0/schema/openAPIV3Schema/properties/spec").unwrap();
    manifest::merge(
        spec,
        json!({ "x-kubernetes-preserve-unknown-fields": null, "properties": { "authorization": null } }),
    );
    let install = async |spec: &Value| {
        // Unlike a replacement, a patch can't conflict with a controller that writes the status.
        let patch = json!([{ "op": "replace", "path": "/spec", "value": spec["spec"] }]).to_string();
        release.try_kubectl(&["patch", "crd", CRD, "--type=json", "--patch-file=/dev/stdin"], &patch).await.unwrap();
    };
    install(&older).await;
    release.wait("oservice", "vault", |vault| vault["spec"]["authorization"].is_null()).await;
    gateway.apply(&[gateway.service("new", denied.clone()), gateway.service("whole", json!({}))]).await;
    gateway.reports("service/new", "OutdatedCRD", "drops spec.authorization").await;
    assert_eq!(answers().await, (200, 403));
    gateway.reports("service/whole", "OutdatedCRD", "").await;
    install(&current).await;
    gateway.reports("service/new", "OutdatedCRD", "may have dropped").await;
    assert_eq!(gateway.call("new").await, 404);
    release.patch("oservice", "whole", json!({ "status": { "conditions": null } })).await;
    gateway.ready("service/whole").await;
    gateway.apply(&[gateway.service("new", denied.clone())]).await;
    gateway.ready("service/new").await;
    assert_eq!(answers().await, (200, 403));

    release.kubectl(&["delete", "crd", CRD]).await;
    gateway.pass("marker").await;
    assert_eq!(answers().await, (200, 403));
    // The new CRD's list is complete, but never had the others.
    server.install_as(&release.namespace, &release.name, json!({})).await;
    gateway.apply(&[gateway.service("new", denied)]).await;
    gateway.ready("service/new").await;
    assert_eq!(answers().await, (200, 403));
    gateway.logs("shop.default, vault.default").await;

    gateway.apply(&[secret("key", "keys")]).await;
    gateway.reports("secret/key", "SecretNotFound", "").await;
    server.stop().await;
    gateway.logs("a Kubernetes Secret can't be watched").await;
    let gateway = gateway.restart(async |_| {}).await;
    gateway.logs("the Kubernetes API doesn't answer").await;
    assert_eq!((gateway.call("shop").await, gateway.call("new").await), (200, 403));
    server.start().await;
    gateway.release.delete("oservice", "new").await;
    gateway.loses("Service", "new.default").await;
}
