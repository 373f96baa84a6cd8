//! Lists and restores that are too large to be decoded at once.

use octelium_api::{
    control::{CreateBackupRequest, restore_backup_request::Begin},
    core::ListUserOptions,
    meta::{
        CommonListOptions,
        common_list_options::{
            OrderBy,
            order_by::{Mode, Type},
        },
    },
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        archive::{PASSPHRASE, restore_with},
        teams::team,
    },
    support::{
        api::{Api, by_name, soon_over},
        cluster::Cluster,
        llm::person,
        manifest::{resource, workload},
    },
};

/// The names on all pages.
async fn users(api: &Api, search: &str, team: &str, (r#type, mode): (Type, Mode)) -> Vec<String> {
    let order_by = Some(OrderBy { r#type: r#type.into(), mode: mode.into() });
    let mut common = CommonListOptions { order_by, ..Default::default() };
    let mut names = Vec::new();
    loop {
        let options =
            ListUserOptions { common: Some(common), search: search.into(), team: team.into(), ..Default::default() };
        let list = api.core().list_user(options).await.unwrap().into_inner();
        names.extend(list.items.into_iter().map(|user| user.metadata.unwrap().name));

        let meta = list.list_response_meta.unwrap();
        if !meta.has_more {
            assert_eq!(names.len(), meta.total_count as usize);
            return names;
        }
        common.page += 1;
        common.state = meta.state;
    }
}

#[tokio::test]
async fn a_long_list_keeps_its_order_its_filters_and_its_readers_rights() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let owner = api.with(&person(api, "ann", &["payments-leads"]).await);
    api.apply(&[team("payments", json!({})), workload("bot.payments")]).await;

    let mut names: Vec<_> = (100..400).rev().map(|number| format!("user-{number}")).collect();
    let human =
        |name: &String| resource("User", name, json!({ "type": "HUMAN", "email": format!("{name}@corp.test") }));
    api.apply(&Vec::from_iter(names.iter().map(human))).await;

    let by_name = (Type::Name, Mode::Asc);
    assert_eq!(users(api, "", "", (Type::Unset, Mode::Desc)).await[4..], names);
    names.reverse();
    assert_eq!(users(api, "", "", (Type::CreatedAt, Mode::Desc)).await[..300], names);
    assert_eq!(users(api, "USER-", "", by_name).await, names);
    assert_eq!(users(api, "77@Corp", "", by_name).await, ["user-177", "user-277", "user-377"]);
    assert!(users(api, "core/v1", "", by_name).await.is_empty(), "other fields aren't searched");
    assert_eq!(users(api, "", "payments", by_name).await, ["bot.payments"]);
    assert_eq!(users(&owner, "", "", by_name).await, ["bot.payments"]);

    // It may read the oldest User, but not all.
    let rule =
        json!({ "effect": "DENY", "priority": -2, "condition": { "match": "ctx.api.name.startsWith('user-2')" } });
    let limited = administrator(api, "limited", json!([{ "spec": { "rules": [rule] } }])).await;
    names.retain(|name| !name.starts_with("user-2"));
    assert_eq!(users(&limited, "user-", "", by_name).await, names);

    for (reader, prefix, count) in [(api, "user-27", 10), (api, "ser", 0), (&limited, "user-2", 0), (&owner, "u", 0)] {
        let options = ListUserOptions { name_prefix: prefix.into(), ..Default::default() };
        assert_eq!(reader.core().list_user(options).await.unwrap().into_inner().items.len(), count, "{prefix}");
    }
}

async fn administrator(api: &Api, name: &str, inline: Value) -> Api {
    let token = api.caller(name).await;
    let authorization = json!({ "policies": ["octelium-api-full-access"], "inlinePolicies": inline });
    api.apply(&[resource("User", name, json!({ "type": "WORKLOAD", "authorization": authorization }))]).await;
    api.with(&token)
}

fn provider(name: &str, user: &str) -> Value {
    let issuer = json!({ "issuerURL": format!("https://127.0.0.1:1/{name}") });
    let rule = json!({ "user": user, "condition": { "match": "ctx.assertionMap.sub == 'a'" } });
    resource("IdentityProvider", name, json!({ "oidcIdentityToken": issuer, "userRules": [rule] }))
}

#[tokio::test]
async fn a_restore_of_many_people_is_checked_whole_and_written_in_parts() {
    // These stand for many, by their size.
    let old = Cluster::for_large_calls().await;
    let spec = json!({ "type": "WORKLOAD", "attrs": { "text": "a".repeat(19_900) } });
    for first in (0..640).step_by(80) {
        let large = (first..first + 80).map(|number| resource("User", &format!("user-{number}"), spec.clone()));
        old.api.apply(&Vec::from_iter(large)).await;
    }
    let end = Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let key =
        resource("Credential", "key", json!({ "type": "API_KEY", "user": "user-9", "expiresAt": end.to_string() }));
    old.api.apply(&[workload("alice"), provider("ci", "user-200"), key]).await;
    old.api.generate("key").await;

    let request = CreateBackupRequest { passphrase: PASSPHRASE.into() };
    let mut parts = old.api.control().create_backup(request).await.unwrap().into_inner();
    let mut file = Vec::new();
    while let Some(part) = parts.message().await.unwrap() {
        file.extend_from_slice(&part.data);
    }

    // The last batch of Users takes her rights.
    let new = Cluster::for_large_calls().await;
    let alice = administrator(&new.api, "alice", json!([])).await;
    new.api.apply(&[workload("later"), provider("later", "later")]).await;
    let begin = |prune| Begin { passphrase: PASSPHRASE.into(), prune, ..Begin::default() };
    let refusal = restore_with(&alice, &file, begin(false)).await.unwrap_err();
    assert!(refusal.message().contains("shut you out"), "{refusal:?}");
    assert!(new.api.core().get_user(by_name("user-0")).await.is_err());

    let done = restore_with(&new.api, &file, begin(true)).await.unwrap();
    assert_eq!((done.created, done.deleted), (642, 3), "{done:?}");
    assert!(new.api.core().get_user(by_name("later")).await.is_err());
    let token = async |api: &Api| api.get_credential("key").await.status.unwrap().token_id;
    assert_eq!(token(&new.api).await, token(&old.api).await);
}
