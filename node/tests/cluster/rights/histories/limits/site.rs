//! The real node. Its callers outlast a history, since making them would cost more than all its requests.

use std::{collections::BTreeMap, sync::Arc};

use octelium_api::{
    Kind, Object,
    a2a::CARD_PATH,
    control::ClearMarksRequest,
    core::{ListBudgetOptions, Session},
};
use octelium_node::config::Settings;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{
    Name, Outcome, Probe, manifests,
    voice::{self, Speaker},
    world::{KEYS, PAYER, PEOPLE, Request, TASKS, World},
};
use crate::{
    fixtures::{a2a, teams::token},
    support::{
        api::{Api, by_name},
        batches::calls::create_inline,
        calendar::wait_for_day,
        cluster::Cluster,
        http::{Call, Connection, get, post},
        llm::{ask::Format, person, with},
        manifest::resource,
        upstream::{Reply, Seen, Upstream, answer},
        voice::Provider,
    },
};

/// Only a person clears marks.
const ADMIN: Name = "admin";

pub struct Site {
    cluster: Cluster,
    connection: Connection,
    upstream: Upstream,
    voice: Provider,
    /// The model that the last request has reached.
    reached: Arc<Mutex<Option<Name>>>,
    tokens: BTreeMap<Name, String>,
    expires_at: String,
    /// The documents of the last world.
    applied: Vec<Value>,
    /// The dollars in each Budget when they were last read.
    spent: BTreeMap<String, u64>,
}

/// A model uses all the tokens that it may. A batch is rejected once it has arrived, so that none is left to settle.
fn respond(seen: &Seen, reached: &Mutex<Option<Name>>) -> Reply {
    let body: Value = serde_json::from_slice(&seen.body).unwrap_or_default();
    let line = body.pointer("/requests/0/params");
    if let Some(sent) = line.unwrap_or(&body)["model"].as_str() {
        *reached.lock() = Some(voice::reached(&seen.target, sent));
    }

    let usage = json!({ "input_tokens": 1, "output_tokens": body["max_tokens"] });
    let (status, body) = match line {
        Some(_) => ("400 Bad Request", json!({ "type": "error", "error": { "type": "invalid_request_error" } })),
        None if seen.target.ends_with(CARD_PATH) => ("200 OK", json!({ "url": "http://localhost/agent" })),
        None if seen.target == "/agent" => ("200 OK", json!({ "jsonrpc": "2.0", "id": body["id"], "result": {} })),
        None => ("200 OK", json!({ "type": "message", "content": [], "stop_reason": "end_turn", "usage": usage })),
    };
    answer(status, &[("Content-Type", "application/json")], body.to_string())
}

/// Creates all resources, and returns each caller's token.
async fn populate(api: &Api, documents: &[Value]) -> BTreeMap<Name, String> {
    let mut tokens = BTreeMap::from([(PAYER, person(api, PAYER, &["leads"]).await)]);
    tokens.insert(ADMIN, person(api, ADMIN, &["admins"]).await);
    for name in PEOPLE {
        tokens.insert(name, person(api, name, (name == "ann").then_some("staff").as_slice()).await);
    }

    api.apply(&[documents, &manifests::fixed()].concat()).await;
    for (key, _) in KEYS {
        tokens.insert(key, token(api, key).await.unwrap());
    }
    for (name, parent, scope) in TASKS {
        let task = api.task(&tokens[parent], with(scope.fields(), json!({ "name": name }))).await;
        tokens.insert(name, task.token);
    }
    tokens
}

impl Site {
    pub async fn start() -> Self {
        let settings = Settings { access_log: Some("off".to_owned()), edition: Some(2), ..Settings::default() };
        let cluster = Cluster::with(settings).await;
        let reached = Arc::new(Mutex::new(None));
        let shared = reached.clone();
        let upstream = Upstream::start(move |seen| respond(seen, &shared)).await;

        let expires_at = (chrono::Utc::now() + chrono::Days::new(1)).to_rfc3339();
        let mut applied = Vec::new();
        for document in ["ai", "web"].iter().flat_map(|it| World::open(it).documents(upstream.address, &expires_at)) {
            if !applied.contains(&document) {
                applied.push(document);
            }
        }
        let tokens = populate(&cluster.api, &applied).await;

        let connection = cluster.connect().await;
        let voice = Provider::start().await;
        Self { cluster, connection, upstream, voice, reached, tokens, expires_at, applied, spent: BTreeMap::new() }
    }

    pub async fn stop(self) {
        drop((self.connection, self.cluster.api));
        self.cluster.node.stop().await.unwrap();
    }

