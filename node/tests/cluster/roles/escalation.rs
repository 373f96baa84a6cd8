//! The role `people` makes nobody an administrator, and takes none over.

use octelium_api::{
    control::{ChangeTeamMembersRequest, ImportKeysRequest, ImportedKey, SetLockRequest, UnlinkUserRequest},
    core::{GenerateCredentialTokenRequest, Group, ListSessionOptions, User},
    manifest,
    meta::ObjectReference,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{having, holder, person};
use crate::{
    fixtures::{
        history::{change, roll_back},
        people::support::{Office, employee, sessions_of},
        teams::{denied, key, team},
    },
    support::{
        api::{Api, by_name, deletion, soon_over},
        cluster::Cluster,
        manifest::{at, inline, merge, resource, rule, text, workload},
    },
};

const FULL: &str = "octelium-api-full-access";
const OF_API: &str = r#"ctx.namespace.metadata.name == "octelium-api""#;

/// Parts of the refusals.
const RULES: &str = "can't change the role, Policies or grants";
const GAIN: &str = "after which a rule may let User";
const PROTECTED: &str = "can't change the rights, log-in or keys of User";
const GROUP: &str = "whose members have a role";
const TAKEOVER: &str = "single sign-on could bring it a role";

fn named(name: &str) -> Option<ObjectReference> {
    Some(ObjectReference { name: name.to_owned(), ..Default::default() })
}

async fn set_lock(api: &Api, kind: &str, name: &str, is_locked: bool) -> Result<(), Status> {
    api.control().set_lock(SetLockRequest { kind: kind.to_owned(), r#ref: named(name), is_locked }).await.map(drop)
}

async fn generate(api: &Api, name: &str) -> Result<(), Status> {
    api.core().generate_credential_token(GenerateCredentialTokenRequest { credential_ref: named(name) }).await.map(drop)
}

async fn apply(api: &Api, document: &Value) -> Result<(), Status> {
    api.try_apply(&document.to_string()).await.map(drop)
}

fn group(name: &str, spec: Value) -> Value {
    resource("Group", name, spec)
}

fn member(name: &str, groups: &[&str]) -> Value {
    person(name, json!({ "groups": groups }))
}

fn credential(r#type: &str, user: &str) -> Value {
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 3_600, nanos: 0 };
    resource(
        "Credential",
        &format!("for-{user}"),
        json!({ "type": r#type, "user": user, "expiresAt": end.to_string() }),
    )
}

fn with(mut document: Value, patch: Value) -> Value {
    merge(&mut document, patch);
    document
}

fn on_api(effect: &str, condition: &str) -> Value {
    at(if effect == "DENY" { -2 } else { 0 }, rule(effect, &format!("{OF_API} && ({condition})")))
}

fn cluster_rules(rules: &[Value]) -> Value {
    resource("ClusterConfig", "default", json!({ "authorization": inline(rules) }))
}

/// A cluster with the Groups `admins`, `auditors` and `eng`, the administrator `boss`, `ann`, and a holder of the role.
async fn start() -> (Cluster, Api) {
    let cluster = Cluster::start().await;
    let documents = [
        group("admins", having(FULL)),
        group("auditors", having("octelium-api-read-only")),
        group("eng", json!({})),
        member("boss", &["admins"]),
        member("ann", &[]),
    ];
    cluster.api.apply(&documents).await;
    let desk = cluster.api.with(&holder(&cluster, "people").await);
    (cluster, desk)
}

/// Tries each document by `Apply`, and a User or Group also by its own method.
async fn assert_refused(cluster: &Cluster, desk: &Api, attempts: &[(Value, &str)]) {
    let before = cluster.api.versions().await;
    for (document, part) in attempts {
        let status = apply(desk, document).await.expect_err(&document.to_string());
        assert!(status.message().contains(part), "{document}: {status:?}");
        denied(Err::<(), _>(status), "ask an administrator with the role `all`");

        let kind = document["kind"].as_str().unwrap().parse().unwrap();
        let object = manifest::from_json(kind, document).unwrap();
        let exists = cluster.node.control.watch().borrow().by_name(kind, object.name()).is_some();
        let result = match (User::try_from(object.clone()), Group::try_from(object), exists) {
            (Ok(user), _, true) => desk.core().update_user(user).await.map(drop),
            (Ok(user), _, false) => desk.core().create_user(user).await.map(drop),
            (_, Ok(group), true) => desk.core().update_group(group).await.map(drop),
            (_, Ok(group), false) => desk.core().create_group(group).await.map(drop),
            _ => continue,
        };
        denied(result, part);
    }
    assert_eq!(cluster.api.versions().await, before);
}

#[tokio::test]
async fn it_writes_no_rule_and_fills_no_group_that_has_a_role() {
    let (cluster, desk) = start().await;
    // In edition 1, this makes administrators too.
    cluster.api.apply(&[group("staff", having("allow-all")), group("money", having("role/money"))]).await;
    let own = |groups: &[&str]| with(workload("of-people"), json!({ "spec": { "groups": groups } }));
    let dormant = json!({ "authorization": inline(&[on_api("ALLOW", "'later' in ctx.user.spec.groups")]) });

    let attempts = [
        (person("ann", having(FULL)), RULES),
        (person("ann", having("role/people")), RULES),
        (person("new", having("role/money")), RULES),
        (person("ann", dormant.clone()), RULES),
        (group("eng", having(FULL)), RULES),
        (group("new", dormant), RULES),
        (group("admins", json!({})), RULES),
        (with(credential("AUTH_TOKEN", "ann"), json!({ "spec": having(FULL) })), RULES),
        (with(credential("API_KEY", "ann"), json!({ "spec": { "grants": ["wiki"] } })), RULES),
        (member("ann", &["admins"]), GAIN),
        (member("ann", &["auditors"]), GAIN),
        (member("ann", &["people"]), GAIN),
        (member("ann", &["money"]), GAIN),
        (member("ann", &["staff"]), GAIN),
        (member("new", &["admins"]), GAIN),
        (own(&["people", "admins"]), PROTECTED),
        (own(&["people", "money"]), PROTECTED),
        (member("boss", &["admins", "money"]), GROUP),
    ];
    assert_refused(&cluster, &desk, &attempts).await;

    // Each half is harmless alone.
    let together = [group("new", json!({})), member("ann", &["new", "admins"])];
    denied(desk.try_apply(&text(&together)).await, GAIN);
    denied(desk.core().delete_group(deletion("auditors")).await, RULES);
}

#[tokio::test]
async fn it_changes_nothing_that_a_rule_on_the_api_reads() {
    let (cluster, desk) = start().await;
    let rules = [
        on_api("ALLOW", "'ops' in ctx.user.spec.groups"),
        on_api("ALLOW", "'planned' in ctx.user.spec.groups"),
        on_api("ALLOW", "ctx.user.spec.email.endsWith('@ops.example.com')"),
        on_api("ALLOW", "ctx.user.metadata.labels.level == 'top'"),
        on_api("ALLOW", "ctx.user.metadata.name == 'gone'"),
        on_api("ALLOW", "has(ctx.user.spec.attrs.night) && now().getHours() == 25"),
        on_api("ALLOW", "ctx.user.spec.attrs.method == ctx.request.grpc.method"),
        on_api("ALLOW", "ctx.groups.exists(group, group.spec.attrs.admin == true)"),
        on_api("ALLOW", "ctx.user.metadata.name == 'eve' && ctx.groups.exists(group, group.spec.attrs.x == 1)"),
        on_api("ALLOW", "'infra' in ctx.teams"),
        on_api("DENY", "'suspended' in ctx.user.spec.groups"),
    ];
    let infra = json!({ "members": { "groups": ["infra-members"] }, "ownersManageMembers": true });
    let mut documents = Vec::from(["ops", "suspended", "infra-members"].map(|name| group(name, json!({}))));
    documents.extend([
        resource("Namespace", "infra", json!({ "team": infra })),
        member("eve", &["eng"]),
        member("sam", &["admins", "suspended"]),
        member("tom", &["suspended"]),
        cluster_rules(&rules),
    ]);
    cluster.api.apply(&documents).await;
    let invite = vec!["new@example.com".to_owned()];
    let invitation = ChangeTeamMembersRequest { team: "infra".to_owned(), invite, ..Default::default() };
    cluster.api.control().change_team_members(invitation.clone()).await.unwrap();
    assert!(desk.control().change_team_members(invitation).await.is_err());

    let attempts = [
        (member("ann", &["ops"]), GAIN),
        (person("ann", json!({ "email": "new@example.com" })), GAIN),
        (member("ann", &["infra-members"]), GAIN),
        (group("planned", json!({})), GROUP),
        (person("ann", json!({ "email": "ann@ops.example.com" })), GAIN),
        (with(member("ann", &[]), json!({ "metadata": { "labels": { "level": "top" } } })), GAIN),
        (person("ann", json!({ "attrs": { "night": true } })), GAIN),
        (person("ann", json!({ "attrs": { "method": "CreateBackup" } })), GAIN),
        (member("gone", &[]), GAIN),
        (group("eng", json!({ "attrs": { "admin": true } })), GROUP),
        (group("eng", json!({ "attrs": { "x": 1 } })), GAIN),
        (member("sam", &["admins"]), GAIN),
        (member("tom", &["suspended", "admins"]), GROUP),
        (member("boss", &["admins", "suspended"]), PROTECTED),
    ];
    assert_refused(&cluster, &desk, &attempts).await;
    assert!(desk.core().delete_group(deletion("suspended")).await.is_err());

    apply(&desk, &person("ann", json!({ "email": "ann@example.com", "attrs": { "desk": 7 } }))).await.unwrap();
    apply(&desk, &group("eng", json!({ "attrs": { "floor": 2 } }))).await.unwrap();
}

#[tokio::test]
async fn it_takes_no_administrator_over_and_locks_none_out() {
    let (cluster, desk) = start().await;
    let root = &cluster.api;
    // Only its Credential makes `ci` an administrator.
    root.login("ci", having(FULL), &[]).await;
    root.caller_of("controller", having("role/money")).await;
    root.apply(&[person("away", having(FULL))]).await;
    set_lock(root, "User", "away", true).await.unwrap();

    let boss = |patch: Value| with(member("boss", &["admins"]), json!({ "spec": patch }));
    let attempts = [
        (boss(json!({ "email": "desk@example.com" })), PROTECTED),
        (boss(json!({ "type": "WORKLOAD" })), PROTECTED),
        (boss(json!({ "isDisabled": true })), PROTECTED),
        (boss(json!({ "session": { "maxPerUser": 1 } })), PROTECTED),
        (member("boss", &[]), PROTECTED),
        (credential("INVITATION", "boss"), PROTECTED),
        (credential("API_KEY", "boss"), PROTECTED),
        (credential("AUTH_TOKEN", "root"), PROTECTED),
        (credential("OAUTH2", "ci"), PROTECTED),
        (credential("ACCESS_TOKEN", "controller"), PROTECTED),
        (credential("AUTH_TOKEN", "of-people"), PROTECTED),
    ];
    assert_refused(&cluster, &desk, &attempts).await;

    let request = ListSessionOptions { user_ref: named("ci"), ..Default::default() };
    let mut session = desk.core().list_session(request).await.unwrap().into_inner().items.remove(0);
    let session_name = session.metadata.clone().unwrap().name;
    for name in ["root-init", "ci-login", "controller-key"] {
        denied(generate(&desk, name).await, PROTECTED);
        denied(set_lock(&desk, "Credential", name, true).await, PROTECTED);
        denied(desk.core().delete_credential(deletion(name)).await, PROTECTED);
    }
    for name in ["root", "boss", "ci"] {
        denied(set_lock(&desk, "User", name, true).await, PROTECTED);
        denied(desk.core().delete_user(deletion(name)).await, PROTECTED);
    }
    denied(set_lock(&desk, "User", "away", false).await, PROTECTED);
    denied(desk.core().delete_session(deletion(&session_name)).await, PROTECTED);
    session.spec.as_mut().unwrap().expires_at.as_mut().unwrap().seconds += 60;
    denied(desk.core().update_session(session).await, PROTECTED);

    // Whoever made an administrator's token may have a copy, which has roles only while its maker is active.
    let former = root.with(&root.caller_of("former", having(FULL)).await);
    former.caller_of("deployer", having(FULL)).await;
    root.apply(&[workload("former")]).await;
    denied(set_lock(&desk, "User", "former", true).await, "has made an administrator's token");
    set_lock(root, "User", "former", true).await.unwrap();
    denied(set_lock(&desk, "User", "former", false).await, "has made an administrator's token");

    // Everybody may revoke their own keys.
    root.apply(&[credential("AUTH_TOKEN", "of-people")]).await;
    desk.core().delete_credential(deletion("for-of-people")).await.unwrap();
}

#[tokio::test]
async fn a_rollback_or_an_import_is_no_way_around() {
    let (cluster, desk) = start().await;
    let root = &cluster.api;
    root.apply(&[member("ann", &["admins"])]).await;
    let demotion = change(root, &[member("ann", &[])]).await;
    denied(roll_back(&desk, &demotion).await, GAIN);
    let promotion = change(root, &[member("new", &["admins"])]).await;
    denied(roll_back(&desk, &promotion).await, PROTECTED);
    let joined = change(&desk, &[member("bea", &["eng"])]).await;
    roll_back(&desk, &joined).await.unwrap();

    // These two methods borrow their rights from others, which here come from the role.
    let methods = on_api("ALLOW", "ctx.request.grpc.method in ['Rollback', 'ImportKeys']");
    let importer = json!({ "groups": ["people"], "authorization": inline(&[methods]) });
    let importer = root.with(&root.caller_of("importer", importer).await);
    denied(roll_back(&importer, &demotion).await, GAIN);
    root.apply(&[credential("API_KEY", "boss")]).await;
    let keys = vec![ImportedKey { name: "for-boss".to_owned(), sha256: "ab".repeat(32) }];
    denied(importer.control().import_keys(ImportKeysRequest { keys, ..Default::default() }).await, PROTECTED);

    // The role takes nothing from whoever has more.
    let both = root.with(&root.caller_of("both", json!({ "groups": ["people", "admins"] })).await);
    roll_back(&both, &demotion).await.unwrap();
}

#[tokio::test]
async fn it_offboards_a_teams_owners_but_appoints_and_becomes_none() {
    let (cluster, desk) = start().await;
    let root = &cluster.api;
    let roles = json!({ "owners": { "users": ["later"] }, "viewers": { "groups": ["shop-viewers"] }, "members": { "groups": ["eng"] } });
    let documents = [
        group("shop-leads", json!({})),
        group("shop-viewers", json!({})),
        team("shop", roles),
        member("lea", &["shop-leads"]),
        member("max", &["shop-leads"]),
    ];
    root.apply(&documents).await;

    let attempts = [
        (member("ann", &["shop-leads"]), "an owner or viewer of team `shop`"),
        (member("ann", &["shop-viewers"]), "an owner or viewer of team `shop`"),
        (member("later", &[]), "an owner or viewer of team `shop`"),
        (
            with(member("lea", &["shop-leads"]), json!({ "spec": { "email": "desk@example.com" } })),
            "the log-in or keys",
        ),
        (credential("INVITATION", "lea"), "the log-in or keys"),
    ];
    assert_refused(&cluster, &desk, &attempts).await;
    denied(apply(&desk, &team("shop", json!({ "owners": { "users": ["ann"] } }))).await, "you may not");

    apply(&desk, &member("ann", &["eng"])).await.unwrap();
    apply(&desk, &member("max", &[])).await.unwrap();
    set_lock(&desk, "User", "lea", true).await.unwrap();
    denied(set_lock(&desk, "User", "lea", false).await, "the log-in or keys");
    desk.core().delete_user(deletion("lea")).await.unwrap();

    // An owner who also has the role keeps an owner's rights.
    let owner = root.with(&root.caller_of("olga", json!({ "groups": ["people", "shop-leads"] })).await);
    key(&owner, "ci.shop", json!({ "authorization": inline(&[rule("ALLOW", "true")]) })).await.unwrap();
}

#[tokio::test]
async fn it_does_not_lie_in_wait_for_an_administrator_from_single_sign_on() {
    let office = Office::start().await;
    let cluster = &office.cluster;
    let root = &cluster.api;
    let desk = root.with(&holder(cluster, "people").await);
    root.apply(&[group("admins", having(FULL))]).await;
    let everybody = json!({ "group": "staff", "condition": { "matchAny": true } });
    let of_alice = json!({ "group": "admins", "condition": { "match": "ctx.assertionMap.sub == 'id-of-alice'" } });
    office.configure(json!({ "groupRules": [everybody, of_alice] })).await;

    // Alice hasn't logged in yet, so her User has no role so far.
    apply(&desk, &member("trap", &[])).await.unwrap();
    apply(&desk, &credential("AUTH_TOKEN", "trap")).await.unwrap();
    let identity = json!({ "identityProvider": "company", "identifier": "alice@example.com" });
    let attempts = [
        (credential("AUTH_TOKEN", "alice"), TAKEOVER),
        (credential("INVITATION", "alice"), TAKEOVER),
        (employee("trap"), TAKEOVER),
        (person("trap", json!({ "authentication": { "identities": [identity] } })), TAKEOVER),
    ];
    assert_refused(cluster, &desk, &attempts).await;
    apply(&desk, &employee("carol")).await.unwrap();
    apply(&desk, &with(credential("API_KEY", "carol"), json!({ "spec": { "withoutRoles": true } }))).await.unwrap();

    office.logged_in("alice").await;
    office.logged_in("bob").await;
    let unlink = async |user: &str| {
        let request = UnlinkUserRequest { user: user.to_owned(), identity_provider: "company".to_owned() };
        desk.control().unlink_user(request).await
    };
    denied(unlink("alice").await, PROTECTED);
    denied(set_lock(&desk, "User", "alice", true).await, PROTECTED);
    unlink("bob").await.unwrap();
    assert!(sessions_of(root, "bob").await.is_empty());

    // A Group could now lift an administrator's second factor, or end her log-ins.
    root.apply(&[group("eng", json!({}))]).await;
    let joined = with(employee("alice"), json!({ "spec": { "groups": ["eng"] } }));
    let last_rule = json!({ "effect": "DENY", "condition": { "match": "'eng' in ctx.user.spec.groups" } });
    office.configure(json!({ "groupRules": [everybody, of_alice], "postAuthenticationRules": [last_rule] })).await;
    denied(apply(&desk, &joined).await, PROTECTED);
    assert!(desk.core().get_user(by_name("alice")).await.unwrap().into_inner().spec.unwrap().groups.is_empty());
}
