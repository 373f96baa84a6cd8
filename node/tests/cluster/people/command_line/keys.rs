//! People make, list and revoke their own keys, with no administrator.

use std::{fs, time::SystemTime};

use octelium_api::{
    control::{CreatePersonalKeyRequest, ListOwnKeysRequest, RevokeOwnKeyRequest},
    core::Credential,
};
use prost_types::Timestamp;
use serde_json::{Value, json};
use tonic::Code;

use super::{Terminal, factors, says};
use crate::{
    fixtures::{
        console::support::{open, visit},
        history::story,
        people::support::{Office, PORTAL, person, web},
    },
    support::{
        api::end_soon,
        http::get,
        manifest::{only, resource, rule},
        shell::{Run, Shell, shell},
        until,
    },
};

const SWITCH_ON: &str = "set clusterconfig --personal-keys 90d";

async fn run(root: &Shell<'_>, line: &str) -> Run {
    root.run(&Vec::from_iter(line.split(' '))).await
}

async fn terminal<'a>(office: &Office, root: &'a Shell<'a>, name: &str) -> Terminal<'a> {
    let terminal = Terminal::new(root, name);
    terminal.log_in(&office.logged_in(name).await).await.ok();
    terminal
}

async fn status(office: &Office, key: &str) -> u16 {
    office.cluster.call(&get("wiki", "/").token(key.trim())).await.status
}

async fn stored_name(terminal: &Terminal<'_>, key: &str) -> String {
    terminal.run(&format!("octeliumctl get key {key} --mine -o jsonpath={{.credential}}")).await.ok().trim().to_owned()
}

#[tokio::test]
async fn two_people_each_have_a_laptop_and_an_administrator_sees_whose() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let alice = terminal(&office, &root, "alice").await;
    let bob = terminal(&office, &root, "bob").await;
    let create = "octeliumctl create key laptop --service wiki";
    says(&alice.run(create).await, 5, &[&format!("ask an administrator to run `octeliumctl {SWITCH_ON}`")]);
    says(&alice.run("octeliumctl get keys").await, 0, &["You have no keys"]);

    run(&root, SWITCH_ON).await.ok();
    let made = alice.run(create).await;
    says(&made, 0, &["`laptop` acts as you at wiki", "curl 'https://wiki.octelium.test/'", "$GW_KEY"]);
    assert!(made.out.lines().count() == 1 && !made.errors.contains(made.out.trim()), "{made:?}");
    let of_bob = bob.run(&format!("{create} --expire-in 7d --payer staff")).await.ok();
    assert_eq!([status(&office, &made.out).await, status(&office, &of_bob).await], [200, 200]);

    assert_eq!(alice.run("octeliumctl get keys -o name").await.ok(), "laptop\n");
    says(&alice.run("octeliumctl get keys").await, 0, &["laptop personal active 89d"]);
    says(&bob.run("octeliumctl describe key laptop").await, 0, &["Expires In: 6d", "Payer: staff", "curl"]);
    let stored = stored_name(&alice, "laptop").await;
    says(&run(&root, "get keys --user alice").await, 0, &["PERSONAL NAME", &format!("{stored} alice"), "wiki laptop"]);
    let console = open(&office.cluster.api, &[office.cluster.https], &office.cluster.node.ca_file).await;
    assert!(visit(&console, "/keys").await.text().contains("“laptop” of alice"));

    // Another person's key is as if it weren't there.
    for verb in ["describe", "delete"] {
        says(&bob.run(&format!("octeliumctl {verb} key {stored}")).await, 3, &["you have no key"]);
    }
    until("the key's call", async || {
        Some(alice.run("octeliumctl logs --key laptop").await.ok()).filter(|records| records.contains("wiki"))
    })
    .await;
    alice.run("octeliumctl top --key laptop -o json").await.ok();

    says(&alice.run("octeliumctl delete key laptop --dry-run").await, 0, &["(dry run)"]);
    says(&alice.run("octeliumctl delete key laptop").await, 0, &["Key `laptop` deleted"]);
    assert_eq!([status(&office, &made.out).await, status(&office, &of_bob).await], [401, 200]);
    alice.run("octeliumctl delete key laptop --ignore-not-found").await.ok();

    run(&root, "set clusterconfig --personal-keys off --own-views off").await.ok();
    says(&alice.run(create).await, 5, &["personal keys are off"]);
    says(&bob.run("octeliumctl get keys").await, 5, &["--own-views on"]);
    assert_eq!(status(&office, &of_bob).await, 200);
    bob.run("octeliumctl delete key laptop").await.ok();
    assert_eq!(status(&office, &of_bob).await, 401);
}

