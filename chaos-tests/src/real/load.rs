//! The callers of a run, each a task that goes on until it is stopped.

use std::{
    net::{Ipv4Addr, SocketAddr},
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use octelium_api::{
    control::{SetLockRequest, WaitForIndexRequest},
    meta::{GetOptions, ObjectReference},
};
use octelium_consensus::spawn::boxed;
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{
    client::{Answer, Api, Caller, send_once},
    features::PATIENCE,
    history::History,
    nodes::{DOMAIN, HTTP, VIEW_AGE_MAX},
    patiently,
};
use crate::{
    invariants::{
        answered::Failed,
        answered_window::Span,
        register::{Action, Operation},
        revoked::{LetIn, Revocation},
    },
    sim::Random,
};

/// The strict limit: so many in each window.
pub const LIMIT: u64 = 100;
pub const WINDOW: Duration = Duration::from_secs(2);
/// A strict limit that is spent at the start, and must stay so for a day.
pub const DAILY_LIMIT: u64 = 20;
/// Resources that are written and read.
pub const REGISTERS: usize = 3;
/// Callers are patient for so long.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const CALL_WITHIN: Duration = Duration::from_secs(12);
/// Tokens of the administrator are younger.
const LOG_IN_EVERY: Duration = Duration::from_secs(600);

const ADMITTED: &str = "admissions by the strict limit";
const STILL_SPENT: &str = "refusals by the daily limit";
const WRITTEN: &str = "acknowledged writes";
const REVOKED: &str = "revocations";

const MANIFEST: &str = "
kind: Service
metadata: {name: open}
spec: {mode: HTTP, isPublic: true, isAnonymous: true, config: {http: {response: {direct: {inline: ok}}}}}
---
kind: Service
metadata: {name: closed}
spec:
  mode: HTTP
  isPublic: true
  authorization: {policies: [allow-all]}
  config: {http: {response: {direct: {inline: ok}}}}
---
kind: Service
metadata: {name: limited}
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    http:
      response: {direct: {inline: ok}}
      plugins:
      - {name: limit, condition: {matchAny: true}, rateLimit: {limit: 100, window: {seconds: 2}}}
---
kind: Service
metadata: {name: daily}
spec:
  mode: HTTP
  isPublic: true
  isAnonymous: true
  config:
    http:
      response: {direct: {inline: ok}}
      plugins:
      - {name: limit, condition: {matchAny: true}, rateLimit: {limit: 20, window: {days: 1}}}
";

/// What the callers share.
#[derive(Clone)]
pub struct World {
    pub history: Arc<History>,
    pub addresses: Arc<Vec<Ipv4Addr>>,
    pub ca: PathBuf,
    pub root_token: String,
    access: Arc<Mutex<(String, u64)>>,
}

impl World {
    pub fn new(history: Arc<History>, addresses: Vec<Ipv4Addr>, ca: PathBuf, root_token: String) -> Self {
        Self { history, addresses: Arc::new(addresses), ca, root_token, access: Arc::default() }
    }

    /// A caller of a node's control API who hasn't logged in.
    ///
    /// # Errors
    /// If the CA's certificate can't be read.
    pub fn anonymous(&self, node: usize) -> Result<Api> {
        Api::anonymous(self.addresses[node], &self.ca, CALL_WITHIN)
    }

    /// The administrator's calls show this token from now on.
    pub fn use_access_token(&self, token: String) {
        *self.access.lock() = (token, self.history.now());
    }

    /// The token that the administrator's calls show.
    pub fn access_token(&self) -> String {
        self.access.lock().0.clone()
    }

    /// The administrator at a node.
    ///
    /// # Errors
    /// If that node doesn't let it in.
    pub async fn api(&self, node: usize) -> Result<Api> {
        let api = self.anonymous(node)?;
        let (known, since) = self.access.lock().clone();
        let age = Duration::from_nanos(self.history.now().saturating_sub(since));
        if !known.is_empty() && age < LOG_IN_EVERY {
            return api.with(&known);
        }
        let token = api.log_in(&self.root_token).await.context("logging in")?;
        self.use_access_token(token.clone());
        api.with(&token)
    }

    /// The administrator applies documents at a node. Returns their index in the log.
    ///
    /// # Errors
    /// If the node refuses.
    pub async fn apply(&self, node: usize, text: &str) -> Result<u64> {
        self.api(node).await?.apply(text).await
    }

    /// Applies documents between faults, and waits until all nodes have them.
    ///
    /// # Errors
    /// If a node refuses, or doesn't get them.
    pub async fn apply_everywhere(&self, text: &str) -> Result<()> {
        let index = patiently(PATIENCE, async || self.apply(0, text).await).await?;
        for node in self.nodes() {
            let waiting = patiently(PATIENCE, async || {
                let request = WaitForIndexRequest { index, timeout_milliseconds: 1_000 };
                ensure!(self.api(node).await?.control().wait_for_index(request).await?.into_inner().reached);
                Ok(())
            });
            waiting.await.with_context(|| format!("node {node} doesn't get the manifests"))?;
        }
        Ok(())
    }

    /// Makes the resources.
    ///
    /// # Errors
    /// If a node refuses.
    pub async fn prepare(&self) -> Result<()> {
        let api = self.api(0).await?;
        api.apply(MANIFEST).await?;
        for register in 0..REGISTERS {
            api.apply(&register_text(register, 0)).await?;
        }
        Ok(())
    }

    /// A User who may call the closed Service, and its token.
    ///
    /// # Errors
    /// If a node refuses.
    pub async fn visitor(&self, random: &mut Random, number: u64) -> Result<String> {
        let api = self.api(self.any(random)).await?;
        api.apply(&format!(
            "kind: User\nmetadata: {{name: visitor-{number}}}\nspec: {{type: WORKLOAD, session: {{accessTokenDuration: {{days: 2}}}}}}\n\
             ---\nkind: Credential\n\
             metadata: {{name: visitor-{number}-key}}\nspec: {{type: ACCESS_TOKEN, user: visitor-{number}}}\n"
        ))
        .await?;
        api.generate_token(&format!("visitor-{number}-key")).await
    }

    pub fn http(&self, node: usize) -> SocketAddr {
        (self.addresses[node], HTTP).into()
    }

    pub fn nodes(&self) -> Range<usize> {
        0..self.addresses.len()
    }

    /// One of the nodes.
    pub fn any(&self, random: &mut Random) -> usize {
        random.below(self.addresses.len() as u64) as usize
    }

    /// Sends a request to a node.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn send(&self, node: usize, request: String) -> Result<Answer> {
        send_once(self.http(node), request, ANSWER_WITHIN).await
    }

    /// The callers of the open Service and of the registers.
    pub fn begin_plain(&self, seed: u64) -> JoinSet<()> {
        self.history.expect(&[WRITTEN]);
        let (mut tasks, values) = (JoinSet::new(), Arc::new(AtomicU64::new(1)));
        for node in self.nodes() {
            tasks.spawn(boxed(self.clone().ask_open(node)));
        }
        for number in 0..3 {
            let random = Random::new(seed ^ (0xa11 + number));
            tasks.spawn(boxed(self.clone().write_and_read(random, values.clone())));
        }
        tasks
    }

    /// All callers.
    pub fn begin(&self, seed: u64) -> JoinSet<()> {
        self.history.expect(&[ADMITTED, STILL_SPENT, REVOKED]);
        let mut tasks = self.begin_plain(seed);
        let tokens = watch::Sender::new(String::new());
        for node in self.nodes() {
            for _ in 0..2 {
                tasks.spawn(boxed(self.clone().ask_limited(node)));
            }
            tasks.spawn(boxed(self.clone().ask_daily(node)));
            tasks.spawn(boxed(self.clone().visit(node, tokens.subscribe())));
        }
        tasks.spawn(boxed(self.clone().revoke(Random::new(seed ^ 0xbad), tokens)));
        tasks
    }

    async fn ask_limited(self, node: usize) {
        let mut caller = Caller::new(self.http(node), &format!("limited.{DOMAIN}"), None, ANSWER_WITHIN);
        loop {
            let sent = self.history.now();
            let answer = caller.ask().await;
            let answered = self.history.now();
            {
                let mut inner = self.history.inner.lock();
                inner.limited += 1;
                if answer.as_ref().is_ok_and(|answer| answer.status == 200) {
                    inner.admitted.push(Span { sent, answered });
                    inner.deeds.add(ADMITTED, sent);
                }
            }
            // Whoever isn't there isn't asked without end.
            sleep(Duration::from_millis(if answer.is_ok() { 15 } else { 100 })).await;
        }
    }

    async fn ask_daily(self, node: usize) {
        let mut caller = Caller::new(self.http(node), &format!("daily.{DOMAIN}"), None, ANSWER_WITHIN);
        loop {
            let sent = self.history.now();
            let status = caller.ask().await.map_or(0, |answer| answer.status);
            match status {
                200 => self.history.inner.lock().admitted_daily.push(Span { sent, answered: self.history.now() }),
                429 => self.history.did(STILL_SPENT),
                _ => {}
            }
            if status != 200 {
                sleep(Duration::from_millis(500)).await;
            }
        }
    }

    async fn ask_open(self, node: usize) {
        let mut caller = Caller::new(self.http(node), &format!("open.{DOMAIN}"), None, ANSWER_WITHIN);
        loop {
            let sent = self.history.now();
            let answer = caller.ask().await;
            let ended = self.history.now();
            let why = match &answer {
                Ok(answer) if answer.status == 200 => None,
                Ok(answer) => Some(format!("{} {}", answer.status, answer.code.as_deref().unwrap_or_default())),
                Err(error) => Some(format!("{error:#}")),
            };
            {
                let mut inner = self.history.inner.lock();
                inner.open += 1;
                inner.failed.extend(why.map(|why| Failed { node, sent, ended, why }));
            }
            sleep(Duration::from_millis(if answer.is_ok() { 20 } else { 100 })).await;
        }
    }

    /// Who is locked out after a while; each time it is somebody else.
    async fn visit(self, node: usize, mut tokens: watch::Receiver<String>) {
        let host = format!("closed.{DOMAIN}");
        loop {
            let token = tokens.borrow_and_update().clone();
            let mut caller = Caller::new(self.http(node), &host, Some(&token), ANSWER_WITHIN);
            while !tokens.has_changed().unwrap_or(false) {
                let sent = self.history.now();
                let answer = caller.ask().await;
                if answer.as_ref().is_ok_and(|answer| answer.status == 200) {
                    self.history.inner.lock().let_in.push(LetIn { node, sent });
                }
                sleep(Duration::from_millis(if answer.is_ok() { 10 } else { 100 })).await;
            }
        }
    }

    /// Writes and reads registers, at any node.
    async fn write_and_read(self, mut random: Random, values: Arc<AtomicU64>) {
        loop {
            let register = random.below(REGISTERS as u64) as usize;
            let node = self.any(&mut random);
            if random.chance(50) {
                let value = values.fetch_add(1, Ordering::Relaxed);
                self.write(node, register, value).await;
            } else {
                self.read(node, register).await;
            }
            sleep(Duration::from_millis(30 + random.below(60))).await;
        }
    }

    async fn write(&self, node: usize, register: usize, value: u64) {
        let Ok(api) = self.api(node).await else { return };
        let began = self.history.now();
        // Noted before it is sent: a run may end while it is under way.
        let place = {
            let operations = &mut self.history.inner.lock().operations[register];
            operations.push(Operation { does: Action::Write(value), began, ended: None });
            operations.len() - 1
        };
        if api.apply(&register_text(register, value)).await.is_ok() {
            let ended = self.history.now();
            self.history.inner.lock().operations[register][place].ended = Some(ended);
            self.history.did(WRITTEN);
        }
    }

    /// Whether there was an answer.
    pub async fn read(&self, node: usize, register: usize) -> bool {
        let Ok(api) = self.api(node).await else { return false };
        let began = self.history.now();
        let options = GetOptions { name: format!("register-{register}"), ..GetOptions::default() };
        let Ok(group) = api.core().get_group(options).await else { return false };
        let ended = self.history.now();
        let metadata = group.into_inner().metadata.unwrap_or_default();
        let value = metadata.annotations.get("value").and_then(|value| value.parse().ok());
        let mut inner = self.history.inner.lock();
        match value {
            Some(value) => {
                inner.operations[register].push(Operation { does: Action::Read(value), began, ended: Some(ended) });
            }
            None => inner.broken.push(format!("register: {register} has no value")),
        }
        true
    }

    /// Lets visitors in and locks them out, each once: a call that comes late changes nothing then.
    async fn revoke(self, mut random: Random, tokens: watch::Sender<String>) {
        for number in 0..u64::MAX {
            let Ok(token) = self.visitor(&mut random, number).await else {
                sleep(Duration::from_millis(200)).await;
                continue;
            };
            tokens.send_replace(token);
            sleep(Duration::from_millis(300 + random.below(700))).await;
            let began = self.history.now();
            self.lock(&mut random, number).await;
            let acknowledged = self.history.now();
            // Long enough to see who lets it in too late.
            loop {
                sleep(Duration::from_millis(100)).await;
                let since = Duration::from_nanos(self.history.now() - acknowledged);
                let is_calm = since >= Duration::from_millis(1_300) && !self.history.is_disturbed_since(began);
                if is_calm || since >= VIEW_AGE_MAX + Duration::from_secs(2) {
                    break;
                }
            }
            let until = self.history.now();
            let revocation = Revocation { began, acknowledged, until, is_disturbed: false };
            self.history.inner.lock().revocations.push(revocation);
            self.history.did(REVOKED);
        }
    }

    async fn lock(&self, random: &mut Random, number: u64) {
        let name = format!("visitor-{number}");
        let reference = ObjectReference { name, kind: "User".to_owned(), ..ObjectReference::default() };
        let request = SetLockRequest { kind: "User".to_owned(), r#ref: Some(reference), is_locked: true };
        loop {
            if let Ok(api) = self.api(self.any(random)).await
                && api.control().set_lock(request.clone()).await.is_ok()
            {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

fn register_text(register: usize, value: u64) -> String {
    format!("kind: Group\nmetadata: {{name: register-{register}, annotations: {{value: \"{value}\"}}}}\nspec: {{}}\n")
}
