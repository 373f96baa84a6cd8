//! The real node, and the manifests of what a model holds.

use std::collections::BTreeSet;

use octelium_api::{
    control::{ApplyRequest, Change, SetLockRequest, change},
    core::{GenerateCredentialTokenRequest, credential_token},
    meta::ObjectReference,
};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tonic::{Request, Status};

use super::model::{GROUPS, Id, Model, Name, PEOPLE, Share, TEAMS, Token, bot, owning_team};
use crate::support::{
    api::Api,
    cluster::Cluster,
    http::{Answer, Call, Connection},
    llm::{ask::chat, with},
    manifest::{only, resource, rule, service, workload},
    upstream::{Upstream, answer},
};

const COMPLETION: &str = r#"{"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":1}}"#;

pub struct Site {
    pub cluster: Cluster,
    /// Ends each part of a name, so that no history meets what an earlier one has left.
    pub tag: String,
    upstream: Upstream,
    connection: Connection,
}

fn reference(name: String) -> ObjectReference {
    ObjectReference { name, ..Default::default() }
}

fn budget(name: &str, subject: Value) -> Value {
    resource("Budget", name, json!({ "for": subject, "every": "MONTH", "total": 1_000_000 }))
}

impl Site {
    pub async fn start() -> Self {
        let cluster = Cluster::with(Settings { access_log: Some("off".to_owned()), ..Settings::default() }).await;
        let groups = GROUPS.into_iter().chain(["finance"]).map(|name| resource("Group", name, json!({})));
        cluster.api.apply(&Vec::from_iter(groups)).await;
        let upstream = Upstream::start(|_| answer("200 OK", &[("Content-Type", "application/json")], COMPLETION)).await;
        Self { connection: cluster.connect().await, cluster, upstream, tag: String::new() }
    }

    pub async fn stop(self) {
        drop((self.connection, self.cluster.api));
        self.cluster.node.stop().await.unwrap();
    }

    pub fn name(&self, name: &str) -> String {
        Vec::from_iter(name.split('.').map(|part| format!("{part}{}", self.tag))).join(".")
    }

    /// Also the name of its Budget.
    pub fn key_name(&self, user: Name, key: Id) -> String {
        self.name(&format!("key{key}-{user}"))
    }

    /// The User, Namespace or Service.
    pub fn document(&self, model: &Model, name: Name) -> Value {
        if let Some(person) = model.people.get(name) {
            let groups = Vec::from_iter(person.groups.iter().chain(&["finance"]));
            let spec = json!({ "type": "HUMAN", "groups": groups, "isDisabled": person.is_disabled });
            return resource("User", &self.name(name), spec);
        }
        let Some(team) = model.teams.get(name) else { return self.service(name) };
        let list = |list: &BTreeSet<Name>| {
            let (groups, users): (Vec<Name>, Vec<Name>) =
                list.iter().copied().partition(|entry| GROUPS.contains(entry));
            json!({ "groups": groups, "users": Value::from_iter(users.iter().map(|user| self.name(user))) })
        };
        let shares = team.shares.iter().map(|(service, share)| match share {
            Share::Whole => json!({ "name": self.name(service) }),
            Share::SmallModel => json!({ "name": self.name(service), "models": ["small"] }),
        });
        let team = json!({
            "owners": list(&team.owners),
            "members": list(&team.members),
            "viewers": list(&team.viewers),
            "sharedServices": Value::from_iter(shares),
            "upstreams": [self.upstream.address],
        });
        resource("Namespace", &self.name(name), json!({ "team": team }))
    }

    /// [`Model::decide`] has the same rules.
    fn service(&self, name: Name) -> Value {
        let asking = |condition| with(rule("ALLOW", condition), json!({ "approval": { "group": "finance" } }));
        let models = |condition: &str| {
            let models = json!([{ "name": "*", "targets": [{ "config": "default", "price": { "request": 1 } }] }]);
            with(only(&[rule("ALLOW", condition)]), json!({ "mode": "LLM", "config": { "llm": { "models": models } } }))
        };
        let spec = match name {
            "ai" => models("'staff' in ctx.user.spec.groups && ctx.request.llm.model == 'large'"),
            "ai.red" => models(&format!(
                "'staff' in ctx.user.spec.groups || ctx.user.metadata.name == '{}'",
                self.name("bot.red")
            )),
            _ => only(&[
                rule("DENY", "'barred' in ctx.user.spec.groups && ctx.request.http.method == 'POST'"),
                asking("'supervised' in ctx.user.spec.groups && ctx.request.http.method == 'POST'"),
                asking("ctx.user.spec.type == 'WORKLOAD' && ctx.request.http.method == 'DELETE'"),
            ]),
        };
        service(&self.name(name), &self.upstream.url(), spec)
    }

