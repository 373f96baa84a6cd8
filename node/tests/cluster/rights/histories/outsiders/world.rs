//! The team `payments` with its lead Lea and its member Alice, Bob who is in no team, and what people do around them.
//!
//! The strangers' names end with those of the others, since some searches go by endings. Each call to a model costs a dollar.

use octelium_api::{
    control::{
        AccessLogFilter, ChangeTeamMembersRequest, CreatePersonalKeyRequest, CreateTaskRequest, JoinTeamRequest,
        ReadAccessLogRequest, SummarizeUsageRequest,
    },
    core::credential_token,
};
use serde_json::{Value, json};

use super::Dice;
use crate::{
    fixtures::{
        console::support as console,
        people::support::{Office, browser::Browser, employee},
        teams::token,
    },
    support::{
        api::Api,
        http::get,
        llm::{ask::chat, with},
        manifest::{only, resource, rule, service},
        until,
        upstream::{Upstream, answer},
    },
};

const COMPLETION: &str = r#"{"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":1}}"#;
/// Services, and the models that are asked for there.
type Targets = &'static [(&'static str, &'static str)];
const FOR_TEAM: Targets = &[("ai", "small")];
/// The last two are refused.
const OUTSIDE_TEAM: Targets = &[("ai", "large"), ("wiki", ""), ("ai", "unknown"), ("vault", "")];
const OF_STRANGERS: Targets = &[("ai.zed-payments", "small"), ("zed-app", "")];

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Observer {
    /// Alice's log-in, and her portal.
    Member,
    /// Her key `issued`.
    Key,
    /// Lea's log-in, and her console.
    Lead,
    Loner,
}

impl Observer {
    pub const ALL: [Self; 4] = [Self::Member, Self::Key, Self::Lead, Self::Loner];
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Work {
    Strangers,
    MemberForTeam,
    MemberOutsideTeam,
    LeadOutsideTeam,
}

impl Work {
    pub const ALL: [Self; 4] = [Self::Strangers, Self::MemberForTeam, Self::MemberOutsideTeam, Self::LeadOutsideTeam];

    pub fn is_seen_by(self, observer: Observer) -> bool {
        matches!(
            (self, observer),
            (Self::MemberForTeam | Self::MemberOutsideTeam, Observer::Member)
                | (Self::MemberForTeam | Self::LeadOutsideTeam, Observer::Lead)
        )
    }
}

pub struct World {
    pub office: Office,
    pub portal: Browser,
    pub console: Browser,
    provider: Upstream,
    /// In the order of [`Observer::ALL`].
    tokens: [String; 4],
    /// The ID of each call since the start.
    calls: Vec<(Work, String)>,
}

fn budget(name: &str, more: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH" }), more))
}

fn models(name: &str, provider: &Upstream, condition: &str) -> Value {
    let model = |name: &str| json!({ "name": name, "targets": [{ "config": "default", "price": { "request": 1 } }] });
    let spec = json!({ "mode": "LLM", "config": { "llm": { "models": [model("small"), model("large")] } } });
    service(name, &provider.url(), with(only(&[rule("ALLOW", condition)]), spec))
}

/// With its Budget.
fn team(name: &str, more: Value) -> [Value; 2] {
    let spec = json!({ "sharedServices": [{ "name": "ai", "models": ["small"] }], "ownersManageMembers": true });
    [
        resource("Namespace", name, json!({ "team": with(spec, more) })),
        budget(name, json!({ "for": { "team": name }, "total": 500 })),
    ]
}

async fn log_in(root: &Api, user: &str) -> String {
    root.apply(&[resource("Credential", user, json!({ "type": "AUTH_TOKEN", "user": user }))]).await;
    let credential_token::Type::AuthenticationToken(made) = root.generate(user).await else { panic!("no token") };
    root.try_log_in(&made.authentication_token, &[]).await.unwrap().access_token
}

/// With a Budget of its own.
async fn issue(root: &Api, user: &str, name: &str) -> String {
    let end = (chrono::Utc::now() + chrono::Days::new(30)).to_rfc3339();
    let key = resource("Credential", name, json!({ "type": "API_KEY", "user": user, "expiresAt": end }));
    root.apply(&[key, budget(name, json!({ "for": { "key": name }, "total": 100 }))]).await;
    token(root, name).await.unwrap()
}

/// Makes a personal key and a task, and returns their tokens.
async fn delegate(person: &Api, prefix: &str) -> [String; 2] {
    let services = vec!["ai".to_owned()];
    let name = format!("{prefix}-laptop");
    let key = CreatePersonalKeyRequest { name, services: services.clone(), ..Default::default() };
    let task = CreateTaskRequest { name: format!("{prefix}-task"), services, ..Default::default() };
    [
        person.control().create_personal_key(key).await.unwrap().into_inner().token,
        person.control().create_task(task).await.unwrap().into_inner().access_token,
    ]
}

impl World {
    pub async fn start() -> Self {
        let office = Office::start().await;
        let provider = Upstream::start(|_| answer("200 OK", &[("Content-Type", "application/json")], COMPLETION)).await;
        let root = &office.cluster.api;
        let mut documents = vec![
            resource(
                "ClusterConfig",
                "default",
                json!({ "authentication": { "personalKeyDuration": { "days": 30 } } }),
            ),
            employee("lea"),
            models("ai", &provider, "ctx.request.llm.model != 'small'"),
            service("vault", &office.upstream.url(), only(&[rule("ALLOW", "'zed-group' in ctx.user.spec.groups")])),
            budget("everybody", json!({ "perUser": 200 })),
        ];
        documents
            .extend(team("payments", json!({ "owners": { "users": ["lea"] }, "members": { "users": ["alice"] } })));
        root.apply(&documents).await;

        let portal = office.logged_in("alice").await;
        let tokens = [
            log_in(root, "alice").await,
            issue(root, "alice", "issued").await,
            log_in(root, "lea").await,
            log_in(root, "bob").await,
        ];
        let lead = root.with(&tokens[Observer::Lead as usize]);
        let console = console::open(&lead, &[office.cluster.https], &office.cluster.node.ca_file).await;
        Self { office, portal, console, provider, tokens, calls: Vec::new() }
    }

