//! From what a provider says to a User and their Groups.

use octelium_api::{control::UnlinkUserRequest, core::ListUserOptions, login};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        history::story,
        people::support::{Office, WIKI, company, masked, person, web, who},
    },
    support::{
        api::{deletion, violations},
        manifest::{merge, only, resource, rule, secret, text},
    },
};

pub fn with(name: &str, more: Value) -> Value {
    let mut claims = person(name);
    merge(&mut claims, more);
    claims
}

pub fn human(name: &str, email: &str) -> Value {
    resource("User", name, json!({ "type": "HUMAN", "email": email }))
}

/// The User's [`masked`] name, `DENIED`, or the reason why they can't log in.
pub async fn outcome(office: &Office, claims: Value) -> String {
    let (browser, page) = office.visit_as(claims).await;
    if page.status == 200 { masked(&who(&browser).await) } else { page.reason() }
}

pub async fn only_for_staff(office: &Office) {
    let staff = only(&[rule("ALLOW", r#""staff" in ctx.user.spec.groups"#)]);
    office.cluster.api.apply(&[web("wiki", &office.upstream, staff)]).await;
}

#[tokio::test]
async fn a_first_log_in_makes_a_user_whose_name_is_free() {
    let office = Office::without_users().await;
    assert_eq!(outcome(&office, with("ann.lee", json!({ "name": "Ann Lee" }))).await, "ann-lee-*");
    let user = office.user("ann-lee-*").await;
    assert_eq!(user.metadata.as_ref().unwrap().display_name, "Ann Lee");
    assert_eq!(user.spec.as_ref().unwrap().email, "ann.lee@example.com");
    assert_eq!(login::links(&user)[0].subject, "id-of-ann.lee");
    let name = office.name_of("ann-lee-*").await;
    assert!(story(&office.cluster.api).await.contains(&format!("{name} (self-service): User {name} created")));
    assert!(outcome(&office, person("root")).await.starts_with("root-"));
    let unverified = outcome(&office, with("admin", json!({ "email_verified": false }))).await;
    assert!(unverified.starts_with("admin-"), "{unverified}");
    assert_eq!(office.user(&unverified).await.spec.unwrap().email, "");

    office.configure(json!({ "createUsers": false })).await;
    assert_eq!(outcome(&office, person("bob")).await, "NO_USER");
    let identities = json!([{ "identityProvider": "company", "identifier": "Bob@example.com" }]);
    let spec = json!({ "type": "HUMAN", "authentication": { "identities": identities } });
    office.cluster.api.apply(&[resource("User", "robert", spec), human("carol", "carol@example.com")]).await;
    office.configure(json!({ "createUsers": false, "disableEmailAsIdentity": true })).await;
    assert_eq!(outcome(&office, person("bob")).await, "robert");
    assert_eq!(outcome(&office, person("carol")).await, "NO_USER");
}

#[tokio::test]
async fn groups_come_only_from_rules_and_each_log_in_replaces_them() {
    let office = Office::start().await;
    only_for_staff(&office).await;
    assert_eq!(outcome(&office, person("alice")).await, "alice");
    office.configure(json!({ "groupRules": [{ "group": "staff", "from": "/employees" }] })).await;
    assert_eq!(outcome(&office, with("bob", json!({ "groups": ["staff"] }))).await, "DENIED");
    let (browser, page) = office.visit_as(with("alice", json!({ "groups": ["/employees"] }))).await;
    assert_eq!(page.text(), "hello");
    office.cluster.api.apply(&[human("alice", "alice@example.com")]).await;
    assert_eq!(browser.open(WIKI).await.text(), "hello", "`apply` keeps the link and its Groups");
    assert_eq!(outcome(&office, person("alice")).await, "DENIED");
    assert_eq!(browser.open(WIKI).await.status, 403, "in her other Sessions too");

    let senior = json!({ "match": "ctx.assertionMap.level > 2" });
    office.configure(json!({ "groupRules": [{ "group": "staff", "condition": senior }] })).await;
    assert_eq!(outcome(&office, with("alice", json!({ "level": 3 }))).await, "alice");
    assert_eq!(outcome(&office, with("alice", json!({ "level": "high" }))).await, "RULE_FAILED");
    office.configure(json!({ "groupRules": null })).await;
    assert_eq!(browser.open(WIKI).await.status, 403, "a Group goes with its rule");

    let last = rule("DENY", r#""staff" in ctx.user.spec.groups && ctx.assertionMap.level < 2"#);
    office.configure(json!({ "postAuthenticationRules": [last] })).await;
    assert_eq!(outcome(&office, with("carol", json!({ "level": 2 }))).await, "carol-*");
    assert_eq!(outcome(&office, with("dave", json!({ "level": 1 }))).await, "NOT_ADMITTED");
    let odd = with("dave", json!({ "level": "high" }));
    assert_eq!(outcome(&office, odd).await, "NOT_ADMITTED", "a DENY rule that fails denies");
    let users = office.cluster.api.core().list_user(ListUserOptions::default()).await.unwrap().into_inner().items;
    assert!(users.iter().all(|user| !user.metadata.as_ref().unwrap().name.starts_with("dave")));
}

/// Case 15.
#[tokio::test]
async fn apply_refuses_what_cannot_work_and_names_the_remedy() {
    let office = Office::start().await;
    let entra =
        |tenant: &str| json!({ "oidc": { "issuerURL": format!("https://login.microsoftonline.com/{tenant}/v2.0") } });
    // Disabled, so that no node would turn to these addresses even if one were accepted.
    for (mut more, remedy) in [
        (entra("common"), "TENANT-ID"),
        (entra("organizations"), "TENANT-ID"),
        (json!({ "oidc": null, "saml": { "metadataURL": "https://sso.test/metadata" } }), "Keycloak as a broker"),
        (json!({ "admission": null }), "needs `admission`"),
    ] {
        more["isDisabled"] = json!(true);
        let status = office.cluster.api.try_apply(&text(&[company(&office.provider, more)])).await.unwrap_err();
        assert!(format!("{status:?}").contains(remedy), "{status:?}");
    }
    let at_domain = web("default", &office.upstream, json!({}));
    let status = office.cluster.api.try_apply(&text(&[at_domain])).await.unwrap_err();
    assert!(violations(&status)[0].1.contains("give that Service another name"), "{status:?}");
}

/// Cases 16 and 17.
#[tokio::test]
async fn entra_works_without_email_claims_and_its_overage_marker_refuses() {
    let office = Office::without_users().await;
    only_for_staff(&office).await;
    let settings = json!({
        "oidc": { "emailClaim": "preferred_username" },
        "trustedEmailDomains": ["example.com"],
        "groupRules": [{ "group": "staff", "from": "0f3c" }],
    });
    office.configure(settings).await;
    office.cluster.api.apply(&[human("ann", "alice@example.com"), human("guest", "bob@other.test")]).await;
    let claims = |sub: &str, name: &str| json!({ "sub": sub, "preferred_username": name, "groups": ["0f3c"] });
    assert_eq!(outcome(&office, claims("1", "Alice@example.com")).await, "ann");
    assert_eq!(outcome(&office, claims("2", "bob@other.test")).await, "EMAIL_UNVERIFIED");

    let mut overage = claims("1", "alice@example.com");
    merge(&mut overage, json!({ "groups": null, "_claim_names": { "groups": "src1" } }));
    let (_, page) = office.visit_as(overage).await;
    let cause = office.cause_of(&page).await;
    assert!(page.reason() == "TOO_MANY_GROUPS" && cause.contains("SCIM") && cause.contains("group filter"), "{cause}");
}

/// Cases 18, 19 and 20.
#[tokio::test]
async fn only_a_verified_address_finds_a_user() {
    let office = Office::without_users().await;
    office.cluster.api.apply(&[human("ann", "alice@example.com"), human("kim", "kim@example.com")]).await;
    for said in [json!(false), json!("false"), Value::Null] {
        let (_, page) = office.visit_as(with("alice", json!({ "email_verified": said }))).await;
        assert!(page.reason() == "EMAIL_UNVERIFIED" && page.text().contains("verified your email"), "{page:?}");
    }
    assert_eq!(outcome(&office, with("alice", json!({ "email": "Alice@Example.com" }))).await, "ann");
    assert_ne!(outcome(&office, with("kim", json!({ "email": "\u{212a}im@example.com" }))).await, "kim");

    office.configure(json!({ "trustedEmailDomains": ["example.com"], "oidc": { "checkEmailVerified": true } })).await;
    assert_eq!(outcome(&office, with("bob", json!({ "email_verified": false }))).await, "EMAIL_UNVERIFIED");
    assert_eq!(outcome(&office, with("bob", json!({ "email_verified": null }))).await, "bob-*");

    let admission = json!({ "matchAny": null, "match": r#"ctx.assertionMap.hd == "example.com""# });
    office.configure(json!({ "admission": admission })).await;
    assert_eq!(outcome(&office, with("carol", json!({ "hd": "example.com" }))).await, "carol-*");
    assert_eq!(outcome(&office, with("dave", json!({ "hd": "other.test" }))).await, "NOT_ADMITTED");
    assert_eq!(outcome(&office, person("dave")).await, "NOT_ADMITTED", "a private account has no `hd`");
}

/// Case 21.
#[tokio::test]
async fn githubs_private_address_and_all_pages_of_teams_count() {
    let office = Office::start().await;
    only_for_staff(&office).await;
    let mut settings = office.provider.as_github();
    settings["admission"] = json!({ "matchAny": null, "match": r#""acme" in ctx.assertionMap.groups"# });
    settings["groupRules"] = json!([{ "group": "staff", "from": "Acme/team-149" }]);
    office.configure(settings).await;
    let account = |login: &str, organization: &str| {
        let team = |number| json!({ "slug": format!("team-{number}"), "organization": { "login": organization } });
        let emails = json!([
            { "email": "old@example.com", "primary": false, "verified": true },
            { "email": "alice@example.com", "primary": true, "verified": true },
        ]);
        let teams: Vec<_> = (0..150).map(team).collect();
        json!({ "id": 7, "login": login, "emails": emails, "orgs": [{ "login": organization }], "teams": teams })
    };
    assert_eq!(outcome(&office, account("octo", "Acme")).await, "alice");
    assert_eq!(outcome(&office, account("renamed", "Acme")).await, "alice");
    assert_eq!(login::links(&office.user("alice").await)[0].subject, "7");
    assert_eq!(outcome(&office, account("octo", "Other")).await, "NOT_ADMITTED");
    let identities = json!([{ "identityProvider": "company", "identifier": "octocat" }]);
    let spec = json!({ "type": "HUMAN", "authentication": { "identities": identities } });
    office.cluster.api.apply(&[resource("User", "cat", spec)]).await;
    let mut cat = account("OctoCat", "Acme");
    cat["id"] = json!(8);
    assert_eq!(outcome(&office, cat).await, "cat");
    assert_eq!(office.provider.requests("/login/oauth/authorize")[0]["scope"], "user:email read:org");
}

/// Case 22.
#[tokio::test]
async fn a_person_is_a_provider_and_a_subject() {
    let office = Office::without_users().await;
    let api = &office.cluster.api;
    let (first, _) = office.visit_as(person("alice")).await;
    let name = who(&first).await;
    let renamed = json!({ "email": "lee@example.com" });
    assert_eq!(outcome(&office, with("alice", renamed.clone())).await, "alice-*");
    assert_eq!(office.user(&name).await.spec.unwrap().email, "lee@example.com");
    assert_eq!(outcome(&office, with("successor", renamed.clone())).await, "LINKED_TO_ANOTHER");
    let request = UnlinkUserRequest { user: name.clone(), identity_provider: "company".to_owned() };
    api.control().unlink_user(request).await.unwrap();
    assert_eq!(first.fetch(WIKI, "GET", WIKI).await.status, 401);
    assert_eq!(outcome(&office, with("successor", renamed)).await, "alice-*");

    let (successor, _) = office.visit_as(person("successor")).await;
    api.apply(&[human(&name, "other@example.com")]).await;
    assert!(login::links(&office.user(&name).await).is_empty(), "the link goes with the address that led to it");
    assert_eq!(successor.fetch(WIKI, "GET", WIKI).await.status, 401, "and so do its Sessions");
    assert_eq!(outcome(&office, person("other")).await, "alice-*");

    api.apply(&[office.provider.resource("second", json!({}))]).await;
    office.provider.script().person = with("other", json!({ "sub": "at-second" }));
    let browser = office.browser();
    browser.click(&browser.open(WIKI).await, "second").await;
    assert_eq!((who(&browser).await.as_str(), login::links(&office.user(&name).await).len()), (&*name, 2));
}

/// Case 23.
#[tokio::test]
async fn user_info_supplies_what_the_id_token_lacks() {
    let office = Office::start().await;
    only_for_staff(&office).await;
    office.configure(json!({ "groupRules": [{ "group": "staff", "from": "all" }] })).await;
    let claims = with("alice", json!({ "groups": ["all"] }));
    assert_eq!(outcome(&office, claims.clone()).await, "alice");
    assert!(office.provider.requests("/userinfo").is_empty());
    office.provider.script().id_token = json!({ "email": null, "email_verified": null, "groups": null });
    assert_eq!(outcome(&office, with("bob", json!({ "groups": ["all"] }))).await, "bob");
    office.provider.script().id_token = json!({ "email_verified": null });
    assert_eq!(outcome(&office, with("carol", json!({ "groups": ["all"] }))).await, "carol-*");
    office.provider.script().user_info = json!({ "sub": "id-of-bob" });
    assert_eq!(outcome(&office, claims).await, "PROVIDER_INVALID");
}

fn at_github(id: u32, addresses: &[(&str, bool)]) -> Value {
    let emails = addresses
        .iter()
        .enumerate()
        .map(|(index, (email, verified))| json!({ "email": email, "primary": index == 0, "verified": verified }));
    json!({ "id": id, "login": format!("octo{id}"), "emails": emails.collect::<Value>() })
}

#[tokio::test]
async fn nobody_chooses_or_inherits_a_name_and_its_secret() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    office.configure(office.provider.as_github()).await;
    let auth = json!({ "bearer": { "fromSecretEval": r#""github-" + ctx.user.metadata.name"# } });
    api.apply(&[
        secret("github-deploy", "of-deploy"),
        web("wiki", &office.upstream, json!({ "config": { "http": { "auth": auth } } })),
    ])
    .await;
    let visit = async |id, address: &str| office.visit_as(at_github(id, &[(address, true)])).await;
    let (browser, _) = visit(1, "deploy@private.test").await;
    let name = who(&browser).await;
    assert_eq!((masked(&name).as_str(), office.upstream.seen().len()), ("deploy-*", 0));
    api.apply(&[secret(&format!("github-{name}"), "of-the-first")]).await;
    assert_eq!(browser.open(WIKI).await.text(), "hello");

    api.core().delete_user(deletion(&name)).await.unwrap();
    for (id, address) in [(2, "deploy@private.test"), (3, &format!("{name}@private.test"))] {
        assert_ne!(who(&visit(id, address).await.0).await, name);
    }
    assert_eq!(office.upstream.only().header("authorization"), Some("Bearer of-the-first"));
}

#[tokio::test]
async fn any_verified_address_at_github_finds_the_declared_user() {
    let office = Office::start().await;
    office.configure(office.provider.as_github()).await;
    assert_eq!(outcome(&office, at_github(1, &[("a@private.test", true), ("Alice@example.com", true)])).await, "alice");
    assert_eq!(
        outcome(&office, at_github(2, &[("eve@private.test", true), ("bob@example.com", false)])).await,
        "eve-*"
    );
    office.configure(json!({})).await;
    assert_eq!(outcome(&office, with("dave", json!({ "verified_emails": ["bob@example.com"] }))).await, "dave-*");
}

#[tokio::test]
async fn conditions_see_a_single_group_as_a_list() {
    let office = Office::start().await;
    office
        .configure(json!({ "admission": { "matchAny": null, "match": r#""staff" in ctx.assertionMap.groups"# } }))
        .await;
    assert_eq!(outcome(&office, with("alice", json!({ "groups": "staff" }))).await, "alice");
    assert_eq!(outcome(&office, with("alice", json!({ "groups": "former staff" }))).await, "NOT_ADMITTED");
}