    /// A key and its Budget.
    pub fn key(&self, token: &Token) -> [Value; 2] {
        let name = self.key_name(token.user, token.key.unwrap());
        let chosen = token.team.filter(|_| owning_team(token.user).is_none());
        let spec = json!({
            "type": "API_KEY",
            "user": self.name(token.user),
            "expiresAt": (chrono::Utc::now() + chrono::Days::new(1)).to_rfc3339(),
            "team": chosen.map(|team| self.name(team)).unwrap_or_default(),
            "withoutRoles": token.is_without_roles,
        });
        let budget = with(budget(&name, json!({ "key": name })), json!({ "spec": { "autoDelete": true } }));
        [resource("Credential", &name, spec), budget]
    }

    /// A person comes with a Credential to log in, and a team with a Budget, a User and its key.
    pub async fn create(&self, model: &Model, names: &[Name]) {
        let mut documents = Vec::new();
        for &name in names {
            let full = self.name(name);
            documents.push(self.document(model, name));
            if let Some(team) = model.teams.get(name) {
                documents.extend([workload(&self.name(bot(name))), budget(&full, json!({ "team": full }))]);
                documents.extend(self.key(&Token { user: bot(name), key: Some(team.id), ..Token::default() }));
            } else if PEOPLE.contains(&name) {
                documents.push(resource("Credential", &full, json!({ "type": "AUTH_TOKEN", "user": full })));
            }
        }
        self.cluster.api.apply(&documents).await;
    }

    /// It changes none of the resources that name them: that is the gateway's job.
    pub async fn delete(&self, model: &Model, names: &[Name]) {
        let mut doomed = BTreeSet::new();
        for &name in names.iter().filter(|name| model.has(name)) {
            if TEAMS.contains(&name) {
                doomed.extend([("Namespace", name), ("Budget", name), ("User", bot(name))]);
                let own = model.services.iter().filter(|service| owning_team(service) == Some(name));
                doomed.extend(own.map(|&service| ("Service", service)));
            } else {
                doomed.insert((if PEOPLE.contains(&name) { "User" } else { "Service" }, name));
            }
        }
        let changes = doomed.into_iter().map(|(kind, name)| Change {
            kind: kind.to_owned(),
            change: Some(change::Change::Delete(reference(self.name(name)))),
            ..Change::default()
        });
        let request = ApplyRequest { changes: changes.collect(), ..Default::default() };
        self.cluster.api.control().apply(request).await.unwrap();
    }

    pub async fn set_lock(&self, kind: &str, name: Name, is_locked: bool) {
        let request = SetLockRequest { kind: kind.to_owned(), r#ref: Some(reference(self.name(name))), is_locked };
        self.cluster.api.control().set_lock(request).await.unwrap();
    }

    /// Has `maker` make the token, and returns its text.
    pub async fn generate(&self, maker: &Api, token: &Token, overlaps: bool) -> Result<String, Status> {
        let name = token.key.map_or_else(|| self.name(token.user), |key| self.key_name(token.user, key));
        let mut request = Request::new(GenerateCredentialTokenRequest { credential_ref: Some(reference(name)) });
        if overlaps {
            request.metadata_mut().insert("overlap", "1h".parse().unwrap());
        }
        match maker.core().generate_credential_token(request).await?.into_inner().r#type.unwrap() {
            credential_token::Type::AccessToken(it) => Ok(it.access_token),
            credential_token::Type::AuthenticationToken(it) => {
                Ok(maker.try_log_in(&it.authentication_token, &[]).await?.access_token)
            }
            other => panic!("{other:?}"),
        }
    }

    pub async fn call(&mut self, secret: &str, service: Name, request: Name) -> Answer {
        let call = match service {
            "orders" => Call::new(request, &self.name(service), "/").token(secret),
            _ => chat(request).at(&self.name(service)).call(secret),
        };
        let answer = self.connection.call(&call).await;
        if answer.header("connection") == Some("close") {
            self.connection = self.cluster.connect().await;
        }
        answer
    }
}
