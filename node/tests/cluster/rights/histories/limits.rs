//! Random grants, scopes and requirements in edition 2. Each seed sets up one Service, and then restricts it and admits callers in
//! turn. The same requests are sent after each step.

mod choices;
mod manifests;
mod properties;
mod site;
mod voice;
mod world;

use std::{collections::BTreeMap, ops::Range, thread};

use self::{
    site::Site,
    world::{Fact, Request, World},
};
use super::{
    Dice,
    model::{Name, Outcome},
    seeds,
};

const DEFAULT_SEEDS: Range<usize> = 0..16;
/// With so many seeds, each [`Case`] must occur. The default ones only have to give each property something to judge.
const SEEDS_FOR_ALL_CASES: usize = 200;
const SEEDS_PER_NODE: usize = 100;
const PROBES: usize = 10;

/// What the histories must run into, for their passing to mean something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    RestrictionRefuses,
    RequirementMeetsStranger,
    AllowBoundsPolicy,
    NewCallerIsServed,
    NewCallerIsBound,
    MarkedCallerIsBound,
    KeyIsServed,
    TaskIsServed,
    OwnKeyIsServed,
    ScopeRefuses,
    GrantOfKeyIsVoid,
    KeyAdministers,
    TeamIsServed,
    BatchIsServed,
    BatchIsOverBudget,
    VoiceIsServed,
    BrowserIsServed,
    TranscriberIsServed,
    AgentIsServed,
    ScopeClosesAgent,
    FallbackServes,
    OtherNameIsOverBudget,
    OtherNameIsCharged,
}

impl Case {
    const COUNT: usize = Self::OtherNameIsCharged as usize + 1;
    const OF_PROPERTIES: [Self; 4] =
        [Self::RequirementMeetsStranger, Self::NewCallerIsBound, Self::ScopeRefuses, Self::OtherNameIsCharged];
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Restrict(Fact),
    /// Removes a grant.
    Revoke(Fact),
    Admit(Fact),
}

/// A request, and what came of it.
#[derive(Debug, Clone, Copy)]
struct Probe {
    caller: Name,
    request: Request,
    /// One that only a Budget has stopped counts as served.
    outcome: Outcome,
    /// The provider's model that it has reached.
    model: Option<Name>,
    was_marked: bool,
    is_marked: bool,
}

struct History<'a> {
    seed: usize,
    dice: Dice,
    world: World,
    site: &'a mut Site,
    /// What has happened so far.
    lines: Vec<String>,
    cases: &'a mut BTreeMap<Case, usize>,
}

impl<'a> History<'a> {
    fn new(seed: usize, site: &'a mut Site, cases: &'a mut BTreeMap<Case, usize>) -> Self {
        let mut dice = Dice(seed as u64);
        let world = World { has_voice: seed % 3 == 2, ..World::choose(&mut dice) };
        Self { seed, dice, lines: vec![format!("{world:?}")], world, site, cases }
    }

    async fn run(mut self) {
        self.site.reset().await;
        self.site.apply(&self.world).await;
        self.all_names_of_a_model_are_charged_alike().await;

        let mut probes = Vec::new();
        for _ in 0..PROBES {
            let (caller, request) = self.world.choose_probe(&mut self.dice);
            probes.push(self.site.probe(self.world.service, caller, request).await);
        }
        self.check(&probes).await;

        for choose in [World::choose_restriction, World::choose_admission, World::choose_restriction] {
            let step = choose(&self.world, &mut self.dice);
            self.take(step).await;

            let earlier = probes.clone();
            for probe in &mut probes {
                *probe = self.site.probe(self.world.service, probe.caller, probe.request).await;
            }
            self.check(&probes).await;
            for (before, after) in earlier.iter().zip(&probes) {
                self.compare(step, before, after);
            }
        }
        self.a_key_administers_only_if_it_was_made_to().await;
    }

    async fn take(&mut self, step: Step) {
        self.lines.push(format!("{step:?}"));
        match step {
            Step::Restrict(fact) | Step::Admit(fact) => self.world.facts.push(fact),
            Step::Revoke(grant) => self.world.facts.retain(|fact| *fact != grant),
        }
        self.site.apply(&self.world).await;
    }

    fn note(&mut self, case: Case, has_occurred: bool) {
        if has_occurred {
            *self.cases.entry(case).or_default() += 1;
        }
    }
}

impl Drop for History<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            let seeds = self.seed..self.seed + 1;
            eprintln!("HISTORY_SEEDS={seeds:?} repeats this history:\n{}", self.lines.join("\n"));
        }
    }
}

#[tokio::test]
async fn a_limit_only_limits() {
    let seeds = seeds(DEFAULT_SEEDS);
    let mut cases = BTreeMap::new();
    for seeds in seeds.chunks(SEEDS_PER_NODE) {
        let mut site = Site::start().await;
        for &seed in seeds {
            History::new(seed, &mut site, &mut cases).run().await;
        }
        site.stop().await;
    }

    println!("{cases:?}");
    if DEFAULT_SEEDS.into_iter().all(|seed| seeds.contains(&seed)) {
        assert!(Case::OF_PROPERTIES.iter().all(|case| cases.contains_key(case)), "a property had nothing to judge");
    }
    if seeds.len() >= SEEDS_FOR_ALL_CASES {
        assert_eq!(cases.len(), Case::COUNT, "some case never occurred");
    }
}
