//! SCIM: what Entra, Okta and authentik send according to their documents and code, and `scim2-tester`.

mod limits;
mod names;
mod nodes;

use serde_json::{Value, json};

use super::accounts::{only_for_staff, outcome, with};
use crate::{
    fixtures::people::{
        scim::client::{Scim, account, enable, provisioned},
        support::{Office, PORTAL, WIKI, person, sessions_of},
    },
    support::{api::deletion, cluster::Cluster, shell::shell},
};

fn members(verb: &str, ids: &[&str]) -> Value {
    let all: Vec<_> = ids.iter().map(|id| json!({ "$ref": null, "value": id })).collect();
    json!({ "op": verb, "path": "members", "value": all })
}

fn staff_from(group: &str) -> Value {
    json!({ "groupRules": [{ "group": "staff", "from": group }] })
}

#[tokio::test]
async fn the_history_names_the_directory_and_does_not_undo_its_word() {
    let (office, mut scim) = provisioned(json!({})).await;
    let api = &office.cluster.api;
    let id = scim.create("Users", &account("ann")).await;
    scim.create("Groups", &json!({ "displayName": "Sales", "members": [{ "value": id }] })).await;
    scim.set_active(&id, false).await;
    let name = office.name_of("ann-*").await;
    let changes =
        ["created", "updated (joined Sales)", "deactivated"].map(|it| format!("SCIM of company: User {name} {it}"));
    let story = crate::fixtures::history::story(api).await;
    assert!(story.ends_with(&changes), "{story:#?}");
    api.core().delete_user(deletion(&name)).await.unwrap();
    let refused =
        crate::fixtures::history::roll_back(api, &crate::fixtures::history::newest(api).await).await.unwrap_err();
    assert!(refused.message().contains("only its IdentityProvider can bring it back"), "{refused:?}");
}

