//! Who may see and approve a request.

use octelium_api::{core::credential_token, user::approval::State};
use serde_json::json;
use tonic::Code;

use super::{Decision, REFUND, Shop, approve, asked, asking, decide, key, orders, pending, refund, show};
use crate::{
    fixtures::teams::{Teams, open_service, team},
    support::{
        llm::{person, with},
        manifest::{only, resource, workload},
    },
};

#[tokio::test]
async fn nothing_that_the_agent_holds_approves() {
    let shop = Shop::start(json!({})).await;
    let api = &shop.cluster.api;
    let log_in = async |credential: &str, scopes: &[&str]| {
        api.apply(&[resource("Credential", credential, json!({ "type": "AUTH_TOKEN", "user": "ann" }))]).await;
        let credential_token::Type::AuthenticationToken(token) = api.generate(credential).await else { panic!() };
        api.try_log_in(&token.authentication_token, scopes).await.unwrap().access_token
    };
    let asker = log_in("of-agent", &[]).await;
    let id = asked(&shop.cluster.call(&refund(&asker, REFUND)).await);
    for (token, obstacle) in [
        (&asker, "the Session that asks never approves"),
        (&log_in("of-agent", &[]).await, "the Credential of the Session that asks"),
        (&shop.agent, "an API key"),
        (&log_in("scoped", &["api:user"]).await, "scopes"),
    ] {
        assert!(show(&api.with(token), &id).await.unwrap().obstacle.contains(obstacle), "{obstacle}");
        assert_eq!(approve(&api.with(token), &id).await, Err(Code::PermissionDenied), "{obstacle}");
    }
    for stranger in [api.clone(), api.with(&person(api, "fay", &["finance"]).await)] {
        assert!(pending(&stranger).await.is_empty());
        assert_eq!(show(&stranger, &id).await, Err(Code::NotFound));
        assert_eq!(approve(&stranger, &id).await, Err(Code::NotFound));
        assert_eq!(decide(&stranger, &id, Decision::Reject, "").await, Err(Code::NotFound));
    }
    assert_eq!(approve(&shop.ann, &id).await, Ok(State::Approved));
    // Having approved, her other Sessions still can't pass for her.
    assert!(approve(&api.with(&asker), &id).await.is_err());
}

#[tokio::test]
async fn a_group_needs_another_person_unless_the_rule_allows_the_own() {
    let shop = Shop::start(json!({ "group": "finance" })).await;
    let api = &shop.cluster.api;
    let (fay, id) = (api.with(&person(api, "fay", &["finance"]).await), asked(&shop.refund(REFUND).await));
    assert_eq!(approve(&shop.ann, &id).await, Err(Code::PermissionDenied));
    let others = [
        person(api, "bob", &["interns"]).await,
        api.caller_of("robot", json!({ "groups": ["finance"] })).await,
        key(api, "of-fay", "fay").await,
    ];
    for token in others {
        assert_eq!(approve(&api.with(&token), &id).await, Err(Code::NotFound));
    }
    let listed = pending(&fay).await.remove(0);
    assert!(listed.id == id && listed.obstacle.is_empty() && listed.call.unwrap().content.is_empty());
    assert_eq!(approve(&fay, &id).await, Ok(State::Approved));
    assert_eq!(shop.refund(REFUND).await.status, 200);

    api.apply(&[orders(&shop.upstream, json!({ "group": "finance", "allowSelf": true }))]).await;
    assert_eq!(approve(&shop.ann, &asked(&shop.refund(REFUND).await)).await, Ok(State::Approved));
}

#[tokio::test]
async fn whoever_has_made_a_teams_key_does_not_approve_its_requests() {
    let teams = Teams::start().await;
    let (api, host) = (&teams.cluster.api, "orders.payments");
    let lea = api.with(&person(api, "lea", &["payments-leads"]).await);
    let service = teams.orders(only(&[asking("true", json!({ "group": "payments-leads" }))]));
    api.apply(&[service, workload("bot.payments")]).await;
    let ask = async |token: &str| asked(&teams.cluster.call(&crate::support::http::get(host, "/").token(token)).await);

    let id = ask(&key(&teams.ann, "key.payments", "bot.payments").await).await;
    assert_eq!(approve(&teams.ann, &id).await, Err(Code::PermissionDenied));
    assert_eq!(approve(&lea, &id).await, Ok(State::Approved));

    // A Session remembers the maker of a Credential that is gone.
    let spec = json!({ "type": "AUTH_TOKEN", "user": "bot.payments", "maxAuthentications": 1, "autoDelete": true });
    teams.ann.apply(&[resource("Credential", "once.payments", spec)]).await;
    let credential_token::Type::AuthenticationToken(token) = teams.ann.generate("once.payments").await else {
        panic!()
    };
    let id = ask(&api.try_log_in(&token.authentication_token, &[]).await.unwrap().access_token).await;
    assert_eq!(approve(&teams.ann, &id).await, Err(Code::PermissionDenied));
    assert_eq!(approve(&lea, &id).await, Ok(State::Approved));

    // Owners can log in as the team's people, who so agree only for the team's own rules at its own Services.
    let own_person = only(&[asking("true", json!({}))]);
    let shared = open_service("shared", &teams.search.url(), own_person.clone());
    api.apply(&[shared, teams.orders(own_person)]).await;
    teams.permit(json!({ "allowPeople": true, "sharedServices": [{ "name": "shared" }] })).await;
    let dana = person(api, "dana.payments", &[]).await;
    assert_eq!(
        approve(&api.with(&dana), &ask(&key(api, "agent.payments", "dana.payments").await).await).await,
        Ok(State::Approved)
    );
    let call = async |host| teams.cluster.call(&crate::support::http::get(host, "/").token(&dana)).await;
    assert_eq!(call("shared").await.short(), (403, "APPROVAL_UNAVAILABLE"));
    let settings = json!({ "allowPeople": true, "upstreams": [teams.payments.address] });
    api.apply(&[with(team("payments", settings), json!({ "spec": only(&[asking("true", json!({}))]) }))]).await;
    assert_eq!(call(host).await.short(), (403, "APPROVAL_UNAVAILABLE"));
}
