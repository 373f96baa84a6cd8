//! Runs `rotate --compromised` several times, each with a fault in its middle, and then tries all that the old keys vouched for.
//! This ends every other caller's token, so it comes last, with callers and a history of its own.

use std::{collections::BTreeMap, fs, io, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use octelium_api::{
    control::{GetRotationRequest, PrepareRotationRequest, StartRotationRequest, rotation::Step},
    meta::GetOptions,
};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::{
    FIRST_MEMBER, Features, PATIENCE,
    claims::{self, Question},
    rotation::{self, ENDS_WITHIN, KEYS},
};
use crate::{
    invariants::{replaced::Check, rotated::Rotated},
    real::{
        QUIET,
        client::{code_of, connect_tls, request},
        faults::{Fault, Faults, Tools},
        history::History,
        load::{REGISTERS, World},
        network::Cut,
        nodes::{DOMAIN, HTTPS, Nodes},
        patiently,
    },
    sim::Random,
};

const ROTATED: &str = "rotations with `--compromised`";
const REFUSED: &str = "old tokens, cookies and CAs refused";
const FIRST_USER: u64 = 3 * FIRST_MEMBER;
/// Of the earlier callers' claims, so many of each sort are tried.
const CLAIMS_OF_A_SORT: usize = 2;
/// A fault begins within so many milliseconds of the rotation, so that it meets any of its steps.
const FAULT_WITHIN_MILLISECONDS: u64 = 1_500;

/// Something that the cluster's keys vouch for.
enum Issued {
    /// A request with a token or a cookie, and what its response has if that works.
    Request(String, String),
    AccessToken(String),
    AuthenticationToken(String),
    CallersCa(String),
}

type Named = Vec<(String, Issued)>;

struct Administrator<'a> {
    features: &'a Features,
    world: World,
    root_token: String,
    random: Random,
    /// What earlier callers got, and the last rotation hasn't ended yet.
    present: Named,
    old: Named,
}

/// Returns what its callers saw. `first_ca` is the callers' CA from before all rotations.
pub async fn run(features: &Features, nodes: &mut Nodes, first_ca: String, seed: u64) -> Arc<History> {
    let (history, World { addresses, ca, root_token, .. }) = (Arc::new(History::new(REGISTERS)), &features.world);
    let world = World::new(history.clone(), addresses.to_vec(), ca.clone(), root_token.clone());
    let mut present = in_force(features);
    present.push(("the first CA".to_owned(), Issued::CallersCa(first_ca)));
    let (root_token, random) = (root_token.clone(), Random::new(seed ^ 0xc03));
    let mut administrator = Administrator { features, world, root_token, random, present, old: Vec::new() };
    if let Err(error) = Box::pin(administrator.run(nodes, seed)).await {
        history.inner.lock().broken.push(format!("compromised: {error:#}"));
    }
    history
}

/// The newest tokens, cookies and uses of Secrets that nobody has ended.
fn in_force(features: &Features) -> Named {
    let (proofs, inner) = (features.proofs.lock(), features.world.history.inner.lock());
    let mut sorts = BTreeMap::<_, Named>::new();
    for (claim, proof) in inner.claims.iter().zip(proofs.iter()).rev().filter(|(claim, _)| claim.ending.is_none()) {
        let sort = sorts.entry(proof.deeds[0]).or_default();
        if let Question::Request(text) = &proof.question
            && sort.len() < CLAIMS_OF_A_SORT
        {
            sort.push((claim.what.clone(), Issued::Request(text.clone(), proof.expected.clone())));
        }
    }
    sorts.into_values().flatten().collect()
}