/// Cases 16 and 32.
#[tokio::test]
async fn entra_provisions_people_whose_tokens_have_neither_their_id_nor_their_groups() {
    const OBJECT: &str = "8aa1a0c0-c4c3-4bc0-b4a5-2ef676900159";
    let mut settings = staff_from(OBJECT);
    settings["oidc"] = json!({ "emailClaim": "preferred_username" });
    let (office, mut scim) = provisioned(settings.clone()).await;
    only_for_staff(&office).await;
    let claims =
        json!({ "sub": "pairwise", "preferred_username": "Ann.Lee@example.com", "_claim_names": { "groups": "src1" } });
    assert_eq!(outcome(&office, claims.clone()).await, "TOO_MANY_GROUPS");

    assert!(scim.find("Users", r#"userName eq "Ann@example.com""#).await.is_empty());
    let extension = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User";
    let ann = json!({ "userName": "Ann@example.com", "externalId": "ann", "active": true, "roles": [], extension: { "department": "IT" } });
    let id = scim.create("Users", &ann).await;
    let (id, path) = (id.as_str(), format!("Users/{id}"));
    let changes = [
        json!({ "op": "Add", "path": r#"emails[type eq "work"].value"#, "value": "mail@example.com" }),
        json!({ "op": "Add", "path": r#"phoneNumbers[type eq "mobile"].value"#, "value": "555" }),
        json!({ "op": "Add", "path": format!("{extension}:manager"), "value": "1" }),
        json!({ "op": "replace", "value": { "name.familyName": "Lee", "userName": "Ann.Lee@example.com" } }),
    ];
    let shown = scim.patch(&path, &changes).await.json();
    assert_eq!(shown["emails"], json!([{ "type": "work", "value": "mail@example.com" }]));
    assert_eq!((&shown["name"], &shown["userName"]), (&json!({ "familyName": "Lee" }), &json!("Ann.Lee@example.com")));
    for filter in [r#"emails[type eq "work"].value eq "MAIL@example.com""#, r#"externalId eq "ann" and active eq true"#]
    {
        assert_eq!(scim.find("Users", filter).await, [id], "{filter}");
    }
    for filter in
        [r#"emails[type eq "home"].value eq "mail@example.com""#, r#"externalId eq "ANN""#, r#"userName eq "ann""#]
    {
        assert!(scim.find("Users", filter).await.is_empty(), "{filter}");
    }

    let impostor = json!({ "displayName": OBJECT, "externalId": "another", "members": [{ "value": id }] });
    scim.create("Groups", &impostor).await;
    let (browser, page) = office.visit_as(claims.clone()).await;
    assert_eq!(page.reason(), "DENIED", "a group's name doesn't pass for an object ID");
    let group = scim.create("Groups", &json!({ "displayName": "Employees", "externalId": OBJECT })).await;
    let (is_member, group_path) = (format!(r#"id eq "{group}" and members eq "{id}""#), format!("Groups/{group}"));
    for (verb, status) in [("Add", 200), ("Remove", 403), ("Add", 200)] {
        assert_eq!(scim.patch(&group_path, &[members(verb, &[id])]).await.status, 204);
        assert_eq!(browser.open(WIKI).await.status, status);
        assert_eq!(scim.find("Groups", &is_member).await.len(), usize::from(status == 200));
    }
    assert!(scim.get(&format!("{group_path}?excludedAttributes=members")).await.get("members").is_none());

    let entra = |value: &str| json!({ "op": "Replace", "path": "active", "value": value });
    let okta = |value: bool| json!({ "op": "replace", "value": { "active": value } });
    for (off, on) in [(entra("False"), entra("True")), (okta(false), okta(true))] {
        assert_eq!(scim.patch(&path, &[off]).await.json()["active"], false);
        assert!(sessions_of(&office.cluster.api, "ann-*").await.is_empty());
        assert_eq!(outcome(&office, claims.clone()).await, "BLOCKED");
        assert_eq!(scim.patch(&path, &[on]).await.json()["active"], true);
        assert_eq!(outcome(&office, claims.clone()).await, "ann-*");
    }
    settings["admission"] = json!({ "matchAny": null, "match": "!('guests' in ctx.assertionMap.groups)" });
    office.configure(enable(settings)).await;
    assert_eq!(outcome(&office, claims).await, "TOO_MANY_GROUPS", "a condition still needs the claim");

    assert_eq!(scim.send("DELETE", &path, &Value::Null).await.status, 204);
    assert!(
        !office.cluster.api.versions().await.iter().any(|(kind, name, _)| *kind == "User" && name.starts_with("ann"))
    );
    assert_eq!(scim.get(&group_path).await["members"], json!([]));
}

#[tokio::test]
async fn the_groups_of_okta_and_authentik_replace_the_claim_and_follow_the_rules() {
    let (office, mut scim) = provisioned(staff_from("Everyone")).await;
    only_for_staff(&office).await;
    let claimed = with("alice", json!({ "groups": ["Everyone"] }));
    let (browser, page) = office.visit_as(claimed.clone()).await;
    assert_eq!(page.text(), "hello", "until she is provisioned, the claim counts");
    let status = async || browser.open(WIKI).await.status;
    let mut alice = account("alice");
    alice["password"] = json!("1mz050nq");
    let id = scim.create("Users", &alice).await;
    let user = office.user("alice-*").await;
    assert!(user.metadata.as_ref().unwrap().uid == id && !format!("{user:?}").contains("1mz050nq"));
    assert_eq!((status().await, outcome(&office, claimed).await.as_str()), (403, "DENIED"));

    let group = scim.create("Groups", &json!({ "displayName": "Everyone", "members": [{ "value": id }] })).await;
    let path = format!("Groups/{group}");
    assert_eq!(status().await, 200);
    let rename = [json!({ "op": "replace", "value": { "id": group, "displayName": "All" } })];
    scim.patch(&path, &rename).await;
    assert_eq!(status().await, 403);
    office.configure(enable(staff_from("All"))).await;
    assert_eq!(status().await, 200);
    let before = office.cluster.written();
    scim.patch(&path, &[rename[0].clone(), members("add", &[&id])]).await;
    let mut shown = scim.get(&format!("Users/{id}")).await;
    assert_eq!(scim.send("PUT", &format!("Users/{id}"), &shown).await.json(), shown);
    assert_eq!((office.cluster.written(), status().await), (before, 200), "what changes nothing writes nothing");
    scim.patch(&path, &[json!({ "op": "remove", "path": format!(r#"members[value eq "{id}"]"#) })]).await;
    assert_eq!(status().await, 403);

    // authentik's `externalId` is the subject, and its address may be anywhere and unverified.
    let bob = json!({ "userName": "bob", "externalId": "id-of-bob", "emails": [{ "value": "bob@other.test", "primary": true }] });
    let bob_id = scim.create("Users", &bob).await;
    assert_eq!(scim.send("POST", "Users", &bob).await.json()["scimType"], "uniqueness");
    assert_eq!(scim.find("Users", "userName eq bob").await, [&*bob_id]);
    let whole = json!({ "displayName": "All", "members": [{ "value": bob_id }, { "value": id }, { "value": "gone" }] });
    assert_eq!(scim.send("PUT", &path, &whole).await.json()["members"].as_array().unwrap().len(), 2);
    office.configure(enable(json!({ "createUsers": false, "groupRules": staff_from("All")["groupRules"] }))).await;
    assert!(outcome(&office, json!({ "sub": "id-of-bob" })).await.starts_with("bob-"));
    let page = scim.get("Users?startIndex=2&count=1&attributes=userName").await;
    assert_eq!((&page["totalResults"], &page["startIndex"]), (&json!(2), &json!(2)));
    assert_eq!(page["Resources"], json!([{ "schemas": shown["schemas"], "id": bob_id, "userName": "bob" }]));

    assert_eq!(status().await, 200);
    assert_eq!(scim.send("DELETE", &path, &Value::Null).await.status, 204);
    assert_eq!((status().await, scim.find("Groups", r#"displayName eq "All""#).await.len()), (403, 0));
    shown["active"] = json!(false);
    scim.send("PUT", &format!("Users/{id}"), &shown).await;
    assert_eq!(browser.step(PORTAL).await.next().unwrap().path(), "/login");
    let silent = json!({ "userName": "alice@example.com" });
    assert_eq!(
        scim.send("PUT", &format!("Users/{id}"), &silent).await.json()["active"],
        false,
        "only `true` reactivates"
    );
}

#[tokio::test]
async fn a_large_group_is_changed_in_parts_and_all_of_it_moves_with_a_backup() {
    const PEOPLE: usize = 510;
    let (old, mut scim) = provisioned(staff_from("All")).await;
    only_for_staff(&old).await;
    let mut ids = Vec::new();
    for number in 0..PEOPLE {
        ids.push(scim.create("Users", &account(&format!("p{number}"))).await);
    }
    let all: Vec<_> = ids.iter().map(|id| json!({ "value": id })).collect();
    let path = format!("Groups/{}", scim.create("Groups", &json!({ "displayName": "Some", "members": all })).await);
    scim.patch(&path, &[json!({ "op": "replace", "path": "displayName", "value": "All" })]).await;
    scim.set_active(&ids[0], false).await;

    let cluster = Cluster::start().await;
    let (Some(at_old), Some(at_new)) = (shell(&old.cluster).await, shell(&cluster).await) else { return };
    let (file, passphrase) = (at_old.path("saved"), [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")]);
    at_old.run_with(&["backup", &file], &passphrase, "").await.ok();
    at_new.run_with(&["restore", &file, "--yes"], &passphrase, "").await.ok();
    drop((at_old, at_new));
    let new = Office { cluster, ..old };
    let mut scim = Scim::at(new.cluster.https, &new.cluster.node.ca_file).await;
    assert_eq!(scim.get(&path).await["members"].as_array().unwrap().len(), PEOPLE);
    assert_eq!(outcome(&new, person("p0")).await, "BLOCKED");
    assert_eq!(outcome(&new, person("p509")).await, "p509-*");
    scim.patch(&path, &[members("replace", &[&ids[1]])]).await;
    assert_eq!(scim.get(&path).await["members"].as_array().unwrap().len(), 1);
    assert_eq!(outcome(&new, person("p509")).await, "DENIED");
}
