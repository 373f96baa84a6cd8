//! A person has one User, whatever SCIM and their log-ins call them.

use serde_json::{Value, json};

use crate::{
    fixtures::people::{
        scim::client::{account, provisioned},
        support::{PORTAL, WIKI},
    },
    people::accounts::{outcome, with},
    support::{http::get, manifest::resource},
};

fn entra() -> Value {
    json!({ "oidc": { "emailClaim": "preferred_username" } })
}

/// The claims of a guest at Entra.
fn guest(name: &str) -> Value {
    json!({ "sub": format!("pairwise-{name}"), "tid": "1", "oid": format!("object-{name}"), "preferred_username": format!("{name}@partner.test") })
}

fn replace(path: &str, value: &str) -> [Value; 1] {
    [json!({ "op": "Replace", "path": path, "value": value })]
}

#[tokio::test]
async fn a_guest_has_one_user_or_is_refused_whichever_comes_first() {
    let (office, mut scim) = provisioned(entra()).await;
    for (name, person) in [
        ("gil", json!({ "userName": "Gil@partner.test", "externalId": "gil" })),
        ("hal", json!({ "userName": "hal_partner.test#EXT#@acme.onmicrosoft.com" })),
        ("ida", json!({ "userName": "ida", "emails": [{ "value": "i@other.test" }, { "value": "ida@partner.test" }] })),
    ] {
        let id = scim.create("Users", &person).await;
        let cause = office.cause_of(&office.visit_as(guest(name)).await.1).await;
        assert!(cause.starts_with("EMAIL_UNVERIFIED") && cause.contains("externalId"), "{cause}");
        scim.patch(&format!("Users/{id}"), &replace("externalId", &format!("object-{name}"))).await;
        let (browser, page) = office.visit_as(guest(name)).await;
        assert_eq!(page.text(), "hello");
        scim.set_active(&id, false).await;
        assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401);
    }

    assert_eq!(outcome(&office, guest("jo")).await, "jo-*");
    let user = office.user("jo-*").await.metadata.unwrap();
    let refused = scim.send("POST", "Users", &json!({ "userName": "Jo@partner.test", "externalId": "jo" })).await;
    assert!(refused.status == 409 && refused.text().contains(&user.name), "{}", refused.text());
    assert_eq!(
        scim.create("Users", &json!({ "userName": "Jo@partner.test", "externalId": "object-jo" })).await,
        user.uid
    );

    outcome(&office, json!({ "sub": "eve", "preferred_username": "oid:object-kim" })).await;
    let id = scim.create("Users", &json!({ "userName": "kim", "externalId": "object-kim" })).await;
    assert_eq!(office.user("kim-*").await.metadata.unwrap().uid, id, "a user name doesn't pass for an object ID");
}

#[tokio::test]
async fn a_deactivation_reaches_a_person_who_already_has_two_users() {
    let (office, mut scim) = provisioned(entra()).await;
    let keys = json!({ "authentication": { "personalKeyDuration": { "days": 1 } } });
    office.cluster.api.apply(&[resource("ClusterConfig", "default", keys)]).await;
    let (browser, _) = office.visit_as(guest("gil")).await;
    let form = browser.open(&format!("{PORTAL}/keys")).await;
    let call =
        get("wiki", "/").token(&browser.submit(&form, "/keys", &[("service", "wiki.default")]).await.element("token"));
    let statuses = async || [browser.fetch(WIKI, "GET", WIKI).await.status, office.cluster.call(&call).await.status];
    let id = scim.create("Users", &json!({ "userName": "former@partner.test" })).await;
    scim.patch(&format!("Users/{id}"), &replace("userName", "gil@partner.test")).await;
    assert_eq!(statuses().await, [200, 200]);
    scim.set_active(&id, false).await;
    assert_eq!((statuses().await, outcome(&office, guest("gil")).await.as_str()), ([401, 401], "BLOCKED"));
}

#[tokio::test]
async fn the_display_name_follows_and_a_successor_gets_another_name() {
    let (office, mut scim) = provisioned(json!({})).await;
    let path = format!("Users/{}", scim.create("Users", &account("ann")).await);
    scim.patch(&path, &replace("displayName", "Ann Kim")).await;
    assert_eq!(outcome(&office, with("ann", json!({ "name": "Ann Lee" }))).await, "ann-*");
    let leaver = office.user("ann-*").await.metadata.unwrap();
    assert_eq!(leaver.display_name, "Ann Kim");
    assert_eq!(scim.send("DELETE", &path, &Value::Null).await.status, 204);
    scim.create("Users", &account("ann")).await;
    assert_ne!(office.name_of("ann-*").await, leaver.name);
}
