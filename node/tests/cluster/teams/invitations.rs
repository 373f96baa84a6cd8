//! Invitations to a team in the portal and the console, and what becomes of them and of those who have joined.

use std::{fs, sync::Arc};

use octelium_api::{
    Kind,
    control::{ChangeTeamMembersRequest, JoinTeamRequest, ListOwnTeamsRequest},
    core::{credential_token::Type, namespace},
    manifest,
};
use octelium_control::owned::{Change, Owner};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{open, visit},
        history::story,
        people::support::{
            Office, PORTAL,
            browser::{Browser, Page},
            employee, person as claims,
        },
        teams::{Teams, denied, team, token},
    },
    support::{
        api::{Api, by_name, deletion, soon_over},
        cluster::Cluster,
        llm::{Gateway, person},
        manifest::{inline, resource, rule},
        shell::shell,
        tool,
    },
};

fn delegated() -> Value {
    json!({ "ownersManageMembers": true })
}

async fn invite(api: &Api, team: &str, addresses: &[&str]) -> Result<(), Status> {
    let invite = addresses.iter().map(ToString::to_string).collect();
    let request = ChangeTeamMembersRequest { team: team.to_owned(), invite, ..Default::default() };
    api.control().change_team_members(request).await.map(drop)
}

async fn join(api: &Api) -> Result<(), Status> {
    api.control().join_team(JoinTeamRequest { team: "payments".to_owned() }).await.map(drop)
}

async fn status(api: &Api) -> namespace::Status {
    api.core().get_namespace(by_name("payments")).await.unwrap().into_inner().status.unwrap_or_default()
}

/// The log-in of a new person with the address `NAME@example.com`.
async fn colleague(root: &Api, name: &str) -> Api {
    let own = root.with(&person(root, name, &[]).await);
    root.apply(&[employee(name)]).await;
    own
}

async fn member(teams: &Teams, name: &str) -> Api {
    let own = colleague(&teams.cluster.api, name).await;
    invite(&teams.ann, "payments", &[&format!("{name}@example.com")]).await.unwrap();
    join(&own).await.unwrap();
    own
}