    /// Gives all observers something to see but Bob, who gets the errors for an empty result.
    pub async fn first_calls(&self) {
        let ids = self.call_all(&self.tokens[..3], &[FOR_TEAM, OUTSIDE_TEAM].concat()).await;
        self.settle(&ids).await;
    }

    pub fn token_of(&self, observer: Observer) -> &str {
        &self.tokens[observer as usize]
    }

    /// A key that may do all that its User may is told of that User's call whose ID it knows.
    pub fn calls_hidden_from(&self, observer: Observer) -> impl Iterator<Item = &str> {
        let observer = if observer == Observer::Key { Observer::Member } else { observer };
        self.calls.iter().filter(move |(work, _)| !work.is_seen_by(observer)).map(|(_, id)| id.as_str())
    }

    async fn call_all(&self, tokens: &[String], targets: &[(&str, &str)]) -> Vec<String> {
        let mut ids = Vec::new();
        for token in tokens {
            for &(service, model) in targets {
                let call = match model {
                    "" => get(service, "/").token(token),
                    _ => chat(model).at(service).call(token),
                };
                let answer = self.office.cluster.call(&call).await;
                ids.push(answer.header("x-octelium-request-id").unwrap().to_owned());
            }
        }
        ids
    }

    /// Waits until the calls are in the records, and their costs in the log.
    async fn settle(&self, ids: &[String]) {
        let root = &self.office.cluster.api;
        let filter = AccessLogFilter { decision: ids.last().unwrap().clone(), ..Default::default() };
        let request = ReadAccessLogRequest { filter: Some(filter), limit: 1, ..Default::default() };
        until("the last record", async || {
            root.control().read_access_log(request.clone()).await.unwrap().into_inner().records.pop()
        })
        .await;
        root.control().summarize_usage(SummarizeUsageRequest::default()).await.unwrap();
    }

    /// A team of two, of whom one joins by invitation. Returns their tokens.
    async fn strangers_arrive(&self) -> Vec<String> {
        let root = &self.office.cluster.api;
        let in_group = |name: &str| with(employee(name), json!({ "spec": { "groups": ["zed-group", "staff"] } }));
        let is_stranger = "'zed-group' in ctx.user.spec.groups";
        let mut documents = vec![
            resource("Group", "zed-group", json!({})),
            in_group("zed-alice"),
            in_group("zed-lea"),
            service("zed-app", &self.office.upstream.url(), only(&[rule("ALLOW", is_stranger)])),
            models("ai.zed-payments", &self.provider, is_stranger),
            budget("zed-group", json!({ "for": { "group": "zed-group" }, "total": 300, "models": ["large"] })),
        ];
        let settings = json!({ "owners": { "users": ["zed-lea"] }, "upstreams": [self.provider.address] });
        documents.extend(team("zed-payments", settings));
        root.apply(&documents).await;

        let lead = log_in(root, "zed-lea").await;
        let member = log_in(root, "zed-alice").await;
        let team = "zed-payments".to_owned();
        let invite = vec!["zed-alice@example.com".to_owned(), "zed-nobody@example.com".to_owned()];
        let invitation = ChangeTeamMembersRequest { team: team.clone(), invite, ..Default::default() };
        root.with(&lead).control().change_team_members(invitation).await.unwrap();
        root.with(&member).control().join_team(JoinTeamRequest { team }).await.unwrap();

        let mut tokens = delegate(&root.with(&member), "zed").await.to_vec();
        tokens.extend([issue(root, "zed-alice", "zed-issued").await, member, lead]);
        tokens
    }

    pub async fn run(&mut self, work: Work, dice: &mut Dice) {
        let root = &self.office.cluster.api;
        let member = self.token_of(Observer::Member).to_owned();
        let (tokens, targets) = match work {
            Work::Strangers => (self.strangers_arrive().await, [FOR_TEAM, OUTSIDE_TEAM, OF_STRANGERS].concat()),
            Work::MemberForTeam => (vec![member], FOR_TEAM.to_vec()),
            Work::MemberOutsideTeam => {
                let mut tokens = delegate(&root.with(&member), "hush").await.to_vec();
                tokens.extend([issue(root, "alice", "hush-issued").await, member]);
                (tokens, OUTSIDE_TEAM.to_vec())
            }
            Work::LeadOutsideTeam => (vec![self.token_of(Observer::Lead).to_owned()], OUTSIDE_TEAM.to_vec()),
        };

        // Everybody spends something, and the rest is by chance.
        let mut ids = self.call_all(&tokens, &targets[..1]).await;
        for _ in 0..2 * targets.len() {
            let caller = dice.below(tokens.len());
            ids.extend(self.call_all(&tokens[caller..=caller], &[dice.pick(&targets)]).await);
        }
        self.settle(&ids).await;
        self.calls.extend(ids.into_iter().map(|id| (work, id)));
    }
}
