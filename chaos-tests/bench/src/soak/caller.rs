//! A caller repeats one round of requests, with a pause after each, and checks every response.

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::Soak;
use crate::client::{Connection, Response};

/// For one round. It only keeps a hang from going unnoticed.
const PATIENCE: Duration = Duration::from_secs(180);
/// For each kind of traffic. Further failures are only counted.
const PRINTED_MAX: u64 = 10;

#[derive(Default)]
pub struct Rounds {
    pub passed: u64,
    pub failed: u64,
}

pub struct Callers {
    soak: Rc<Soak>,
    tasks: JoinSet<()>,
}

impl Callers {
    pub fn new(soak: &Rc<Soak>) -> Self {
        Self { soak: soak.clone(), tasks: JoinSet::new() }
    }

    pub fn add(
        &mut self,
        kind: &'static str,
        pause_millis: u64,
        round: impl AsyncFn(&mut Caller) -> Result<()> + 'static,
    ) {
        let mut caller = Caller { soak: self.soak.clone(), round: 0, kept: None };
        self.soak.rounds.borrow_mut().entry(kind).or_default();
        self.tasks.spawn_local(async move {
            while Instant::now() < caller.soak.until {
                let outcome = timeout(PATIENCE, Box::pin(round(&mut caller))).await;
                caller.note(kind, outcome.unwrap_or_else(|_| Err(anyhow!("it hangs"))));
                sleep(Duration::from_millis(pause_millis)).await;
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
    /// It stays open between rounds, so that whatever a connection accumulates shows.
    kept: Option<Connection>,
}

impl Caller {
    /// Sends a request on the caller's lasting connection.
    pub async fn send(&mut self, request: &str) -> Result<Response> {
        let mut connection = match self.kept.take() {
            Some(connection) => connection,
            None => self.soak.target().connect().await?,
        };
        self.soak.owe(1);
        let response = connection.exchange(request).await?;
        self.kept = response.headers("connection").all(|value| value != "close").then_some(connection);
        Ok(response)
    }

    /// The same, if the response must have this status, and this text in its body.
    pub async fn expect(&mut self, request: &str, status: u16, text: &str) -> Result<Response> {
        self.send(request).await?.expect(status, text)
    }

    /// A new connection, for one request.
    pub async fn connect(&self) -> Result<Connection> {
        let connection = self.soak.target().connect().await?;
        self.soak.owe(1);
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
                    println!("FAILED: {kind}, round {}: {error:#}", self.round);
                }
            }
        }
        self.round += 1;
    }
}