impl Administrator<'_> {
    async fn run(&mut self, nodes: &mut Nodes, seed: u64) -> Result<()> {
        let (history, world) = (self.world.history.clone(), self.world.clone());
        patiently(PATIENCE, async || world.prepare().await).await?;
        let _callers = world.begin_plain(seed);
        history.expect(&[ROTATED, REFUSED]);
        let mut faults = Faults::new(&history, Tools::find(nodes), seed);
        let silence = if nodes.network.can_cut() { Fault::Cut(Cut::Both) } else { Fault::Pause };
        // The last one also shows that no restart brings an earlier key back.
        for (round, fault) in (0..).zip([Fault::Kill, silence, Fault::Power]) {
            self.issue(round).await?;
            let leader = patiently(PATIENCE, async || nodes.leader().await.context("there is no leader")).await?;
            self.start().await?;
            sleep(Duration::from_millis(self.random.below(FAULT_WITHIN_MILLISECONDS))).await;
            faults.make(nodes, fault, leader).await?;
            self.follow().await?;
            self.old.append(&mut self.present);
            self.check(&self.old, true).await;
        }
        self.issue(3).await?;
        sleep(QUIET).await;
        Ok(())
    }

    /// Gets one of each sort under the present keys, and tries all that should work now.
    async fn issue(&mut self, round: u64) -> Result<()> {
        let (world, random, user) = (&self.world, &mut self.random, FIRST_USER + round);
        let token = patiently(PATIENCE, async || world.visitor(random, user).await).await?;
        let end = jiff::Timestamp::now() + Duration::from_hours(48);
        let spec = format!("{{type: API_KEY, user: visitor-{user}, expiresAt: \"{end}\"}}");
        let key = patiently(PATIENCE, async || {
            let api = world.api(0).await?;
            api.apply(&format!("kind: Credential\nmetadata: {{name: key-{round}}}\nspec: {spec}\n")).await?;
            api.generate_token(&format!("key-{round}")).await
        });
        let key = key.await?;
        let access = patiently(PATIENCE, async || world.anonymous(0)?.log_in(&self.root_token).await).await?;
        let visit = |token: &str| {
            let text = request("GET /", &format!("closed.{DOMAIN}"), &format!("Authorization: Bearer {token}\r\n"), "");
            Issued::Request(text, "ok".to_owned())
        };
        let mut issued = vec![
            ("a User's token", visit(&token)),
            ("an API key", visit(&key)),
            ("root's Session", Issued::AccessToken(access)),
            ("root's token", Issued::AuthenticationToken(self.root_token.clone())),
            ("the CA", Issued::CallersCa(fs::read_to_string(&world.ca)?)),
        ];
        // Secrets outlast the rotation, for those who have a new token.
        for (_, earlier) in in_force(self.features) {
            if let Issued::Request(text, expected) = earlier
                && text.contains(&self.features.member)
            {
                issued.push((
                    "a call with a Secret",
                    Issued::Request(text.replace(&self.features.member, &token), expected),
                ));
            }
        }
        self.present.extend(issued.into_iter().map(|(what, issued)| (format!("{what} of round {round}"), issued)));
        self.check(&self.present, false).await;
        Ok(())
    }

    /// Like `octeliumctl`, it stores the new CA and token first.
    async fn start(&mut self) -> Result<()> {
        let mut control = self.world.api(self.world.any(&mut self.random)).await?.control();
        let keys = KEYS.map(i32::from).into();
        let request = PrepareRotationRequest { keys, is_compromised: true, ca_overlap_seconds: None };
        // A rotation whose start wasn't acknowledged may still be under way.
        let preparing = patiently(ENDS_WITHIN, async || Ok(control.prepare_rotation(request.clone()).await?));
        let prepared = preparing.await?.into_inner();
        fs::write(&self.world.ca, fs::read_to_string(&self.world.ca)? + "\n" + &prepared.ca_certificate)?;
        self.root_token = prepared.root_token;
        let files = rotation::files(self.features, &KEYS);
        control.start_rotation(StartRotationRequest { id: prepared.id.clone() }).await?;
        self.world.history.inner.lock().rotations.push(Rotated { id: prepared.id, files, ..Rotated::default() });
        Ok(())
    }

    async fn follow(&self) -> Result<()> {
        let world = &self.world;
        let access = patiently(ENDS_WITHIN, async || world.anonymous(0)?.log_in(&self.root_token).await);
        world.use_access_token(access.await.context("root's new token doesn't work")?);
        let ending = patiently(ENDS_WITHIN, async || {
            let said = world.api(0).await?.control().get_rotation(GetRotationRequest {}).await?.into_inner();
            ensure!(said.step() == Step::Done, "it is at {:?}, and waits for {:?}", said.step(), said.pending);
            Ok(said.ca_certificate)
        });
        fs::write(&world.ca, ending.await.context("the rotation doesn't end")?)?;
        if let Some(last) = world.history.inner.lock().rotations.last_mut() {
            rotation::note_end(self.features, last);
        }
        world.history.did(ROTATED);
        Ok(())
    }

    /// Asks all nodes. What is new may take a moment to reach them, but what is old gets no time.
    async fn check(&self, all: &Named, is_old: bool) {
        let history = &self.world.history;
        for (what, issued) in all {
            let at = async |node| {
                let mut works = Err(String::new());
                let asking = patiently(PATIENCE, async || {
                    works = issued.works(&self.world, node).await.map_err(|error| format!("{error:#}"));
                    ensure!(works.as_ref().is_ok_and(|works| *works || is_old));
                    Ok(())
                });
                asking.await.ok();
                if is_old && works == Ok(false) {
                    history.did(REFUSED);
                }
                history.inner.lock().checks.push(Check { what: what.clone(), node, is_old, works });
            };
            join_all(self.world.nodes().map(&at)).await;
        }
    }
}

impl Issued {
    /// It is an error unless the node takes it or clearly refuses it.
    async fn works(&self, world: &World, node: usize) -> Result<bool> {
        let tried = match self {
            Self::Request(text, expected) => {
                let answer = world.send(node, text.clone()).await?;
                ensure!(!claims::is_unsure(&answer), "{answer}");
                return Ok(answer.status == 200 && answer.message.body.contains(expected));
            }
            Self::AccessToken(token) => {
                let options = GetOptions { name: "register-0".to_owned(), ..GetOptions::default() };
                world.anonymous(node)?.with(token)?.core().get_group(options).await.map(drop).map_err(Into::into)
            }
            Self::AuthenticationToken(token) => world.anonymous(node)?.log_in(token).await.map(drop),
            Self::CallersCa(pem) => {
                let (address, name) = ((world.addresses[node], HTTPS).into(), format!("octelium-api.{DOMAIN}"));
                timeout(PATIENCE, connect_tls(address, &name, pem)).await?.map(drop)
            }
        };
        let is_distrusted = |error: &io::Error| {
            matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(rustls::Error::InvalidCertificate(_)))
        };
        match tried {
            Err(error)
                if code_of(&error) == Code::Unauthenticated || error.downcast_ref().is_some_and(is_distrusted) =>
            {
                Ok(false)
            }
            tried => tried.map(|()| true),
        }
    }
}
