//! Leaving: the makers of tokens, the rank of locks, suspended teams, off-boarding and the list of members.

use std::sync::Arc;

use octelium_api::{
    control::{
        ExplainDecisionRequest, GetOffboardingRequest, ListPermissionsRequest, ListTeamMembersRequest, Offboarding,
        SetLockRequest, list_permissions_request::Question,
    },
    core::{GenerateCredentialTokenRequest, ListUserOptions, credential_token, event::Type},
    manifest::{Limits, parse},
    meta::ObjectReference,
};
use octelium_control::owned::{Change, Owner, TeamNamespace};
use serde_json::json;
use tonic::{Code, Request, Status};

use crate::{
    fixtures::{
        console::support::{open, visit},
        events::expect,
        history::{newest, roll_back},
        people::{
            scim::client::{account, provisioned},
            support::person as claims_of,
        },
        teams::{Teams, denied, key, team, token},
    },
    support::{
        api::{Api, deletion},
        cluster::Cluster,
        http::{get, post},
        llm::person,
        manifest::{resource, service, workload},
        shell::shell,
        until,
    },
};

fn named(name: &str) -> Option<ObjectReference> {
    Some(ObjectReference { name: name.to_owned(), ..Default::default() })
}

async fn set_lock(api: &Api, kind: &str, name: &str, is_locked: bool) -> Result<(), Status> {
    api.control().set_lock(SetLockRequest { kind: kind.to_owned(), r#ref: named(name), is_locked }).await.map(drop)
}

async fn administer(api: &Api) -> Result<(), Status> {
    api.core().list_user(ListUserOptions::default()).await.map(drop)
}

async fn offboarding(api: &Api, user: &str) -> Result<Offboarding, Status> {
    Ok(api.control().get_offboarding(GetOffboardingRequest { user: user.to_owned() }).await?.into_inner())
}

async fn rotate_with_overlap(api: &Api, key: &str) -> String {
    let mut request = Request::new(GenerateCredentialTokenRequest { credential_ref: named(key) });
    request.metadata_mut().insert("overlap", "1h".parse().unwrap());
    match api.core().generate_credential_token(request).await.unwrap().into_inner().r#type {
        Some(credential_token::Type::AccessToken(token)) => token.access_token,
        other => panic!("{other:?}"),
    }
}

/// Makes a new secret for the OAuth2 client, and an access token with it.
async fn client_token(cluster: &Cluster, maker: &Api, user: &str) -> String {
    let (id, secret) = maker.oauth2_client(user).await;
    let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
    let call = post("octelium.test", "/oauth2/token", form).header("Content-Type", "application/x-www-form-urlencoded");
    cluster.call(&call).await.json()["access_token"].as_str().unwrap().to_owned()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    let squeezed = text.split_whitespace().collect::<Vec<_>>().join(" ");
    parts.iter().for_each(|part| assert!(squeezed.contains(part), "no `{part}` in {text}"));
}

#[tokio::test]
async fn the_keys_of_a_lead_who_has_left_serve_but_do_not_administer() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, .. } = &teams;
    let root = &cluster.api;
    let max = root.with(&person(root, "max", &["payments-leads"]).await);
    let first = key(ann, "ci.payments", json!({})).await.unwrap();
    ann.apply(&[teams.orders(json!({})), workload("child.payments")]).await;
    teams.permit(json!({ "owners": { "users": ["ci.payments", "child.payments"] } })).await;
    key(&root.with(&first), "child.payments", json!({})).await.unwrap();
    // A key can't shed its makers by rotating itself.
    let child = token(&root.with(&first), "child.payments").await.unwrap();
    let child = token(&root.with(&child), "child.payments").await.unwrap();
    let second = rotate_with_overlap(&max, "ci.payments").await;

    set_lock(root, "User", "ann", true).await.unwrap();
    let cause = "creator `ann` is locked";
    for token in [&first, &child] {
        denied(administer(&root.with(token)).await, cause);
        assert_eq!(cluster.call(&get("orders.payments", "/").token(token)).await.status, 200);
    }
    administer(&root.with(&second)).await.unwrap();
    let questions = vec![Question { verb: "list".into(), kind: "User".into(), ..Default::default() }];
    let can_i =
        root.with(&first).control().list_permissions(ListPermissionsRequest { questions, ..Default::default() }).await;
    assert_has(&can_i.unwrap().into_inner().permissions[0].reason, &[cause]);
    let refusal = denied(administer(&root.with(&first)).await, "decision ");
    let request = ExplainDecisionRequest { id: refusal.split_once("decision ").unwrap().1[..32].to_owned() };
    let why = until("the record", async || root.control().explain_decision(request.clone()).await.ok()).await;
    assert_has(&why.into_inner().advice, &[cause]);
    expect(&max, Type::KeyMakerLeft, &["child.payments was made by ann, who is locked", "ci.payments"]).await;
    expect(bea, Type::KeyMakerLeft, &[]).await;

    let seen = offboarding(&max, "ann").await.unwrap();
    assert_eq!((seen.groups.len(), seen.resources.len(), seen.teams.len(), seen.tokens.len()), (0, 0, 1, 2));
    assert_eq!(offboarding(bea, "ann").await.unwrap_err().code(), Code::NotFound);
    assert_eq!(offboarding(root, "a b").await.unwrap_err().code(), Code::InvalidArgument);
    let browser = open(&max, &[cluster.https], &cluster.node.ca_file).await;
    let page = visit(&browser, "/offboard?name=ann").await.answer.text();
    assert_has(
        &page,
        &["Locked", "/console/rotate-key?name=child.payments", "End a Session", "owner of team payments"],
    );
    set_lock(root, "User", "ann", false).await.unwrap();
    administer(&root.with(&child)).await.unwrap();

    let Some(shell) = shell(cluster).await else { return };
    assert_has(&shell.run(&["lock", "user", "ann"]).await.errors, &["ann made 2 tokens for others"]);
    assert_has(&shell.run(&["get", "users"]).await.ok(), &["LOCKED"]);
    let had = [
        "User ann is locked",
        "GROUP payments-leads",
        "payments owner",
        "orders.payments",
        "Credential ann",
        "Session ann-",
    ];
    assert_has(&shell.run(&["offboard", "ann"]).await.ok(), &had);
    assert_has(&shell.run(&["delete", "user", "ann"]).await.errors, &["octeliumctl offboard ann"]);
    let made = ["User ann is deleted", "child.payments API_KEY child.payments its token", "1 earlier Session"];
    assert_has(&shell.run(&["offboard", "ann"]).await.ok(), &made);
    person(root, "ann", &[]).await;
    denied(administer(&root.with(&child)).await, "creator `ann` is deleted");

    let rotated = shell.run(&["offboard", "ann", "--rotate"]).await.ok();
    let new = rotated.lines().find_map(|line| line.strip_prefix("Access token: ")).unwrap();
    for (token, works) in [(&*first, false), (&*child, false), (&*second, true), (new, true)] {
        let code = administer(&root.with(token)).await.err().map(|status| status.code());
        assert_eq!(code, (!works).then_some(Code::Unauthenticated));
    }
    expect(root, Type::KeyMakerLeft, &[]).await;
}

