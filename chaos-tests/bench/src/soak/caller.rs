//! A caller repeats one round of requests, each time at the next node, and checks every response.

use std::{
    cell::Cell,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use tokio::{
    task::JoinSet,
    time::{sleep_until, timeout},
};

use super::{NODES, Soak, member::Member};
use crate::{
    client::{Connection, Response, Target},
    gateways::DOMAIN,
};

/// For one round. It only keeps a hang from going unnoticed.
const PATIENCE: Duration = Duration::from_secs(180);
/// For each kind of traffic. Further failures are only counted.
const PRINTED_MAX: u64 = 10;

#[derive(Default)]
pub struct Rounds {
    pub passed: u64,
    pub failed: u64,
}

/// A connection that stays open between rounds, so that whatever it accumulates shows.
#[derive(Default)]
pub struct Kept(Cell<Option<Connection>>);

impl Kept {
    pub async fn exchange(&self, target: &Target, host: &str, request: &str) -> Result<Response> {
        let mut connection = match self.0.take() {
            Some(connection) => connection,
            None => target.connect_to(host).await?,
        };
        let response = connection.exchange(request).await?;
        if response.headers("connection").all(|value| value != "close") {
            self.0.set(Some(connection));
        }
        Ok(response)
    }

    pub fn close(&self) {
        self.0.set(None);
    }
}

pub struct Callers {
    soak: Rc<Soak>,
    until: Instant,
    pace_percent: u32,
    tasks: JoinSet<()>,
}

impl Callers {
    pub fn new(soak: &Rc<Soak>, until: Instant, pace_percent: u32) -> Self {
        Self { soak: soak.clone(), until, pace_percent, tasks: JoinSet::new() }
    }

    /// At the full pace, its rounds begin at least `period_millis` apart.
    pub fn add(
        &mut self,
        kind: &'static str,
        period_millis: u64,
        round: impl AsyncFn(&mut Caller) -> Result<()> + 'static,
    ) {
        self.add_filling(kind, period_millis * 100 / u64::from(self.pace_percent), round);
    }

    /// The same at any pace, for a caller that must fill a store before growth is judged.
    pub fn add_filling(
        &mut self,
        kind: &'static str,
        period_millis: u64,
        round: impl AsyncFn(&mut Caller) -> Result<()> + 'static,
    ) {
        self.add_slowing(kind, move |_| period_millis, round);
    }

    /// The same with a period that depends on the round, for a caller that slows down once its store is full.
    pub fn add_slowing(
        &mut self,
        kind: &'static str,
        period_millis: impl Fn(usize) -> u64 + 'static,
        round: impl AsyncFn(&mut Caller) -> Result<()> + 'static,
    ) {
        let mut caller = Caller { soak: self.soak.clone(), round: 0, node: 0, kept: Default::default() };
        let number = self.tasks.len();
        let until = self.until;
        self.soak.rounds.borrow_mut().entry(kind).or_default();

        self.tasks.spawn_local(async move {
            while Instant::now() < until {
                let next = Instant::now() + Duration::from_millis(period_millis(caller.round));
                caller.node = (number + caller.round) % NODES;
                let outcome = timeout(PATIENCE, Box::pin(round(&mut caller))).await;
                caller.note(kind, outcome.unwrap_or_else(|_| Err(anyhow!("it hangs"))));
                sleep_until(next.min(until).into()).await;
            }
        });
    }

    pub async fn join(self) {
        self.tasks.join_all().await;
    }
}

pub struct Caller {
    pub soak: Rc<Soak>,
    /// Counts from 0.
    pub round: usize,
    /// The index of the member that it calls.
    pub node: usize,
    kept: [Kept; NODES],
}

impl Caller {
    pub fn member(&self) -> &Member {
        &self.soak.members[self.node]
    }

    /// Continues its round at the next node, as behind a load balancer.
    pub fn move_on(&mut self) {
        self.node = (self.node + 1) % NODES;
    }

    /// Sends a request on the caller's lasting connection.
    pub async fn send(&mut self, request: &str) -> Result<Response> {
        self.member().owe(1);
        self.kept[self.node].exchange(&self.member().plain(), DOMAIN, request).await
    }

    /// The same, if the response must have this status, and this text in its body.
    pub async fn expect(&mut self, request: &str, status: u16, text: &str) -> Result<Response> {
        self.send(request).await?.expect(status, text)
    }

    /// A new connection, for one request.
    pub async fn connect(&self) -> Result<Connection> {
        let connection = self.member().plain().connect().await?;
        self.member().owe(1);
        Ok(connection)
    }

    fn note(&mut self, kind: &'static str, outcome: Result<()>) {
        let mut all = self.soak.rounds.borrow_mut();
        let rounds = all.entry(kind).or_default();
        match outcome {
            Ok(()) => rounds.passed += 1,
            Err(error) => {
                rounds.failed += 1;
                if rounds.failed <= PRINTED_MAX {
                    let now = jiff::Timestamp::now();
                    println!("{now:.3} FAILED: {kind}, round {} at {}: {error:#}", self.round, self.member().name);
                }
            }
        }
        self.round += 1;
    }
}
