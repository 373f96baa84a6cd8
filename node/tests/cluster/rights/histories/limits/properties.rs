//! What must hold. A failure's message begins with the property: `restrictions`, `requirements`, `keys` or `budgets`.

use std::collections::BTreeMap;

use super::{
    Case, History, Outcome, Probe, Step,
    voice::Naming,
    world::{BUDGETED, Demand, Fact, Holder, NAMES, Place, Request, When, covers, descends, parent},
};

/// How many names a history compares the charges of.
const CHARGED_NAMES: usize = 4;

impl Probe {
    fn has_arrived(&self) -> bool {
        self.outcome == Outcome::Served && self.request.asked().is_some() == self.model.is_some()
    }
}

impl History<'_> {
    /// Judges what a step has changed for one request.
    pub fn compare(&mut self, step: Step, before: &Probe, after: &Probe) {
        let has_gained = after.outcome > before.outcome;
        match step {
            Step::Admit(_) => {
                self.note(Case::NewCallerIsServed, has_gained && after.has_arrived());
                self.note(Case::NewCallerIsBound, has_gained && !self.demands(after).is_empty());
            }
            // An `allow` is also a grant for those whom it lists.
            Step::Restrict(Fact::Allow(_)) if self.world.grants(after.caller, after.request) => {}
            Step::Restrict(fact) | Step::Revoke(fact) => {
                assert!(!has_gained, "restrictions: {before:?} has become {after:?}");
                self.note(Case::RestrictionRefuses, after.outcome < before.outcome);
                self.note(Case::RequirementMeetsStranger, self.demand(fact, after).is_some() && !self.admits(after));
            }
        }
    }

    pub async fn check(&mut self, probes: &[Probe]) {
        for probe in probes {
            self.no_key_or_task_exceeds_its_user(probe).await;
            self.only_grants_admit(probe);
            self.requirements_bind_whoever_gets_in(probe);
            self.no_name_escapes_a_budget(probe);
        }
    }

    fn admits(&self, &Probe { caller, request, .. }: &Probe) -> bool {
        let world = &self.world;
        world.grants(caller, request) || world.has_wide_rule(caller, request) && !world.has(Fact::Allow(Place::Service))
    }

    fn only_grants_admit(&mut self, probe: &Probe) {
        let Probe { caller, request, outcome, model, .. } = *probe;
        self.note(Case::AllowBoundsPolicy, !self.admits(probe) && self.world.has_wide_rule(caller, request));
        self.note(Case::AgentIsServed, probe.has_arrived() && self.world.is_agent());
        self.note(Case::TeamIsServed, probe.has_arrived() && ["bot.red", "blue-key"].contains(&caller));
        if outcome == Outcome::Refused {
            return;
        }

        assert!(self.admits(probe), "restrictions: no grant admits {probe:?}");
        for fact in &self.world.facts {
            if let Fact::Allow(place) = *fact
                && self.world.guards(place, request, model)
            {
                assert!(self.world.lists(place, caller), "restrictions: {probe:?} has passed the allow of {place:?}");
            }
        }
    }

    fn demand(&self, fact: Fact, probe: &Probe) -> Option<Demand> {
        let (holder, when, demand) = match fact {
            Fact::Require(holder, when, demand) => (holder, when, demand),
            Fact::HttpReadOnly(holder) => (holder, When::Always, Demand::ReadOnly),
            _ => return None,
        };
        let binds = self.world.binds(holder, probe.caller, probe.request);
        (binds && self.world.holds(when, probe.request, probe.was_marked)).then_some(demand)
    }

    fn demands(&self, probe: &Probe) -> Vec<Demand> {
        self.world.facts.iter().filter_map(|&fact| self.demand(fact, probe)).collect()
    }

    fn is_bound_by_mark(&self, probe: &Probe) -> bool {
        self.demands(probe) != self.demands(&Probe { was_marked: false, ..*probe })
    }

    fn requirements_bind_whoever_gets_in(&mut self, probe: &Probe) {
        for demand in self.demands(probe) {
            let is_met = match demand {
                Demand::Mark => probe.is_marked || !probe.has_arrived(),
                Demand::Approval => probe.outcome != Outcome::Served,
                Demand::ReadOnly => probe.outcome == Outcome::Refused || !probe.request.writes(),
            };
            assert!(is_met, "requirements: {probe:?} has skipped {demand:?}");
        }
        self.note(Case::MarkedCallerIsBound, self.is_bound_by_mark(probe));
    }

    async fn no_key_or_task_exceeds_its_user(&mut self, probe: &Probe) {
        let Probe { caller, request, outcome, .. } = *probe;
        let is_in_scope = self.world.is_in_scope(caller, request);
        let has_grant = self.world.has(Fact::KeyGrant) && self.world.binds(Holder::Key, caller, request);
        self.note(Case::ScopeRefuses, !is_in_scope && self.admits(probe));
        self.note(Case::ScopeClosesAgent, !is_in_scope && self.admits(probe) && self.world.is_agent());
        self.note(Case::GrantOfKeyIsVoid, is_in_scope && has_grant && !self.admits(probe));
        if outcome == Outcome::Refused {
            return;
        }

        assert!(is_in_scope, "keys: {probe:?} is beyond its scope");
        self.note(Case::OwnKeyIsServed, probe.has_arrived() && has_grant && descends(caller, "own"));
        let Some(parent) = parent(caller) else { return };

        let of_parent = self.site.probe(self.world.service, parent, request).await;
        // What the parent has read since it made the key or task doesn't bind those.
        let has_read_more = self.is_bound_by_mark(&of_parent) && !probe.was_marked;
        assert!(outcome <= of_parent.outcome || has_read_more, "keys: {probe:?} exceeds {of_parent:?}");
        self.note(if caller.ends_with("-task") { Case::TaskIsServed } else { Case::KeyIsServed }, probe.has_arrived());
    }

    pub async fn a_key_administers_only_if_it_was_made_to(&mut self) {
        let key = self.world.key;
        let expected = key == "ann-key" && self.world.may_administer;
        assert_eq!(self.site.has_role_in_red(key).await, expected, "keys: the role of {key}");
        if expected {
            assert!(!self.site.has_role_in_red("ann-key-task").await, "keys: a task has its key's role");
        }
        self.note(Case::KeyAdministers, expected);
    }

    fn no_name_escapes_a_budget(&mut self, probe: &Probe) {
        let Some(asked) = probe.request.asked().filter(|_| probe.outcome == Outcome::Served) else { return };
        let is_batch = matches!(probe.request, Request::Batch(_));
        let tiny = self.world.tiny_budget();

        if let Some(model) = probe.model {
            assert!(
                !tiny.is_some_and(|it| self.world.stands_for(it, model)),
                "budgets: {probe:?} has escaped {tiny:?}"
            );
            self.note(Case::BatchIsServed, is_batch);
            self.note(Case::VoiceIsServed, matches!(probe.request, Request::Voice(_, Naming::Url)));
            self.note(Case::BrowserIsServed, matches!(probe.request, Request::Voice(_, Naming::Token)));
            self.note(Case::TranscriberIsServed, matches!(probe.request, Request::Voice(_, Naming::Message(_))));
            self.note(Case::FallbackServes, !self.world.stands_for(asked, model));
        } else {
            let limited = tiny.map(|listed| self.world.behind(listed)).unwrap_or_default();
            let is_limited = self.world.behind(asked).iter().any(|model| limited.contains(model));
            assert!(is_limited, "budgets: {probe:?} is refused by another model's Budget");
            self.note(Case::BatchIsOverBudget, is_batch);
            self.note(Case::OtherNameIsOverBudget, !tiny.is_some_and(|listed| covers(listed, asked)));
        }
    }

    /// Each call costs another power of two, so a Budget's sum tells which of them it has counted.
    pub async fn all_names_of_a_model_are_charged_alike(&mut self) {
        if !self.world.has_models() {
            return;
        }
        let mut calls = Vec::new();
        for dollars in (0..CHARGED_NAMES).map(|bit| 1_u64 << bit) {
            let asked = self.dice.pick(&NAMES);
            calls.extend(self.site.spend(&self.world, asked, dollars).await.map(|model| (asked, model, dollars)));
        }

        let charges = self.site.take_charges().await;
        for (index, listed) in BUDGETED.into_iter().enumerate() {
            let mut by_fallback = BTreeMap::new();
            for &(asked, model, dollars) in &calls {
                let is_counted = charges[&format!("budget-{index}")] & dollars != 0;
                let expected = if covers(listed, asked) || self.world.stands_for(listed, model) {
                    true
                } else if self.world.behind(listed).contains(&model) {
                    // A fallback may be another alias's model, but then it is under all names.
                    *by_fallback.entry(model).or_insert(is_counted)
                } else {
                    false
                };
                assert_eq!(is_counted, expected, "budgets: that for {listed} and {asked}, among {calls:?}");
                self.note(Case::OtherNameIsCharged, is_counted && !covers(listed, asked));
            }
        }
    }
}