#[tokio::test]
async fn a_personal_key_gets_no_more_than_its_maker_has() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let Some(root) = shell(&office.cluster).await else { return };
    let closed = web("payroll", &office.upstream, only(&[rule("ALLOW", "ctx.user.metadata.name == 'bob'")]));
    api.apply(&[closed, resource("Group", "finance", json!({}))]).await;
    run(&root, SWITCH_ON).await.ok();

    let alice = terminal(&office, &root, "alice").await;
    let personal = alice.run("octeliumctl create key laptop --service wiki").await.ok();
    for (flags, code, text) in [
        ("laptop --service wiki", 6, "you have a key `laptop` already"),
        ("other --service payroll", 3, "you have no Service `payroll`"),
        ("other --service missing", 3, "you have no Service `missing`"),
        ("other --service default.octelium-api", 3, "you have no Service"),
        ("other --service wiki --expire-in 1y", 1, "lasts at most 90d"),
        ("other --service wiki --payer finance", 1, "one of your Groups"),
        ("other --service wiki --team payments", 1, "one of yours"),
        ("other --service wiki --user bob", 5, "--user doesn't apply to a personal key"),
        ("a\u{202e}b --service wiki", 1, "visible text"),
    ] {
        says(&alice.run(&format!("octeliumctl create key {flags}")).await, code, &[text]);
    }

    // No key makes, lists or revokes one, not even one that may do all that its User may.
    let issued = run(&root, "create key issued --user alice --expire-in 1d").await.ok();
    let wanted = CreatePersonalKeyRequest { name: "other".into(), services: vec!["wiki".into()], ..Default::default() };
    for key in [&personal, &issued] {
        let mut control = api.with(key.trim()).control();
        let codes = [
            control.create_personal_key(wanted.clone()).await.unwrap_err().code(),
            control.list_own_keys(ListOwnKeysRequest {}).await.unwrap_err().code(),
            control.revoke_own_key(RevokeOwnKeyRequest { name: "laptop".into() }).await.unwrap_err().code(),
        ];
        assert_eq!(codes, [Code::PermissionDenied; 3]);
    }
    let by_key = [("OCTELIUM_ACCESS_TOKEN", personal.trim())];
    says(
        &root.run_with(&["create", "key", "other", "--service", "wiki"], &by_key, "").await,
        5,
        &["octeliumctl login"],
    );

    // Nor does a key escape the rules, the Budget, the payer or the end of the token with which its maker has logged in.
    run(&root, "create policy no-deletes --deny ctx.request.http.method=='DELETE'").await.ok();
    run(&root, "create budget of-token --key metered --total 5/day").await.ok();
    run(&root, "create group thrifty").await.ok();
    run(&root, "create member alice --group thrifty").await.ok();
    for (name, flags, code, text) in [
        ("limited", "--policy no-deletes", 5, "would escape"),
        ("metered", "--expire-in 1d", 5, "would escape"),
        ("brief", "--expire-in 1d", 0, "acts as you"),
    ] {
        let made = run(&root, &format!("create credential {name} --user alice {flags} -o json")).await.ok();
        let made: Value = serde_json::from_str(&made).unwrap();
        run(&root, &format!("set credential {name} spec.payer=thrifty")).await.ok();
        let token = made["authenticationToken"]["authenticationToken"].as_str().unwrap();
        let by_token = Terminal::new(&root, name);
        by_token.run(&format!("octeliumctl login --auth-token {token}")).await.ok();
        says(&by_token.run("octeliumctl create key short --service wiki").await, code, &[text]);
    }
    says(&alice.run("octeliumctl describe key short").await, 0, &["Expires In: 23h", "Payer: thrifty"]);
}

