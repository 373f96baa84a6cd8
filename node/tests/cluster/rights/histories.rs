//! Random histories of creating, deleting, re-creating, sharing, rotating and locking, on a real node and in a model.
//!
//! `HISTORY_SEEDS=0..1000` chooses the seeds. A seed gives the same history in any range.

mod duties;
mod limits;
mod model;
mod outsiders;
mod properties;
mod site;
mod steps;
mod tasks;

use std::{collections::BTreeMap, env, ops::Range, thread};

use self::{model::Model, properties::Expectations, site::Site, tasks::Task};
use crate::support::{api::Api, calendar::wait_for_day, dice::Dice};

const DEFAULT_SEEDS: Range<usize> = 0..48;
const STEPS: usize = 6;
/// Usage and accounts pile up, and each report reads them all.
const SEEDS_PER_NODE: usize = 25;

/// What the histories must run into, for their passing to mean something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    NamesakeOfListedUser,
    NamesakeOfSharedService,
    NamesakeOfPayingTeam,
    LockedTeam,
    OwningKeyOfLeaver,
    DeniedMaker,
    MakerWhoNeedsApproval,
    MakerOfReplacedTokenApproves,
    ColleagueApproves,
    TeamPaysForMember,
    TeamPaysAtAnothersService,
    MembersOtherWork,
    KeyChoosesTeam,
    TaskIsNarrower,
    TaskLosesItsRoot,
    TeamPaysForTask,
    ReviewSaysAlways,
    ReviewSaysIf,
}

impl Case {
    const COUNT: usize = Self::ReviewSaysIf as usize + 1;
}

struct History<'a> {
    seed: usize,
    dice: Dice,
    model: Model,
    site: &'a mut Site,
    /// Those of the last check.
    expected: Expectations,
    /// The text of each of the model's tokens.
    secrets: Vec<String>,
    tasks: Vec<Task>,
    /// What has happened so far.
    lines: Vec<String>,
    cases: &'a mut BTreeMap<Case, usize>,
}

impl<'a> History<'a> {
    fn new(seed: usize, site: &'a mut Site, cases: &'a mut BTreeMap<Case, usize>) -> Self {
        site.tag = format!("-{seed}s");
        Self {
            seed,
            dice: Dice(seed as u64),
            model: Model::default(),
            expected: Expectations::default(),
            site,
            secrets: Vec::new(),
            tasks: Vec::new(),
            lines: Vec::new(),
            cases,
        }
    }

    async fn run(mut self) {
        self.begin().await;
        self.check().await;
        for _ in 0..STEPS {
            let step = (0..1_000).find_map(|_| self.choose()).unwrap();
            self.take(step).await;
            self.check().await;
        }
        self.end().await;
    }

    fn api_of(&self, token: usize) -> Api {
        self.site.cluster.api.with(&self.secrets[token])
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
            eprintln!(
                "HISTORY_SEEDS={}..{} repeats this history:\n{}",
                self.seed,
                self.seed + 1,
                self.lines.join("\n")
            );
        }
    }
}

fn seeds(default: Range<usize>) -> Vec<usize> {
    Vec::from_iter(env::var("HISTORY_SEEDS").map_or(default, |range| {
        let (start, end) = range.split_once("..").expect("HISTORY_SEEDS is a range, such as 0..1000");
        start.parse().unwrap()..end.parse().unwrap()
    }))
}

#[tokio::test]
async fn no_right_outgrows_or_outlives_its_grant() {
    let seeds = seeds(DEFAULT_SEEDS);
    let mut cases = BTreeMap::new();
    for seeds in seeds.chunks(SEEDS_PER_NODE) {
        let mut site = Site::start().await;
        for &seed in seeds {
            // A history's Budgets are monthly, and all histories together take longer than one test may.
            tokio::time::sleep(wait_for_day()).await;
            History::new(seed, &mut site, &mut cases).run().await;
        }
        site.stop().await;
    }
    println!("{cases:?}");
    if DEFAULT_SEEDS.into_iter().all(|seed| seeds.contains(&seed)) {
        assert_eq!(cases.len(), Case::COUNT, "some case never occurred");
    }
}
