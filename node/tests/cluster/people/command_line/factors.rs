//! An authenticator app at the prompt.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use octelium_api::{core::credential_token, user::GetStatusRequest};
use serde_json::json;

use super::{Terminal, says};
use crate::support::{cluster::Cluster, manifest::resource, shell::shell};

/// The code that an app with this key shows `ahead` steps of 30 s from now (RFC 6238).
pub(super) fn code(key: &str, ahead: u64) -> String {
    let value = |sign: char| "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".find(sign).unwrap();
    let bits: Vec<u8> = key.chars().flat_map(|sign| format!("{:05b}", value(sign)).into_bytes()).collect();
    let secret: Vec<u8> = bits.chunks(8).map(|bits| bits.iter().fold(0, |byte, bit| (byte << 1) | (bit & 1))).collect();
    let step = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 30 + ahead;
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &secret), &step.to_be_bytes());
    let word = &mac.as_ref()[usize::from(mac.as_ref()[19] & 0xf)..][..4];
    format!("{:06}", (u32::from_be_bytes(word.try_into().unwrap()) & 0x7fff_ffff) % 1_000_000)
}

#[tokio::test]
async fn a_log_in_registers_an_app_and_the_next_asks_for_its_code() {
    let cluster = Cluster::start().await;
    let Some(root) = shell(&cluster).await else { return };
    let always = json!([{ "effect": "ENFORCE", "condition": { "matchAny": true } }]);
    let rules = json!({ "registrationEnforcementRules": always, "authenticationEnforcementRules": always });
    cluster
        .api
        .apply(&[
            resource("ClusterConfig", "default", json!({ "authenticator": rules })),
            resource("User", "alice", json!({ "type": "HUMAN" })),
            resource("Credential", "alice-token", json!({ "type": "AUTH_TOKEN", "user": "alice" })),
        ])
        .await;
    let credential_token::Type::AuthenticationToken(token) = cluster.api.generate("alice-token").await else {
        panic!()
    };
    let terminal = Terminal::new(&root, "alice");
    let log_in = || terminal.start("octeliumctl login", &[("OCTELIUM_AUTH_TOKEN", &token.authentication_token)]);
    let list = async || terminal.run("octeliumctl get svc --mine").await;

    let mut mistyped = log_in();
    let key = mistyped.shown().await;
    mistyped.type_line(&code(&key, 5)).await;
    says(&mistyped.end().await, 5, &["auth create authenticator --type totp", "This code is wrong"]);
    says(&list().await, 5, &["must register a second factor"]);
    says(&root.run(&["get", "authenticator"]).await, 0, &["no Authenticator found"]);

    let mut first = log_in();
    let key = first.shown().await;
    let used = code(&key, 0);
    first.type_line(&used).await;
    says(&first.end().await, 0, &["requires a second factor", "Logged in to octelium.test as alice"]);
    list().await.ok();
    let name = root.run(&["get", "authenticator", "-o", "name"]).await.ok().trim().to_owned();

    says(&log_in().end().await, 1, &[&format!("run `octeliumctl auth authenticator {name}`")]);
    says(&list().await, 5, &["must show a second factor"]);
    says(&terminal.run("octeliumctl auth create authenticator --type totp").await, 5, &["with your second factor"]);
    let mut replayed = terminal.start(&format!("octeliumctl auth authenticator {name}"), &[]);
    replayed.type_line(&used).await;
    says(&replayed.end().await, 5, &["already used"]);

    let mut second = log_in();
    let next = code(&key, 1);
    second.type_line(&format!("{} {}", &next[..3], &next[3..])).await;
    says(&second.end().await, 0, &["Logged in to octelium.test as alice"]);
    list().await.ok();
    says(&root.run(&["get", "session", "--user", "alice"]).await, 0, &["AAL2"]);
    says(&root.run(&["get", "authenticator"]).await, 0, &["USES LAST USED", "ACTIVE 1"]);

    if cfg!(not(feature = "passkeys")) {
        return;
    }
    // She loses her phone.
    let key = root.run(&["create", "key", "alice-key", "--user", "alice", "--expire-in", "1d"]).await.ok();
    let ask = async || cluster.api.with(key.trim()).user().get_status(GetStatusRequest {}).await;
    ask().await.unwrap();
    let passkeys = json!({ "authenticator": { "enablePasskeyLogin": true } });
    cluster.api.apply(&[resource("ClusterConfig", "default", passkeys)]).await;
    let reset = root.run(&["invite", "alice", "--reset"]).await;
    says(&reset, 0, &[&format!("Authenticator {name} deleted"), "Session alice-", "/invite#"]);
    assert_eq!(list().await.code, 4);
    assert_eq!(ask().await.unwrap_err().code(), tonic::Code::Unauthenticated);
    says(&root.run(&["get", "authenticator"]).await, 0, &["no Authenticator found"]);
}