#[tokio::test]
async fn revoking_an_issued_or_locked_key_ends_its_tokens_and_lifts_no_limit() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let Some(root) = shell(&office.cluster).await else { return };
    run(&root, SWITCH_ON).await.ok();
    let alice = terminal(&office, &root, "alice").await;

    let old = run(&root, "create key issued --user alice --budget 5/day --expire-in 1y").await.ok();
    let new = run(&root, "rotate key issued --overlap 1h").await.ok();
    fs::write(root.path("key.yaml"), run(&root, "get key issued -o yaml").await.ok()).unwrap();
    says(&alice.run("octeliumctl delete key issued").await, 0, &["`issued` revoked", "octeliumctl rotate key issued"]);
    says(&alice.run("octeliumctl get keys").await, 0, &["issued issued no token"]);

    run(&root, &format!("apply {}", root.path("key.yaml"))).await.ok();
    assert_eq!([status(&office, &old).await, status(&office, &new).await], [401, 401]);
    run(&root, "get budget issued").await.ok();
    let console = open(api, &[office.cluster.https], &office.cluster.node.ca_file).await;
    assert!(visit(&console, "/key?name=issued").await.text().contains("No token"));
    let history = story(api).await;
    let is_revocation =
        |line: &String| line.starts_with("alice (self-service): Credential issued") && line.contains("revoked");
    assert!(history.iter().any(is_revocation), "{history:?}");

    // The portal does the same.
    let renewed = run(&root, "rotate key issued").await.ok();
    assert_eq!(status(&office, &renewed).await, 200);
    let browser = office.logged_in("alice").await;
    let page = browser.open(&format!("{PORTAL}/keys")).await;
    assert!(page.text().contains("Revoke for good"), "{page:?}");
    assert!(browser.submit(&page, "/keys/delete", &[("name", "issued")]).await.text().contains("No token"));
    assert_eq!(status(&office, &renewed).await, 401);

    let locked = alice.run("octeliumctl create key laptop --service wiki").await.ok();
    let stored = stored_name(&alice, "laptop").await;
    run(&root, &format!("lock credential {stored}")).await.ok();
    says(&alice.run("octeliumctl delete key laptop").await, 0, &["`laptop` revoked"]);
    assert!(api.get_credential(&stored).await.status.unwrap().is_locked);
    run(&root, &format!("unlock credential {stored}")).await.ok();
    assert_eq!(status(&office, &locked).await, 401);

    // The portal allows one name twice, and then a command doesn't guess.
    for _ in 0..2 {
        browser.submit(&page, "/keys", &[("label", "twin"), ("service", "wiki.default")]).await;
    }
    says(&alice.run("octeliumctl delete key twin").await, 6, &["you have 2 keys `twin`; name one of `personal-twin-"]);
}

#[tokio::test]
async fn leads_and_administrators_keep_their_commands_and_can_have_personal_keys() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let team = json!({ "team": { "owners": { "users": ["alice"] }, "sharedServices": [{ "name": "wiki" }] } });
    office.cluster.api.apply(&[resource("Namespace", "payments", team)]).await;
    run(&root, "set user bob --policy octelium-api-full-access").await.ok();
    let lead = terminal(&office, &root, "alice").await;
    let administrator = terminal(&office, &root, "bob").await;

    let forgotten = lead.run("octeliumctl create key laptop --service wiki --expire-in 1d").await;
    says(&forgotten, 5, &["personal keys are off", "end with `.payments`"]);
    run(&root, SWITCH_ON).await.ok();
    says(&lead.run("octeliumctl create key laptop --service wiki --team payments").await, 0, &["personal key"]);
    says(&lead.run("octeliumctl create key ci.payments --service wiki --expire-in 1d").await, 0, &["User ci.payments"]);
    says(&lead.run("octeliumctl get keys").await, 0, &["ci.payments", "Your own keys:", "laptop personal"]);
    assert_eq!(lead.run("octeliumctl get keys -o name").await.ok(), "ci.payments\n");
    says(&lead.run("octeliumctl describe key laptop").await, 0, &["Team: payments"]);
    says(&lead.run("octeliumctl delete key laptop").await, 0, &["Key `laptop` deleted"]);
    says(&lead.run("octeliumctl delete key ci.payments").await, 0, &["Credential ci.payments deleted"]);

    let create = "octeliumctl create key laptop --service wiki";
    says(&administrator.run(create).await, 2, &["a key must expire", "add --personal"]);
    let personal = administrator.run(&format!("{create} --personal")).await.ok();
    says(&administrator.run("octeliumctl describe key laptop").await, 0, &["Origin: personal"]);
    let of_program = administrator.run(&format!("{create} --expire-in 1d")).await.ok();
    says(&administrator.run("octeliumctl delete key laptop").await, 6, &["add --mine"]);
    administrator.run("octeliumctl delete key laptop --mine").await.ok();
    assert_eq!([status(&office, &personal).await, status(&office, &of_program).await], [401, 200]);
}

