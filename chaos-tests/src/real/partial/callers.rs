//! The holders of API keys and the administrator, who note what each node answers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, ensure};
use octelium_api::{
    Object,
    core::{
        Config, ListConfigOptions, ListGroupOptions,
        config::{Data, Spec, data},
    },
    meta::{CommonListOptions, DeleteOptions, Metadata},
};
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::Code;

use crate::{
    invariants::partial::{Attempt, Revocation, Run, State},
    real::{
        client::{Answer, Api, Caller, code_of},
        load::World,
        nodes::DOMAIN,
    },
};

/// The key that is never revoked.
pub const VALID: &str = "valid";
/// The key that is revoked under every fault.
pub const REVOKED: &str = "revoked";
/// Where a cluster's history forks, each side revokes one of these.
pub const OLD_SIDE: &str = "old-side";
pub const NEW_SIDE: &str = "new-side";
pub const KEYS: [&str; 4] = [VALID, REVOKED, OLD_SIDE, NEW_SIDE];

/// Calls are rare, because many clusters share a machine. A change that has failed is repeated sooner, to time the recovery.
const REQUEST_EVERY: Duration = Duration::from_secs(2);
const CHANGE_EVERY: Duration = Duration::from_secs(12);
const RETRY_AFTER: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The administrator outwaits the run for a large change, so that only the node's own deadlines end it.
const LARGE_CHANGE_WITHIN: Duration = Duration::from_secs(120);
const ITEMS_PER_PAGE: u32 = 1_000;

#[derive(Clone)]
pub struct Callers {
    pub world: World,
    pub tokens: BTreeMap<&'static str, String>,
    pub run: Arc<Mutex<Run>>,
}

impl Callers {
    /// The time since the cluster was created.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.world.history.now())
    }

    fn attempt<T>(&self, result: &Result<T>) -> Attempt {
        Attempt { ended: self.now(), error: result.as_ref().err().map(|error| format!("{error:#}")) }
    }

    /// Calls the Service with a key.
    pub async fn request(&self, node: usize, key: &str) -> Result<Answer> {
        Caller::new(self.world.http(node), &format!("api.{DOMAIN}"), Some(&self.tokens[key]), ANSWER_WITHIN).ask().await
    }

    /// Succeeds if the node accepts a key.
    pub async fn use_key(&self, node: usize, key: &str) -> Result<()> {
        let answer = self.request(node, key).await?;
        ensure!(answer.status == 200, "{} {}", answer.status, answer.code.unwrap_or_default());
        Ok(())
    }

    /// Keeps trying the valid key and the revoked ones at a node.
    pub async fn keep_requesting(self, node: usize) {
        loop {
            let attempt = self.attempt(&self.use_key(node, VALID).await);
            self.run.lock().nodes[node].requests.push(attempt);

            let revocations = self.run.lock().revocations.clone();
            for revocation in revocations.iter().filter(|revocation| revocation.acknowledged.is_some()) {
                let sent = self.now();
                if self.use_key(node, revocation.key).await.is_ok() {
                    self.run.lock().nodes[node].admissions.push((revocation.key, sent));
                }
            }
            sleep(REQUEST_EVERY).await;
        }
    }

    /// Keeps creating Groups at a node.
    pub async fn keep_changing(self, node: usize) {
        for number in 0..u64::MAX {
            let attempt = self.attempt(&self.create_group(node, &format!("at-{node}-{number}")).await);
            let pause = if attempt.error.is_some() { RETRY_AFTER } else { CHANGE_EVERY };
            self.run.lock().nodes[node].changes.push(attempt);
            sleep(pause).await;
        }
    }

    pub async fn create_group(&self, node: usize, name: &str) -> Result<()> {
        self.world.apply(node, &format!("kind: Group\nmetadata: {{name: {name}}}\nspec: {{}}\n")).await?;
        self.run.lock().acknowledged.insert(format!("Group {name}"));
        Ok(())
    }

    /// Creates or replaces a Config with random bytes, which nothing can compress.
    pub async fn put_config(&self, node: usize, bytes: usize) -> Result<()> {
        let mut value = vec![0; bytes];
        aws_lc_rs::rand::fill(&mut value)?;
        let config = Config {
            metadata: Some(Metadata { name: "large".to_owned(), ..Metadata::default() }),
            spec: Some(Spec::default()),
            data: Some(Data { r#type: Some(data::Type::ValueBytes(value)) }),
            ..Config::default()
        };

        let api = Api::anonymous(self.world.addresses[node], &self.world.ca, LARGE_CHANGE_WITHIN)?;
        api.with(&self.world.access_token())?.put(vec![Object::Config(config)]).await?;
        self.run.lock().acknowledged.insert("Config large".to_owned());
        Ok(())
    }

    /// Makes the run's large change, once.
    pub async fn make_large_change(self, node: usize, bytes: usize) {
        let answer = self.attempt(&self.put_config(node, bytes).await);
        if let Some(change) = &mut self.run.lock().large_change {
            change.answer = Some(answer);
        }
    }

    /// Succeeds also if an earlier attempt, whose answer was lost, has deleted the key.
    pub async fn delete_key(&self, node: usize, key: &str) -> Result<()> {
        let options = DeleteOptions { name: key.to_owned(), ..DeleteOptions::default() };
        let deleted = self.world.api(node).await?.core().delete_credential(options).await;
        match deleted.map_err(anyhow::Error::from) {
            Err(error) if code_of(&error) != Code::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Revokes a key, trying these nodes in turn until one acknowledges it.
    pub async fn revoke(&self, key: &'static str, nodes: &[usize]) {
        let position = {
            let revocations = &mut self.run.lock().revocations;
            revocations.push(Revocation { key, asked: self.now(), acknowledged: None });
            revocations.len() - 1
        };
        for node in nodes.iter().cycle() {
            if self.delete_key(*node, key).await.is_ok() {
                self.run.lock().revocations[position].acknowledged = Some(self.now());
                return;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// What a node serves.
    ///
    /// # Errors
    /// If it doesn't serve keys.
    pub async fn state(&self, node: usize) -> Result<State> {
        self.use_key(node, VALID).await?;
        let mut keys = BTreeSet::new();
        for key in KEYS {
            let answer = self.request(node, key).await?;
            ensure!(answer.status < 500, "{answer}");
            keys.extend((answer.status == 200).then_some(key));
        }
        Ok(State { keys, resources: self.resources(node).await.ok() })
    }

    async fn resources(&self, node: usize) -> Result<BTreeSet<String>> {
        let mut core = self.world.api(node).await?.core();
        let name = |kind: &str, metadata: Option<Metadata>| format!("{kind} {}", metadata.unwrap_or_default().name);
        let configs = core.list_config(ListConfigOptions::default()).await?.into_inner().items;
        let mut resources: BTreeSet<_> = configs.into_iter().map(|config| name("Config", config.metadata)).collect();

        for page in 0..u32::MAX {
            let common = CommonListOptions { page, items_per_page: ITEMS_PER_PAGE, ..CommonListOptions::default() };
            let options = ListGroupOptions { common: Some(common), ..ListGroupOptions::default() };
            let list = core.list_group(options).await?.into_inner();
            resources.extend(list.items.into_iter().map(|group| name("Group", group.metadata)));
            if !list.list_response_meta.is_some_and(|meta| meta.has_more) {
                break;
            }
        }
        Ok(resources)
    }
}