#[tokio::test]
async fn an_administrator_who_leaves_takes_along_only_the_programs_of_her_making() {
    let cluster = Cluster::start().await;
    let root = &cluster.api;
    let full = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let administrator = async |maker: &Api, name: &str| {
        let token = person(maker, name, &[]).await;
        let spec = json!({ "type": "HUMAN", "authorization": full["authorization"] });
        maker.apply(&[resource("User", name, spec)]).await;
        root.with(&token)
    };
    let ann = administrator(root, "ann").await;
    let bob = administrator(&ann, "bob").await;
    let of_root = root.with(&key(root, "setup", full.clone()).await.unwrap());
    let of_bob = root.with(&key(&bob, "deploy", full.clone()).await.unwrap());
    let once = json!({ "maxAuthentications": 1, "autoDelete": true, "authorization": full["authorization"] });
    let of_ann = root.with(&ann.login("robot", once, &[]).await.access);
    let old_client = root.with(&client_token(&cluster, &ann, "client").await);
    let new_client = root.with(&client_token(&cluster, &bob, "client").await);
    let client = resource("User", "client", json!({ "type": "WORKLOAD", "authorization": full["authorization"] }));
    ann.apply(&[client]).await;

    denied(set_lock(&of_ann, "User", "ann", true).await, "this would shut you out");
    ann.core().delete_user(deletion("root")).await.unwrap();
    bob.apply(&[resource("User", "ann", json!({ "type": "HUMAN", "isDisabled": true }))]).await;
    for api in [&bob, &of_root, &of_bob, &new_client] {
        administer(api).await.unwrap();
    }
    for api in [&of_ann, &old_client] {
        denied(administer(api).await, "creator `ann` is disabled");
    }
    expect(&bob, Type::KeyMakerLeft, &["bob of bob", "client-oauth2", "robot-login"]).await;
}

