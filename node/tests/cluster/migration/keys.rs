//! Keys that another gateway has issued.

use std::time::{Duration, SystemTime};

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_api::control::{GetClusterRequest, ImportKeysRequest, ImportedKey, imported_key_result::State};
use octelium_consensus::{Options, Replica, SealingKey};
use octelium_tokens::imported::Peppers;
use prost_types::Timestamp;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::support::{
    api::{Api, deletion, end_soon},
    cluster::{Cluster, DOMAIN},
    fixtures::replay::RELEASES,
    http::{get, post},
    llm::{Gateway, ask::chat},
    manifest::resource,
    shell::shell,
    until,
    upstream::Upstream,
};

const KONG: &str = "62eb165c070a41d5c1b58d9d3d725ca1";
pub const LITELLM: &str = "sk-Kq3_x7Zr-0aBcDeFgHiJkL";
/// Like Tyk's, it begins as a JWT does.
const TYK: &str = "eyJvcmciOiI1ZTlk/+IiwiaWQiOiJhYmMifQ==";
const SHORT: &str = "sk-1234";

fn sha256(key: &str) -> String {
    Vec::from_iter(digest(&SHA256, key.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}"))).concat()
}

pub fn credential(name: &str) -> Value {
    let end = Timestamp::from(SystemTime::now() + Duration::from_secs(3600)).to_string();
    let spec = json!({ "type": "API_KEY", "user": "root", "expiresAt": end, "scope": { "mayAdminister": true } });
    resource("Credential", name, spec)
}

pub async fn import(api: &Api, keys: &[(&str, &str)], dry_run: bool) -> Result<Vec<State>, Status> {
    let keys = keys.iter().map(|(name, key)| ImportedKey { name: (*name).to_owned(), sha256: sha256(key) }).collect();
    let response = api.control().import_keys(ImportKeysRequest { keys, dry_run, again: false }).await?;
    Ok(response.get_ref().results.iter().map(|result| result.state()).collect())
}

async fn status(cluster: &Cluster, key: &str) -> u16 {
    cluster.call(&get("orders", "/").token(key)).await.status
}

/// `orders` takes keys as Kong does, and `open` passes all headers on.
async fn start() -> (Cluster, Upstream) {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let config = json!({ "http": { "visibility": { "includeAllRequestHeaders": true } } });
    let sources = json!({ "keyHeader": "apikey", "keyParameters": ["apikey"], "allowBasic": true });
    let orders = json!({ "upstream": upstream.url(), "authentication": sources, "allow": { "users": ["root"] }, "config": config });
    let open = json!({ "upstream": upstream.url(), "isAnonymous": true, "config": config });
    cluster.api.apply(&[resource("Service", "orders", orders), resource("Service", "open", open)]).await;
    (cluster, upstream)
}

async fn works_in_every_place(cluster: &Cluster, key: &str) {
    let basic = |pair: String| format!("Basic {}", STANDARD.encode(pair));
    for (name, value) in [
        ("apikey", key.to_owned()),
        ("x-octelium-auth", key.to_owned()),
        ("cookie", format!("octelium_auth={key}")),
        ("authorization", format!("Bearer {key}")),
        ("authorization", format!("token {key}")),
        ("authorization", basic(format!("user:{key}"))),
        ("authorization", basic(format!("{key}:"))),
    ] {
        let call = get("orders", "/").header(name, &value).header("x-copy", &format!("key=\"{key}\""));
        assert_eq!(cluster.call(&call).await.status, 200, "{name}: {value}");
    }
    let escaped = key.replace('+', "%2B");
    assert_eq!(cluster.call(&get("orders", &format!("/?apikey={escaped}"))).await.status, 200);
    assert_eq!(status(cluster, &sha256(key)).await, 401);
}

async fn only_those_import_who_may_make_tokens(api: &Api) {
    let rule = |effect, condition| json!({ "effect": effect, "condition": { "match": condition } });
    let rules = [
        rule("DENY", "ctx.request.grpc.method == 'GenerateCredentialToken'"),
        rule("ALLOW", "ctx.service.metadata.name == 'default.octelium-api'"),
    ];
    let editor = api
        .caller_of("editor", json!({ "authorization": { "inlinePolicies": [{ "spec": { "rules": rules } }] } }))
        .await;
    let refusal = import(&api.with(&editor), &[("kong", KONG)], true).await.unwrap_err();
    assert!(refusal.code() == Code::PermissionDenied && refusal.message().contains("an import needs"), "{refusal}");
}

/// How a key leads to its record is a stored form.
#[tokio::test]
async fn keys_of_a_stored_directory_are_still_recognized() {
    let data = format!("{RELEASES}/imports/data");
    let copy = tempfile::tempdir().unwrap();
    let copying = std::process::Command::new("cp").args(["-r", &format!("{data}/raft/.")]).arg(copy.path()).status();
    assert!(copying.unwrap().success());
    let replica = Replica::open(Options::new(copy.path())).await.unwrap();
    let sealing = SealingKey::parse(&std::fs::read_to_string(format!("{data}/sealing.key")).unwrap()).unwrap();

    let state = replica.state();
    let peppers = Peppers::of(&state, &sealing);
    assert_eq!([KONG, LITELLM, TYK].map(|key| peppers.token(&state, key).is_some()), [true, true, false]);
    replica.close().await.unwrap();
}

#[tokio::test]
async fn imported_keys_work_everywhere_and_reach_nobody_even_after_their_end() {
    let (cluster, upstream) = start().await;
    let api = &cluster.api;
    let keys = [("kong", KONG), ("litellm", LITELLM), ("tyk", TYK), ("short", SHORT)];
    assert_eq!(import(api, &keys, true).await.unwrap(), [State::New; 4]);
    api.apply(&keys.map(|(name, _)| credential(name))).await;
    only_those_import_who_may_make_tokens(api).await;

    for wrong in [("missing", TYK), ("tyk", KONG), ("kong", TYK)] {
        assert_eq!(import(api, &[keys[0], wrong], false).await.unwrap_err().code(), Code::InvalidArgument);
        assert_eq!(status(&cluster, KONG).await, 401);
    }
    assert_eq!(import(api, &keys, false).await.unwrap(), [State::New; 4]);
    let versions = api.versions().await;
    assert_eq!(import(api, &keys, false).await.unwrap(), [State::Present; 4]);
    assert_eq!(api.versions().await, versions);
    assert_eq!(import(api, &[("kong", "another")], true).await.unwrap(), [State::NameTaken]);

    for key in [KONG, LITELLM, TYK] {
        works_in_every_place(&cluster, key).await;
    }
    assert_eq!(status(&cluster, SHORT).await, 401);
    let refusal = api.with(KONG).control().get_cluster(GetClusterRequest {}).await.unwrap_err();
    assert!(refusal.code() == Code::PermissionDenied && refusal.message().contains("imported"), "{refusal}");

    // One expires, one is revoked by its holder, and one is deleted.
    end_soon(async |end| {
        let mut key = api.get_credential("kong").await;
        key.spec.as_mut().unwrap().expires_at = Some(end);
        api.core().update_credential(key).await
    })
    .await;
    let revoke = post(DOMAIN, "/oauth2/revoke", format!("token={LITELLM}"));
    assert_eq!(cluster.call(&revoke.header("content-type", "application/x-www-form-urlencoded")).await.status, 200);
    api.core().delete_credential(deletion("tyk")).await.unwrap();
    until("the key's end", async || (status(&cluster, KONG).await == 401).then_some(())).await;
    assert_eq!(import(api, &keys[1..3], false).await.unwrap(), [State::Ended; 2]);

    for key in [KONG, LITELLM, TYK] {
        assert_eq!(status(&cluster, key).await, 401);
        let call = get("open", "/").header("authorization", &format!("Bearer {key}")).header("apikey", key);
        assert_eq!(cluster.call(&call.header("cookie", &format!("a=b; key={key}"))).await.status, 200);
        assert_eq!(upstream.seen().last().unwrap().header("cookie"), Some("a=b"));
    }
    let seen = upstream.seen();
    assert!(seen.iter().all(|request| request.header("authorization").is_none() && request.target == "/"));

    let foreign = "Bearer a-key-for-the-upstream-itself";
    cluster.call(&get("open", "/").header("authorization", foreign)).await;
    assert_eq!(upstream.seen().last().unwrap().header("authorization"), Some(foreign));

    let all = format!("{seen:?}{}", cluster.stop_with_text().await.1);
    for key in [KONG, LITELLM, TYK] {
        assert!(!all.contains(key) && !all.contains(&sha256(key)), "{key}");
    }
}

#[tokio::test]
async fn an_imported_key_survives_a_restore_and_gives_way_to_one_of_ours() {
    let (cluster, _upstream) = start().await;
    let new = Cluster::start().await;
    let (Some(at_old), Some(at_new)) = (shell(&cluster).await, shell(&new).await) else { return };
    let create = async |name: &str, key: &str| {
        let line = ["create", "key", name, "--service", "orders", "--expire-in", "1d", "--from-file", "-"];
        at_old.run_with(&line, &[], &format!("{key}\r\n")).await
    };
    assert!(create("acme", SHORT).await.errors.contains("20 to 512"));
    assert_eq!(create("acme", KONG).await.ok(), "");
    assert!(create("acme", KONG).await.errors.contains("nothing has changed"));
    assert!(create("other", KONG).await.errors.contains("imported already, as `acme`"));

    let file = at_old.path("saved");
    let passphrase = [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")];
    at_old.run_with(&["backup", &file], &passphrase, "").await.ok();
    new.api.apply(&[credential("own")]).await;
    import(&new.api, &[("own", TYK)], false).await.unwrap();
    at_new.run_with(&["restore", &file, "--yes"], &passphrase, "").await.ok();
    assert_eq!([status(&new, KONG).await, status(&new, TYK).await], [200, 200]);

    let counted = async || cluster.api.get_credential("acme").await.status.unwrap().counted_session_uid;
    let before = counted().await;
    let ours = at_old.run(&["create", "key", "acme", "--rotate", "--overlap", "1h"]).await.ok();
    assert_eq!([status(&cluster, KONG).await, status(&cluster, ours.trim()).await], [200, 200]);
    assert_eq!(counted().await, before);
    cluster.api.generate("acme").await;
    assert_eq!(import(&cluster.api, &[("acme", KONG)], false).await.unwrap(), [State::Ended]);
    assert_eq!(status(&cluster, KONG).await, 401);

    cluster.api.core().delete_credential(deletion("acme")).await.unwrap();
    create("acme", KONG).await.ok();
    assert_eq!(status(&cluster, KONG).await, 200);
}

#[tokio::test]
async fn the_guard_for_secrets_finds_imported_keys() {
    let guard = |action: &str| {
        let guardrail = json!({ "patterns": [{ "secrets": {}, "action": action }] });
        json!({ "plugins": [{ "name": "keys", "condition": { "matchAny": true }, "guardrail": guardrail }] })
    };
    let gateway = Gateway::serving(guard("DENY")).await;
    let asking = |key: &str| chat("gpt-ok").saying(&format!("Why does `apikey={key}` fail?"));
    assert_eq!(gateway.ask(&asking(KONG)).await.status, 200);

    let keys = [("kong", KONG), ("litellm", LITELLM), ("tyk", TYK)];
    gateway.apply(&keys.map(|(name, _)| credential(name))).await;
    import(&gateway.api, &keys, false).await.unwrap();
    gateway.apply(&[gateway.service("redacting", guard("REDACT"))]).await;

    for (_, key) in keys {
        let refused = gateway.ask(&asking(key)).await;
        assert_eq!(refused.code(), "GUARD_DENIED", "{key}");
        assert!(refused.text().contains("`octelium`") && !refused.text().contains(key), "{}", refused.text());

        assert_eq!(gateway.ask(&asking(key).at("redacting")).await.status, 200);
        assert!(gateway.openai.last().text().contains("`apikey=[REDACTED:octelium]`"), "{key}");
    }
    assert_eq!(gateway.ask(&asking(&KONG.replace('6', "7"))).await.status, 200);

    // A large body is read off the worker.
    let long = chat("gpt-ok").saying(&format!("{}{KONG}", "word ".repeat(30_000)));
    assert_eq!(gateway.ask(&long).await.code(), "GUARD_DENIED");
}