#[tokio::test]
async fn only_owners_invite_and_only_the_person_agrees() {
    let teams = Teams::start().await;
    let root = &teams.cluster.api;
    let spec = json!({ "rules": [rule("DENY", "!('payments' in ctx.teams)")] });
    root.apply(&[resource("Policy", "insiders", spec)]).await;
    let warnings = teams.permit(delegated()).await;
    assert!(warnings.iter().any(|warning| warning.contains("Policy `insiders`")), "{warnings:?}");

    denied(invite(&teams.vic, "payments", &["mia@example.com"]).await, "");
    let of_other = denied(invite(&teams.bea, "payments", &["mia@example.com"]).await, "ask its owners");
    assert_eq!(
        denied(invite(&teams.bea, "nothing", &["mia@example.com"]).await, ""),
        of_other.replace("payments", "nothing")
    );
    for bad in ["", "mia", "mia@", "a b@example.com", "mía@example.com", &"a@b".repeat(9_000)] {
        let refusal = invite(&teams.ann, "payments", &[bad]).await.unwrap_err();
        assert!(refusal.code() == Code::InvalidArgument && refusal.message().len() < 400, "{refusal:?}");
    }

    let mia = colleague(root, "mia").await;
    invite(&teams.ann, "payments", &["mia@example.com"]).await.unwrap();
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let spec = json!({ "type": "API_KEY", "user": "mia", "expiresAt": end.to_string() });
    root.apply(&[resource("Credential", "laptop", spec)]).await;
    let key = root.with(&token(root, "laptop").await.unwrap());
    denied(join(&key).await, "");
    denied(key.control().list_own_teams(ListOwnTeamsRequest {}).await, "");
    assert_eq!(join(&teams.bea).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(join(&teams.ann).await.unwrap_err().code(), Code::NotFound);
    join(&mia).await.unwrap();
    assert_eq!(status(root).await.joined_users, ["mia"]);
    denied(invite(&mia, "payments", &["eve@example.com"]).await, "");

    let many: Vec<_> = (0..100).map(|number| format!("p{number}@example.com")).collect();
    invite(&teams.ann, "payments", &Vec::from_iter(many.iter().map(String::as_str))).await.unwrap();
    invite(&teams.ann, "payments", &["p7@example.com"]).await.unwrap();
    assert_eq!(invite(&teams.ann, "payments", &["eve@example.com"]).await.unwrap_err().code(), Code::ResourceExhausted);

    let frozen = inline(&[rule("DENY", "ctx.api.kind == 'Namespace' && ctx.api.verb == 'update'")]);
    root.apply(&[resource("Group", "payments-leads", json!({ "authorization": frozen }))]).await;
    denied(invite(&teams.ann, "payments", &["p7@example.com"]).await, "");
}

#[tokio::test]
async fn memberships_outlast_manifests_and_end_with_their_user_or_team() {
    let teams = Teams::start().await;
    let root = &teams.cluster.api;
    teams.permit(delegated()).await;
    member(&teams, "mia").await;
    member(&teams, "tom").await;
    root.core().delete_user(deletion("tom")).await.unwrap();
    root.apply(&[employee("tom")]).await;
    assert_eq!(status(root).await.joined_users, ["mia"], "a namesake inherits nothing");

    Box::pin(a_backup_has_them(&teams.cluster)).await;

    let eve = colleague(root, "eve").await;
    invite(&teams.ann, "payments", &["eve@example.com"]).await.unwrap();
    let warnings = teams.permit(json!({})).await;
    assert!(warnings.iter().any(|warning| warning.contains("stay members")), "{warnings:?}");
    assert_eq!(join(&eve).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(status(root).await.joined_users, ["mia"]);
    let request =
        ChangeTeamMembersRequest { team: "payments".into(), remove: vec!["mia".into()], ..Default::default() };
    denied(teams.ann.control().change_team_members(request).await, "only administrators");

    root.apply(&[resource("Namespace", "payments", json!({}))]).await;
    teams.permit(delegated()).await;
    assert_eq!(status(root).await, namespace::Status::default());
}

#[tokio::test]
async fn an_invitation_expires() {
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return };
    let directory = tempfile::tempdir().unwrap();
    let clock = directory.path().join("clock");
    fs::write(&clock, "+0").unwrap();
    let environment = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let gateway = Gateway::within(directory, &[], &environment).await;
    let root = &gateway.api;
    colleague(root, "mia").await;
    root.apply(&[resource("Namespace", "payments", json!({ "team": delegated() }))]).await;
    invite(root, "payments", &["mia@example.com"]).await.unwrap();
    let Type::AuthenticationToken(token) = root.generate("mia").await else { panic!() };

    let log_in_after = async |days: &str| {
        fs::write(clock.with_extension("new"), days)
            .and_then(|()| fs::rename(clock.with_extension("new"), &clock))
            .unwrap();
        root.log_in(&token.authentication_token).await
    };
    let offers =
        async |api: &Api| api.control().list_own_teams(ListOwnTeamsRequest {}).await.unwrap().into_inner().offers;
    assert_eq!(offers(&log_in_after("+13d").await).await.len(), 1);
    let late = log_in_after("+15d").await;
    assert_eq!(offers(&late).await, []);
    assert_eq!(join(&late).await.unwrap_err().code(), Code::NotFound);
}

/// The team is new in one cluster, and manifests have already created it in the other.
async fn a_backup_has_them(old: &Cluster) {
    let Some(at_old) = shell(old).await else { return };
    let file = at_old.path("saved");
    let passphrase = [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")];
    at_old.run_with(&["backup", &file], &passphrase, "").await.ok();

    for has_team in [false, true] {
        let new = Cluster::start().await;
        if has_team {
            new.api.apply(&[resource("Namespace", "payments", json!({ "team": {} }))]).await;
        }
        shell(&new).await.unwrap().run_with(&["restore", &file, "--yes"], &passphrase, "").await.ok();
        assert_eq!(status(&new.api).await.joined_users, ["mia"], "{has_team}");
    }
}

#[tokio::test]
async fn kubernetes_keeps_those_who_have_joined_and_owns_those_it_lists() {
    let cluster = Cluster::start().await;
    let root = &cluster.api;
    let Some(shell) = shell(&cluster).await else { return };
    let lea = root.with(&person(root, "lea", &["payments-leads"]).await);
    let reconcile = async |source: &str| {
        let document = team("payments", json!({ "ownersManageMembers": true, "members": { "users": ["sam"] } }));
        let object = manifest::from_json(Kind::Namespace, &document).unwrap();
        let owner = Owner { object: "git/it".into(), source: source.into(), adopt: None };
        let control = &cluster.node.control;
        let put = Change::Put(Arc::new(control.check_owned(None, &[(object, owner)]).remove(0).unwrap()));
        assert!(control.change_owned(None, vec![put]).await.values().all(Result::is_ok));
    };
    reconcile("first").await;

    let mia = colleague(root, "mia").await;
    invite(&lea, "payments", &["mia@example.com"]).await.unwrap();
    join(&mia).await.unwrap();
    let before = root.versions().await;
    reconcile("first").await;
    assert_eq!(root.versions().await, before, "the operator comes to rest");
    reconcile("second").await;
    assert_eq!(status(root).await.joined_users, ["mia"]);

    let Type::AuthenticationToken(token) = root.generate("lea").await else { panic!() };
    shell.run(&["logout"]).await.ok();
    shell.run_with(&["login", "--auth-token", "-"], &[], &token.authentication_token).await.ok();
    shell.run(&["set", "team", "payments", "--per-member", "5/month"]).await.ok();
    let removal = shell.run(&["delete", "member", "sam", "mia", "--team", "payments"]).await;
    assert!(removal.out.contains("mia removed") && removal.errors.contains("object in Kubernetes"), "{removal:?}");
}

/// Sends a form of the console with these fields changed.
async fn send(browser: &Browser, path: &str, changed: &[(&str, &str)]) -> Page {
    let page = visit(browser, path).await;
    let shown = page.filled_in();
    let mut fields: Vec<_> = shown.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    fields.retain(|(name, _)| changed.iter().all(|(other, _)| other != name));
    fields.extend(changed);
    browser.submit(&page, page.url.path(), &fields).await
}

#[track_caller]
fn expect(page: &Page, status: u16, text: &str) {
    assert!(page.status == status && page.text().contains(text), "{text}: {page:?}");
}

#[tokio::test]
async fn a_lead_invites_in_the_console_and_a_newcomer_answers_in_the_portal() {
    let office = Office::start().await;
    office.configure(json!({ "createUsers": true, "admission": { "matchAny": true } })).await;
    let Cluster { api: root, https, node, .. } = &office.cluster;
    let lea = root.with(&person(root, "lea", &["payments-leads"]).await);
    let budget =
        resource("Budget", "payments", json!({ "for": { "team": "payments" }, "every": "MONTH", "total": "500" }));
    root.apply(&[team("payments", json!({})), budget]).await;

    let admin = open(root, &[*https], &node.ca_file).await;
    expect(&send(&admin, "/team-settings?name=payments", &[("delegated", "yes")]).await, 200, "are changed");
    let lead = open(&lea, &[*https], &node.ca_file).await;
    expect(&visit(&lead, "/team?name=payments").await, 200, "Invite or remove members");
    let members = "/team-members?name=payments";
    expect(&send(&lead, members, &[("invite", "<b>")]).await, 400, "Expected an email address");
    let addresses = "Mia@Example.com, eve@example.com, joe@example.com";
    expect(&send(&lead, members, &[("invite", addresses)]).await, 200, "invited to team payments");
    expect(&send(&lead, members, &[("withdraw", "joe@example.com")]).await, 200, "no longer invited");

    // An address that the provider hasn't verified is nobody's.
    let unverified = json!({ "sub": "other", "email": "mia@example.com", "email_verified": false });
    let (stranger, _) = office.visit_as(unverified).await;
    let page = stranger.open(&format!("{PORTAL}/teams")).await;
    assert!(page.status == 200 && !page.text().contains("payments"), "{page:?}");

    let (eve, _) = office.visit_as(claims("eve")).await;
    let page = eve.open(&format!("{PORTAL}/teams")).await;
    expect(&eve.submit(&page, "/teams", &[("do", "leave")]).await, 200, "declined");
    expect(&eve.submit(&page, "/teams", &[("do", "join")]).await, 404, "no open invitation");
    let told = story(&lea).await.join("\n");
    assert!(
        told.contains("eve@example.com (self-service): Namespace payments updated (declined by eve@example.com)"),
        "{told}"
    );

    let (mia, _) = office.visit_as(claims("mia")).await;
    let offer = mia.click(&mia.open(PORTAL).await, "Review the invitation").await;
    expect(&offer, 200, "The team pays");
    let joined = mia.submit(&offer, "/teams", &[("do", "join")]).await;
    expect(&joined, 200, "You have joined team payments");
    let name = status(root).await.joined_users.remove(0);

    let amounts = "/member-amounts?name=payments";
    let field = format!("amount-{name}");
    expect(&send(&lead, amounts, &[("each", "600")]).await, 400, "more than the $500 a month");
    expect(&send(&lead, amounts, &[("each", "50"), (&field, "600")]).await, 400, "more than the $500 a month");
    expect(&send(&lead, amounts, &[("each", "50"), (&field, "100")]).await, 200, "are saved");
    let spec = async || root.core().get_budget(by_name("members.payments")).await.unwrap().into_inner().spec.unwrap();
    let saved = spec().await;
    assert_eq!((&*saved.per_user, &*saved.exceptions[0].amount, &*saved.exceptions[0].until), ("50", "100", ""));
    expect(&send(&lead, amounts, &[(&field, "")]).await, 200, "are saved");
    assert_eq!(spec().await.exceptions, []);

    expect(&mia.submit(&joined, "/teams", &[("do", "leave")]).await, 200, "You have left");
    send(&lead, members, &[("invite", "mia@example.com")]).await;
    expect(&mia.submit(&offer, "/teams", &[("do", "join")]).await, 200, "You have joined");
    expect(&send(&lead, members, &[("remove", &name)]).await, 200, "removed from team payments");
    assert_eq!(status(root).await, namespace::Status::default());
}