    /// Clears all marks, and lets a near midnight pass, at which Budgets may begin anew.
    pub async fn reset(&mut self) {
        for request in self.marked().into_values() {
            self.cluster.api.with(&self.tokens[ADMIN]).control().clear_marks(request).await.unwrap();
        }

        let wait = wait_for_day();
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
            self.spent = self.read_spent().await;
        }
    }

    /// Applies what differs from the last world.
    pub async fn apply(&mut self, world: &World) {
        let upstream = if world.has_voice && world.has_models() { self.voice.address } else { self.upstream.address };
        let documents = world.documents(upstream, &self.expires_at);
        let changed = Vec::from_iter(documents.iter().filter(|it| !self.applied.contains(it)).cloned());
        let has_new_grant = |key: &Value| {
            let grants = &key["spec"]["grants"];
            let is_stored = |old: &Value| old["metadata"] == key["metadata"] && old["spec"]["grants"] == *grants;
            grants[0].is_string() && !self.applied.iter().any(is_stored)
        };

        if world.key != "own" && changed.iter().any(has_new_grant) {
            // A person's key can only have such a grant from before the switch.
            let edition = |number: u32| vec![resource("ClusterConfig", "default", json!({ "edition": number }))];
            for documents in [edition(1), changed, edition(2)] {
                self.cluster.api.apply(&documents).await;
            }
        } else if !changed.is_empty() {
            self.cluster.api.apply(&changed).await;
        }
        self.applied = documents;
    }

    pub async fn probe(&mut self, service: Name, caller: Name, request: Request) -> Probe {
        let was_marked = self.is_marked(caller);
        let call = match request {
            Request::Get(path) => get(service, path),
            Request::Post(path) => post(service, path, ""),
            Request::Agent("GetAgentCard") => get(service, CARD_PATH),
            Request::Agent("ListTasks") => a2a::call(service, "ListTasks", json!({ "contextId": "trip" })),
            Request::Agent(method) => a2a::call(service, method, json!({ "message": { "messageId": "1" } })),
            Request::Chat(name) => Format::Messages.ask(name).max(1).anonymous(),
            Request::Batch(name) => create_inline(&[Format::Messages.ask(name).max(1)]),
            Request::Voice(name, naming) => {
                let (outcome, model) = self.speaker(caller).probe(name, naming).await;
                return Probe { caller, request, outcome, model, was_marked, is_marked: self.is_marked(caller) };
            }
        };

        let (mut outcome, model) = self.send(caller, call).await;
        // Its lines are decided only after the approval, which therefore admits to nothing yet.
        if matches!(request, Request::Batch(_)) && outcome == Outcome::NeedsApproval {
            outcome = Outcome::Refused;
        }
        Probe { caller, request, outcome, model, was_marked, is_marked: self.is_marked(caller) }
    }

    /// Has the [`PAYER`] spend so much, and returns the model that has served.
    pub async fn spend(&mut self, world: &World, name: Name, dollars: u64) -> Option<Name> {
        if world.has_voice {
            return self.speaker(PAYER).spend(name, dollars).await;
        }
        self.send(PAYER, Format::Messages.ask(name).max(dollars).anonymous()).await.1
    }

    fn speaker(&self, caller: Name) -> Speaker<'_> {
        Speaker { cluster: &self.cluster, provider: &self.voice, token: &self.tokens[caller] }
    }

    async fn send(&mut self, caller: Name, call: Call) -> (Outcome, Option<Name>) {
        let answer = self.connection.call(&call.token(&self.tokens[caller])).await;
        if answer.header("connection") == Some("close") {
            self.connection = self.cluster.connect().await;
        }

        let model = self.reached.lock().take();
        let outcome = match answer.short() {
            _ if model.is_some() => Outcome::Served,
            (200, "") | (_, "BUDGET_EXCEEDED") => Outcome::Served,
            // Earlier histories have left their approvals open.
            (_, "APPROVAL_REQUIRED" | "APPROVAL_LIMIT" | "APPROVAL_UNAVAILABLE") => Outcome::NeedsApproval,
            (403, _) => Outcome::Refused,
            other => panic!("{caller}: {other:?} {}", answer.text()),
        };
        (outcome, model)
    }

    pub async fn has_role_in_red(&self, caller: Name) -> bool {
        self.cluster.api.with(&self.tokens[caller]).core().get_user(by_name("bot.red")).await.is_ok()
    }

    /// The dollars that each Budget has gained since the last call.
    pub async fn take_charges(&mut self) -> BTreeMap<String, u64> {
        let spent = self.read_spent().await;
        let before = std::mem::replace(&mut self.spent, spent);
        self.spent.iter().map(|(name, now)| (name.clone(), now - before.get(name).unwrap_or(&0))).collect()
    }

    async fn read_spent(&self) -> BTreeMap<String, u64> {
        let budgets = self.cluster.api.core().list_budget(ListBudgetOptions::default()).await.unwrap().into_inner();
        let totals = budgets.items.into_iter().map(|it| (it.metadata.unwrap().name, it.status.unwrap().total.unwrap()));
        totals.map(|(name, total)| (name, total.spent.parse().unwrap())).collect()
    }

    fn is_marked(&self, caller: Name) -> bool {
        // The outermost task stores the marks of its chain.
        self.marked().contains_key(if caller == "child-task" { "ann-task" } else { caller })
    }

    /// The callers with a mark, and what clears it.
    fn marked(&self) -> BTreeMap<String, ClearMarksRequest> {
        let state = self.cluster.node.control.watch().borrow().clone();
        let mut found = BTreeMap::new();
        for object in state.list(Kind::Session).map(|stored| &stored.object) {
            if let Object::Session(Session { status: Some(status), .. }) = object
                && !status.marks.is_empty()
            {
                let mut request = ClearMarksRequest::default();
                let caller = if let Some(task) = &status.task {
                    request.task = object.uid().to_owned();
                    &task.name
                } else {
                    request.session = object.name().to_owned();
                    &status.credential_ref.as_ref().unwrap().name
                };
                found.insert(caller.clone(), request);
            }
        }
        found
    }
}
