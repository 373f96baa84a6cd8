//! A lead manages her team's members with `octeliumctl`, over three nodes. A call of `gpt-ok` costs $0.0006.

use std::path::PathBuf;

use octelium_api::core::credential_token::Type;
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

use crate::{
    fixtures::{history::story, teams::token},
    support::{
        api::soon_over,
        cluster::DOMAIN,
        llm::{Gateway, ask::chat, person},
        manifest::{inline, resource, rule},
        process::client_program,
        shell::Run,
        soon, until,
    },
};

struct Company {
    gateway: Gateway,
    program: PathBuf,
    homes: TempDir,
}

impl Company {
    /// Mia uses the second node, and everybody else the first.
    async fn run(&self, who: &str, line: &str) -> Run {
        let node = self.gateway.nodes[usize::from(who == "mia")].process();
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).env_clear().env("NO_COLOR", "1").env("OCTELIUM_DOMAIN", DOMAIN);
        command.env("OCTELIUM_HOME", self.homes.path().join(who)).env("OCTELIUM_ADDRESS", node.https.to_string());
        command.env("OCTELIUM_CA_FILE", self.gateway.nodes[0].process().ca_file());

        let output = soon("the end of octeliumctl", command.output()).await.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Run { code: output.status.code().unwrap(), out: text(output.stdout), errors: text(output.stderr) }
    }

    /// Returns all that the command prints.
    async fn says(&self, who: &str, line: &str, code: i32, part: &str) -> String {
        let run = self.run(who, line).await;
        let said = format!("{}{}", run.out, run.errors);
        assert!(run.code == code && said.contains(part), "{who}: {line}: {run:?}");
        said
    }

    async fn hire(&self, name: &str, groups: &[&str], policies: &[&str]) {
        let api = &self.gateway.api;
        person(api, name, groups).await;
        let email = format!("{name}@example.com");
        let spec =
            json!({ "type": "HUMAN", "email": email, "groups": groups, "authorization": { "policies": policies } });
        api.apply(&[resource("User", name, spec)]).await;

        let Type::AuthenticationToken(token) = api.generate(name).await else { panic!() };
        self.says(name, &format!("login --auth-token {}", token.authentication_token), 0, "").await;
    }

    /// A key of this User, for this team or for none.
    async fn key(&self, name: &str, user: &str, team: &str) -> String {
        let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
        let spec = json!({ "type": "API_KEY", "user": user, "team": team, "expiresAt": end.to_string() });
        self.gateway.apply(&[resource("Credential", name, spec)]).await;
        token(&self.gateway.api, name).await.unwrap()
    }

    async fn call(&self, key: &str, model: &str) -> u16 {
        self.gateway.ask(&chat(model).max(50).by(key)).await.status
    }

    /// How many calls pass before a Budget refuses one.
    async fn admitted(&self, key: &str) -> usize {
        for count in 0..10 {
            match self.call(key, "gpt-ok").await {
                200 => {}
                429 => return count,
                other => panic!("{other}"),
            }
        }
        panic!("no Budget refuses");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lead_invites_limits_and_removes_a_colleague() {
    let Some(program) = client_program("octeliumctl") else { return };
    let mut company = Company { gateway: Gateway::three().await, program, homes: tempfile::tempdir().unwrap() };
    company.gateway.apply(&[company.gateway.service("ai", json!({}))]).await;
    company.hire("admin", &[], &["octelium-api-full-access"]).await;
    company.hire("lea", &[], &[]).await;
    company.hire("dev", &["developers"], &[]).await;
    company.hire("sam", &[], &[]).await;

    let team = json!({
        "owners": { "users": ["lea"] },
        "members": { "users": ["sam"], "groups": ["developers"] },
        "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }],
    });
    company.gateway.apply(&[resource("Namespace", "payments", json!({ "team": team }))]).await;
    company.says("lea", "create member mia@example.com --team payments", 5, "--owners-manage-members`").await;
    company.says("admin", "set team payments --owners-manage-members --budget 500/month", 0, "").await;

    Box::pin(an_invitation_tells_nothing_and_needs_consent(&company)).await;
    let for_team = company.key("mia-payments", "mia", "payments").await;
    let own = company.key("mia-laptop", "mia", "").await;
    Box::pin(amounts_bind_only_the_teams_work(&company, &for_team, &own)).await;

    // Neither the team's manifest nor a restart touches those who have joined.
    let manifest = company.run("admin", "export namespaces -o yaml").await.ok();
    assert!(!manifest.contains("mia"), "{manifest}");
    company.gateway.api.apply_text(&manifest).await;
    company.gateway.nodes[1].process.take().unwrap().kill().await;
    company.gateway.nodes[1].restart().await;
    until("the restarted node", async || (company.run("mia", "get invitations").await.code == 0).then_some(())).await;
    company.says("mia", "join payments", 0, "already in team payments").await;

    company.says("admin", "offboard mia", 0, "payments").await;
    company.says("lea", "auth review", 0, "mia").await;
    Box::pin(owners_remove_only_plain_members(&company, &for_team, &own)).await;

    let story = story(&company.gateway.api).await.join("\n");
    for line in [
        "lea: Namespace payments updated (invited mia@example.com)",
        "mia (self-service): Namespace payments updated (joined by mia)",
    ] {
        assert!(story.contains(line), "{story}");
    }
    company.says("lea", "history namespace payments", 0, "removed mia").await;
}

async fn an_invitation_tells_nothing_and_needs_consent(company: &Company) {
    company.hire("eve", &[], &[]).await;
    let unknown =
        company.says("lea", "create member Mia@Example.com --team payments", 0, "mia@example.com invited").await;
    let known = company.says("lea", "create member eve@example.com --team payments", 0, "").await;
    assert_eq!(known.replace("eve@", "mia@"), unknown);
    company.says("lea", "create member dev@example.com --team payments", 0, "already in team payments").await;
    company.says("lea", "create member eve --team payments", 2, "no email address").await;
    company.says("lea", "create member eve@example.com --team payments --role owner", 5, "only an administrator").await;
    company.says("lea", "create member group/developers --team payments", 5, "only an administrator").await;
    company.says("dev", "create member eve@example.com --team payments", 5, "").await;
    company.says("lea", "create member joe@example.com --team payments --dry-run", 0, "(dry run)").await;
    let listed = company.says("lea", "get members payments", 0, "invited, 1").await;
    assert!(listed.contains("eve@example.com") && !listed.contains("joe"), "{listed}");
    assert_eq!(company.run("lea", "get members payments -o name").await.ok(), "dev\nlea\nsam\n");

    company.says("eve", "leave payments", 0, "declined").await;
    company.says("eve", "join payments --yes", 3, "no open invitation").await;

    company.hire("mia", &[], &[]).await;
    company.says("mia", "get invitations", 0, "lea").await;
    company.says("mia", "join payments", 2, "The team pays").await;
    company
        .says("admin", "create key early --user mia --team payments --expire-in 1d", 1, "isn't among the members")
        .await;
    company.says("mia", "join payments --yes", 0, "You have joined").await;
    company.says("lea", "get members payments", 0, "active, joined").await;

    company.says("lea", "get user mia", 5, "").await;
    company.says("lea", "lock user mia", 5, "").await;
    company.says("lea", "delete user mia", 5, "").await;
}

async fn amounts_bind_only_the_teams_work(company: &Company, for_team: &str, own: &str) {
    company.says("lea", "set member mia --team payments --amount 100", 3, "--per-member").await;
    company.says("lea", "set team payments --per-member 600/month", 1, "more than the $500 a month").await;
    company.says("lea", "set team payments --per-member 200/month", 0, "add up to more").await;
    company.says("lea", "set team payments --per-member 0.0012", 0, "").await;
    company.says("lea", "set member mia --team payments --amount 600", 1, "for mia is more than").await;
    company.says("lea", "set member eve --team payments --amount 1", 3, "no member").await;
    company.says("lea", "set team payments --budget 900/month", 5, "").await;
    assert_eq!(company.admitted(for_team).await, 2);

    company.says("lea", "set member MIA@example.com --team payments --amount 0.0024", 0, "from now on").await;
    assert_eq!(company.admitted(own).await, 2, "the team pays for her other key too");
    assert_eq!(company.call(own, "claude-ok").await, 200, "the team doesn't pay for this");

    // The cluster's limits and rules for her hold within the team.
    company.says("lea", "set member mia --team payments --amount 100", 0, "").await;
    assert_eq!(company.call(for_team, "gpt-ok").await, 200);
    company.says("admin", "create budget mia --user mia --total 0.0006/month", 0, "").await;
    assert!(company.admitted(for_team).await <= 1);
    company.says("admin", "delete budget mia", 0, "").await;

    let mut closed = company.gateway.service("ai", json!({}));
    closed["spec"]["authorization"]["inlinePolicies"] =
        inline(&[rule("DENY", "ctx.user.metadata.name == 'mia'")])["inlinePolicies"].take();
    company.gateway.apply(&[closed]).await;
    assert_eq!(company.call(for_team, "gpt-ok").await, 403);
    company.gateway.apply(&[company.gateway.service("ai", json!({}))]).await;
}

async fn owners_remove_only_plain_members(company: &Company, for_team: &str, own: &str) {
    company
        .says("lea", "delete member dev --team payments", 1, "`octeliumctl delete member dev --group developers`")
        .await;
    company.says("dev", "leave payments", 6, "through Group developers").await;
    company.says("lea", "delete member lea --team payments", 1, "as an owner").await;
    company.says("lea", "delete member sam --team payments", 0, "manifest").await;
    let known = company.says("lea", "delete member eve --team payments", 3, "neither").await;
    assert_eq!(company.says("lea", "delete member joe --team payments", 3, "").await, known.replace("eve", "joe"));

    assert_eq!(company.call(for_team, "gpt-ok").await, 200);
    company.says("lea", "delete member Mia@example.com --team payments", 0, "mia removed from team payments").await;
    assert_eq!(company.call(for_team, "gpt-ok").await, 403);
    assert_eq!(company.call(own, "gpt-ok").await, 200);
    company.says("mia", "whoami", 0, "mia").await;

    // An administrator removes those who have joined, and withdraws invitations, with the same command.
    company.says("lea", "create member mia@example.com joe@example.com --team payments", 0, "").await;
    company.says("mia", "join payments --yes", 0, "").await;
    let said = company.says("admin", "delete member mia joe@example.com --team payments", 0, "mia removed").await;
    assert!(said.contains("joe@example.com is no longer invited"), "{said}");
    assert_eq!(company.call(for_team, "gpt-ok").await, 403);
}