#[tokio::test]
async fn a_lock_needs_the_rank_of_its_setter() {
    let teams = Teams::start().await;
    let (root, ann, name) = (&teams.cluster.api, &teams.ann, "ci.payments");
    let ci = key(ann, name, json!({})).await.unwrap();
    let session = root.session_of(&teams.cluster, &ci).await.metadata.unwrap().name;
    for (kind, locked) in [("User", name), ("Credential", name), ("Session", session.as_str())] {
        for is_locked in [true, false, true] {
            set_lock(ann, kind, locked, is_locked).await.unwrap();
        }
        // The administrator takes her lock over, and she can't take it back.
        set_lock(root, kind, locked, true).await.unwrap();
        set_lock(ann, kind, locked, true).await.unwrap();
        ann.apply(&[workload(name)]).await;
        let cause = format!("an administrator has locked {kind} `{locked}`");
        denied(set_lock(ann, kind, locked, false).await, &cause);
        denied(ann.core().delete_user(deletion(name)).await, &cause);
        if kind != "Session" {
            denied(roll_back(ann, &newest(ann).await).await, &cause);
        }
        token(ann, name).await.unwrap_err();
        set_lock(root, kind, locked, false).await.unwrap();
    }
    ann.core().delete_user(deletion(name)).await.unwrap();
}

#[tokio::test]
async fn a_locked_namespace_suspends_its_team() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, tokens, .. } = &teams;
    let (root, control) = (&cluster.api, &cluster.node.control);
    root.apply(&[service("shared", &teams.search.url(), json!({ "authorization": null })), teams.orders(json!({}))])
        .await;
    let settings = json!({ "sharedServices": [{ "name": "shared" }], "kubernetesNamespaces": ["pay"] });
    teams.permit(settings.clone()).await;
    let ci = key(ann, "ci.payments", json!({})).await.unwrap();
    ann.apply(&[resource("Credential", "login.payments", json!({ "type": "AUTH_TOKEN", "user": "ci.payments" }))])
        .await;
    let credential_token::Type::AuthenticationToken(login) = ann.generate("login.payments").await else { panic!() };
    let namespace = TeamNamespace { team: "payments".into(), namespace: "pay".into() };
    let object = parse("git.yaml", &workload("git.payments").to_string(), &Limits::default()).unwrap().remove(0).object;
    let owner = Owner { object: "pay/git".into(), source: "list".into(), adopt: None };
    let change = Change::Put(Arc::new(control.check_owned(Some(&namespace), &[(object, owner)]).remove(0).unwrap()));
    let assert_works = async |works: bool| {
        for (host, token, code) in [
            ("orders.payments", &tokens[2], "TEAM_LOCKED"),
            ("shared", &ci, "DENIED"),
            ("shared", &tokens[0], "DENIED"),
        ] {
            let answer = cluster.call(&get(host, "/").token(token)).await;
            assert_eq!(answer.short(), if works { (200, "") } else { (403, code) }, "{host}");
        }
        assert_eq!(root.try_log_in(&login.authentication_token, &[]).await.is_ok(), works);
        assert_eq!(
            control.change_owned(Some(&namespace), vec![change.clone()]).await.values().all(Result::is_ok),
            works
        );
        assert_eq!(administer(ann).await.is_ok(), works);
        administer(bea).await.unwrap();
    };

    denied(set_lock(ann, "Namespace", "payments", true).await, "you may not update Namespace");
    assert_has(set_lock(root, "Namespace", "default", true).await.unwrap_err().message(), &["has no team"]);
    let browser = open(root, &[cluster.https], &cluster.node.ca_file).await;
    let question = visit(&browser, "/team?name=payments&action=lock").await;
    assert_has(&browser.submit(&question, "/console/team", &[]).await.answer.text(), &["Locked", "Unlock"]);
    teams.permit(crate::support::llm::with(settings, json!({ "allowPeople": true }))).await;
    assert_works(false).await;
    let rotated = rotate_with_overlap(root, "ci.payments").await;
    assert_eq!(cluster.reason_of(&cluster.call(&get("shared", "/").token(&rotated)).await).await, "TEAM_LOCKED");
    denied(set_lock(ann, "Namespace", "payments", false).await, "team `payments` is suspended");

    let Some(shell) = shell(cluster).await else { return };
    assert_has(&shell.run(&["get", "namespaces"]).await.ok(), &["LOCKED"]);
    assert_eq!(shell.run(&["unlock", "namespace", "payments"]).await.ok(), "Namespace payments unlocked\n");
    assert_works(true).await;
}

