//! The rate limits of keys and of Groups.

use octelium_api::{
    control::{ListRateLimitsRequest, RateLimitSelector, ResetRateLimitsRequest},
    core::Credential,
    manifest,
};
use serde_json::{Value, json};
use tonic::Code;

use super::statuses;
use crate::{
    fixtures::teams::{key, token},
    support::{
        cluster::Cluster,
        http::{Call, get},
        llm::person,
        manifest::{resource, service},
        until,
        upstream::Upstream,
    },
};

#[tokio::test]
async fn a_key_has_one_count_for_all_its_services_tokens_and_tasks() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let api = &cluster.api;
    let services = [
        service("geo", &upstream.url(), json!({ "rateLimit": "1/hour" })),
        service("maps", &upstream.url(), json!({})),
    ];
    api.apply(&services).await;
    let first = key(api, "acme", json!({ "rateLimit": "4/hour" })).await.unwrap();
    let other = key(api, "other", json!({})).await.unwrap();

    assert_eq!(statuses(&cluster, "geo", "/", &first, 3).await, [200, 429, 429], "the Service's limit holds too");
    let answer = cluster.call(&get("maps", "/").token(&first)).await;
    assert_eq!(answer.header("ratelimit-policy"), Some("\"key-rate-limit\";q=4;w=3600"));
    let task = api.task(&first, json!({ "name": "job" })).await;
    assert_eq!(statuses(&cluster, "maps", "/", &task.token, 1).await, [200]);
    let second = token(api, "acme").await.unwrap();
    assert_eq!(statuses(&cluster, "maps", "/", &second, 2).await, [200, 429]);
    assert_eq!(cluster.call(&get("maps", "/").token(&other)).await.header("ratelimit"), None);

    let selector = Some(RateLimitSelector { key: "key:acme".to_owned(), ..RateLimitSelector::default() });
    let request = ListRateLimitsRequest { selector: selector.clone(), ..Default::default() };
    let listed = api.control().list_rate_limits(request).await.unwrap().into_inner().rate_limits;
    let listed = Vec::from_iter(listed.iter().map(|counter| (&*counter.service, &*counter.plugin, counter.limit)));
    assert_eq!(listed, [("", "key-rate-limit", 4)]);

    api.apply(&[with_rate(&api.get_credential("acme").await, "5/hour")]).await;
    assert_eq!(statuses(&cluster, "maps", "/", &second, 2).await, [200, 429], "a new rate keeps the count");
    api.control().reset_rate_limits(ResetRateLimitsRequest { selector, all: false }).await.unwrap();
    until("the reset", async || (statuses(&cluster, "maps", "/", &second, 1).await == [200]).then_some(())).await;
}

fn with_rate(key: &Credential, rate: &str) -> Value {
    let mut spec = manifest::to_json(&key.clone().into())["spec"].take();
    spec["rateLimit"] = json!(rate);
    resource("Credential", "acme", spec)
}

#[tokio::test]
async fn a_key_that_administers_cannot_raise_its_own_limit() {
    let cluster = Cluster::start().await;
    let authorization = json!({ "policies": ["octelium-api-full-access"] });
    let scope = json!({ "mayAdminister": true });
    let spec = json!({ "user": "root", "rateLimit": "1/hour", "scope": scope, "authorization": authorization });
    let own = cluster.api.with(&key(&cluster.api, "acme", spec).await.unwrap());

    let raised = with_rate(&own.get_credential("acme").await, "2/hour");
    let refusal = own.try_apply(&raised.to_string()).await.unwrap_err();
    assert!(refusal.code() == Code::PermissionDenied && refusal.message().contains("its own rate limit"), "{refusal}");
}

#[tokio::test]
async fn the_highest_rate_of_a_users_groups_replaces_that_of_the_service() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let api = &cluster.api;
    let callers = [
        (person(api, "none", &[]).await, "\"rate-limit\";q=2;w=3600"),
        (person(api, "fay", &["free"]).await, "\"group-free\";q=1;w=3600"),
        (person(api, "bea", &["free", "bulk"]).await, "\"group-bulk\";q=48;w=86400"),
        (person(api, "pia", &["free", "pro", "bulk"]).await, "\"group-pro\";q=3;w=3600"),
    ];
    let rates = [("free", "1/hour"), ("pro", "3/hour"), ("bulk", "48/day")];
    let rates = rates.map(|(group, rate)| json!({ "group": group, "rate": rate }));
    let spec = json!({
        "upstream": upstream.url(), "allow": { "loggedIn": true }, "routes": [{ "path": "/open", "isAnonymous": true }],
        "rateLimit": "2/hour", "groupRateLimits": rates,
    });
    let only_groups = service("maps", &upstream.url(), json!({ "groupRateLimits": rates }));
    api.apply(&[resource("Service", "geo", spec), only_groups]).await;

    let policies = async |call: Call| {
        let headers = cluster.call(&call).await.headers.into_iter();
        Vec::from_iter(headers.filter(|(name, _)| name == "ratelimit-policy").map(|(_, policy)| policy))
    };
    for (token, policy) in &callers {
        assert_eq!(policies(get("geo", "/").token(token)).await, [*policy]);
    }
    assert_eq!(policies(get("geo", "/open")).await, [callers[0].1], "an anonymous caller");
    assert_eq!(statuses(&cluster, "geo", "/", &callers[3].0, 3).await, [200, 200, 429]);
    assert_eq!(statuses(&cluster, "maps", "/", &callers[1].0, 2).await, [200, 429]);
    assert!(policies(get("maps", "/").token(&callers[0].0)).await.is_empty());
}