#[tokio::test]
async fn an_old_log_in_is_told_the_command_that_renews_it_also_by_a_device_code() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    run(&root, SWITCH_ON).await.ok();
    let mut claims = person("alice");
    claims["auth_time"] = json!(Timestamp::from(SystemTime::now()).seconds - 3600);
    let (browser, _) = office.visit_as(claims).await;

    let alice = Terminal::new(&root, "alice");
    alice.log_in(&browser).await.ok();
    let create = "octeliumctl create key laptop --service wiki";
    says(&alice.run(create).await, 5, &["from the last 10 minutes", "run `octeliumctl login`"]);

    office.provider.script().person = person("alice");
    let mut login = alice.start("octeliumctl login --device", &[]);
    let code = login.shown().await;
    let url = login.said.split(' ').find(|word| word.starts_with(PORTAL)).unwrap().to_owned();
    let asked = browser.submit(&browser.log_in(&url).await, "/device", &[("code", &code)]).await;
    browser.submit(&asked, "/device", &[("answer", "approve")]).await;
    login.end().await.ok();
    assert_eq!(status(&office, &alice.run(create).await.ok()).await, 200);
}

#[tokio::test]
async fn a_log_in_without_the_second_factor_is_told_to_show_it() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    run(&root, SWITCH_ON).await.ok();
    let made = run(&root, "create credential token --user alice -o json").await.ok();
    let made: Value = serde_json::from_str(&made).unwrap();
    let token = made["authenticationToken"]["authenticationToken"].as_str().unwrap();
    let log_in = format!("octeliumctl login --auth-token {token}");

    let alice = Terminal::new(&root, "alice");
    alice.run(&log_in).await.ok();
    let mut adding = alice.start("octeliumctl auth create authenticator --type totp", &[]);
    let secret = adding.shown().await;
    adding.type_line(&factors::code(&secret, 0)).await;
    adding.end().await.ok();

    alice.run(&log_in).await.ok();
    let create = "octeliumctl create key laptop --service wiki";
    let refused = alice.run(create).await;
    says(&refused, 5, &["run `octeliumctl auth authenticator totp-"]);
    let mut showing = alice.start(refused.errors.split('`').nth(1).unwrap(), &[]);
    showing.type_line(&factors::code(&secret, 1)).await;
    showing.end().await.ok();
    assert_eq!(status(&office, &alice.run(create).await.ok()).await, 200);
}

#[tokio::test]
async fn the_first_steps_lead_to_the_switch() {
    let office = Office::start().await;
    let console = open(&office.cluster.api, &[office.cluster.https], &office.cluster.node.ca_file).await;
    let logins = office.cluster.node.control.logins();
    let form = console.click(&visit(&console, "").await, "Turn on personal keys").await;

    console.submit(&form, "/console/personal-keys", &[("life", "30d")]).await;
    assert_eq!(logins.personal_key_life().map(|life| life.as_secs()), Some(30 * 86_400));
    assert!(!visit(&console, "").await.text().contains("Turn on personal keys"));

    let form = console.click(&visit(&console, "/keys").await, "Personal keys").await;
    assert_eq!(console.submit(&form, "/console/personal-keys", &[("life", "forever")]).await.status, 400);
    console.submit(&form, "/console/personal-keys", &[("life", "off")]).await;
    assert_eq!(logins.personal_key_life(), None);
}

#[tokio::test]
async fn only_the_holder_of_an_expired_key_is_told_so() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let Some(root) = shell(&office.cluster).await else { return };
    let key = run(&root, "create key brief --user alice --expire-in 1d").await.ok().trim().to_owned();
    let told = async |token: &str| {
        let answer = office.cluster.call(&get("wiki", "/").token(token)).await;
        let code = answer.header("x-octelium-error").map(str::to_owned);
        (answer.status == 401 && code.as_deref() == Some("UNAUTHENTICATED")).then(|| answer.text())
    };

    run(&root, "lock credential brief").await.ok();
    assert!(!told(&key).await.unwrap().contains("This key"));
    run(&root, "unlock credential brief").await.ok();

    end_soon(async |end| {
        let mut brief: Credential = api.get_credential("brief").await;
        brief.spec.as_mut().unwrap().expires_at = Some(end);
        api.core().update_credential(brief).await
    })
    .await;
    let text = until("the key's end", async || told(&key).await).await;
    assert!(text.contains("This key expired on 20") && text.contains("octeliumctl create key"), "{text}");
    says(&root.run_with(&["whoami"], &[("OCTELIUM_ACCESS_TOKEN", &key)], "").await, 4, &["This key expired"]);

    let middle = key.len() - 10;
    let other = if key[middle..].starts_with('A') { "B" } else { "A" };
    let mistyped = [&key[..middle], other, &key[middle + 1..]].concat();
    assert!(!told(&mistyped).await.unwrap().contains("This key"));

    run(&root, "delete key brief").await.ok();
    assert!(told(&key).await.unwrap().contains("This key has expired, or was revoked or replaced"));
}