#[tokio::test]
async fn a_lead_sees_her_members_and_nothing_of_their_other_work() {
    let (office, mut scim) = provisioned(
        json!({ "groupRules": [{ "group": "staff", "from": "Staff" }], "admission": { "matchAny": true } }),
    )
    .await;
    let (cluster, root) = (&office.cluster, &office.cluster.api);
    let lea = root.with(&person(root, "lea", &["help-leads"]).await);
    let stranger = root.with(&person(root, "tom", &["merger-leads"]).await);
    let sam = root.with(&person(root, "sam", &["staff", "merger"]).await);
    let members = |group: &str| json!({ "members": { "groups": [group] } });
    root.apply(&[team("help", members("staff")), team("merger", members("merger"))]).await;
    let id = scim.create("Users", &account("dir")).await;
    scim.create("Groups", &json!({ "displayName": "Staff", "members": [{ "value": id }] })).await;
    scim.set_active(&id, false).await;
    let mut claims = claims_of("sso");
    claims["groups"] = json!(["Staff"]);
    office.visit_as(claims).await;

    let list = async |api: &Api, after: &str, limit: u32| {
        let request = ListTeamMembersRequest { team: "help".into(), after: after.into(), limit, ..Default::default() };
        let members = api.control().list_team_members(request).await?.into_inner().members.into_iter();
        let lines =
            members.map(|it| format!("{} {} {} {}", &it.user[..3], it.roles.concat(), it.groups.concat(), it.standing));
        Ok::<_, Status>(lines.collect::<Vec<_>>())
    };
    let all = [
        "dir member staff disabled",
        "lea owner help-leads active",
        "sam member staff active",
        "sso member staff active",
    ];
    assert_eq!(list(&lea, "", 0).await.unwrap(), all);
    assert_eq!(list(&lea, "lea", 1).await.unwrap(), all[2..3]);
    assert_eq!(list(&lea, "", 1_001).await.unwrap_err().code(), Code::InvalidArgument);
    denied(list(&stranger, "", 0).await, "you need a role in team `help`");
    denied(list(&sam, "", 0).await, "a policy does not allow this");
    let browser = open(&lea, &[cluster.https], &cluster.node.ca_file).await;
    for path in ["/team?name=help", "/members?name=help", "/offboard?name=sam"] {
        let page = visit(&browser, path).await.answer.text();
        assert!(page.contains("member, through staff") && !page.contains("merger"), "{page}");
    }
    let Some(shell) = shell(cluster).await else { return };
    assert_has(&shell.run(&["get", "members", "help"]).await.ok(), &all[1..3]);
    assert_has(&shell.run(&["get", "users"]).await.ok(), &["DISABLED"]);
    assert_eq!(shell.run(&["get", "members"]).await.code, 2);
}
