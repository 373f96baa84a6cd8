//! Throws the dice for worlds, steps and requests.

use std::iter::repeat_with;

use super::{
    Dice, Name, Step,
    voice::Naming,
    world::{
        ALIASES, BUDGETED, Demand, Fact, Holder, KEYS, MODELS, NAMES, PEOPLE, Place, Request, Scope, TASKS, TEAMS,
        When, World, descends,
    },
};

impl World {
    pub fn choose(dice: &mut Dice) -> Self {
        let mut world = Self {
            service: dice.pick(&["ai", "ai", "ai", "web", "agent", "web.red"]),
            has_voice: false,
            key: dice.pick(&["ann-key", "blue-key", "cat-key", "own", "own"]),
            may_administer: dice.below(3) == 0,
            targets: ALIASES.map(|_| vec![dice.pick(&MODELS), dice.pick(&MODELS)]),
            facts: Vec::new(),
        };
        world.targets.iter_mut().for_each(Vec::dedup);

        // An `allow` that comes later has its entries already.
        for place in world.places() {
            world.facts.push(Fact::Listed(place, choose_entry(dice)));
            if dice.below(if place == Place::Service { 2 } else { 4 }) == 0 {
                world.facts.push(Fact::Allow(place));
            }
        }
        for choose in [Self::choose_grant, Self::choose_grant, Self::choose_limit, Self::choose_limit] {
            let fact = world.choose_new(dice, choose);
            world.facts.push(fact);
        }
        world
    }

    pub fn choose_restriction(&self, dice: &mut Dice) -> Step {
        match dice.pick(&self.facts) {
            grant @ (Fact::Listed(..) | Fact::WideRule(..) | Fact::Share(..) | Fact::KeyGrant)
                if dice.below(4) == 0 =>
            {
                Step::Revoke(grant)
            }
            _ => Step::Restrict(self.choose_new(dice, Self::choose_limit)),
        }
    }

    pub fn choose_admission(&self, dice: &mut Dice) -> Step {
        Step::Admit(self.choose_new(dice, Self::choose_grant))
    }

    pub fn choose_probe(&self, dice: &mut Dice) -> (Name, Request) {
        let mut callers = [&PEOPLE[..], &PEOPLE, &KEYS.map(|(key, _)| key), &TASKS.map(|(task, ..)| task)].concat();
        if dice.below(3) == 0 {
            callers.retain(|caller| descends(caller, self.key));
        }

        let request = if self.has_models() {
            let name = dice.pick(&[&NAMES[..], &ALIASES].concat());
            if self.has_voice {
                let (provider, _) = self.behind(name)[0].split_once('/').unwrap();
                Request::Voice(name, dice.pick(&[Naming::Url, Naming::Token, Naming::Message(provider)]))
            } else {
                dice.pick(&[Request::Chat(name), Request::Chat(name), Request::Batch(name)])
            }
        } else if self.is_agent() {
            Request::Agent(dice.pick(&["GetAgentCard", "ListTasks", "SendMessage", "SendMessage"]))
        } else {
            let path = dice.pick(&["/", "/", "/admin/users", "/ADMIN"]);
            dice.pick(&[Request::Get(path), Request::Post(path)])
        };
        (dice.pick(&callers), request)
    }

    fn places(&self) -> Vec<Place> {
        match self.has_models() {
            true => [&[Place::Service][..], &["one", "two"].map(Place::Provider), &ALIASES.map(Place::Alias)].concat(),
            false if self.is_agent() => vec![Place::Service],
            false => vec![Place::Service, Place::Route],
        }
    }

    fn choose_new(&self, dice: &mut Dice, choose: fn(&Self, &mut Dice) -> Fact) -> Fact {
        repeat_with(|| choose(self, dice)).find(|&fact| !self.has(fact) && self.is_possible(fact)).unwrap()
    }

    fn is_possible(&self, fact: Fact) -> bool {
        match fact {
            Fact::Listed(place, _) => self.has(Fact::Allow(place)),
            Fact::Share("red", _) | Fact::HttpReadOnly(Holder::Service) if self.is_of_team() => false,
            Fact::Share(team, _) => !self.facts.iter().any(|it| matches!(*it, Fact::Share(other, _) if other == team)),
            Fact::Require(Holder::Route, ..) if self.is_agent() => false,
            Fact::Require(Holder::Route, ..) | Fact::HttpReadOnly(_) => !self.has_models(),
            // Creating a batch names no model, and its lines don't write.
            Fact::Require(_, When::SmallModel, Demand::ReadOnly) => false,
            Fact::KeyScope(_) => self.key_scope().is_none(),
            Fact::TinyBudget(_) => self.has_models() && self.tiny_budget().is_none(),
            _ => true,
        }
    }

    fn choose_grant(&self, dice: &mut Dice) -> Fact {
        match dice.below(9) {
            0..3 => Fact::Listed(dice.pick(&self.places()), choose_entry(dice)),
            3..5 => Fact::WideRule(choose_holder(dice), dice.pick(&[-4, 0, 4])),
            5..7 => {
                let only = dice.pick(&[None, None, Some("fast"), Some("one/small")]);
                Fact::Share(dice.pick(&TEAMS), only.filter(|_| self.has_models()))
            }
            _ => Fact::KeyGrant,
        }
    }

    fn choose_limit(&self, dice: &mut Dice) -> Fact {
        match dice.below(12) {
            0..2 => Fact::Allow(dice.pick(&self.places())),
            2 => Fact::HttpReadOnly(choose_holder(dice)),
            3..5 => Fact::TinyBudget(dice.pick(&BUDGETED)),
            5..7 => {
                let here = Scope::Service(self.service);
                let model = Scope::Model(dice.pick(&["fast", "one/small", "two/*"]));
                Fact::KeyScope(dice.pick(&[here, here, Scope::Service("web"), model, model, Scope::Tool]))
            }
            _ => {
                let holder = if dice.below(5) == 0 { Holder::Route } else { choose_holder(dice) };
                let some = if self.has_models() { When::SmallModel } else { When::Posting };
                let when = dice.pick(&[When::Always, some, some, When::Missing, When::Failing, When::Marked]);
                let demands = [Demand::Approval, Demand::ReadOnly, Demand::Mark];
                Fact::Require(holder, when, dice.pick(if when == When::Marked { &demands[..2] } else { &demands[..] }))
            }
        }
    }
}

fn choose_entry(dice: &mut Dice) -> Name {
    dice.pick(&["staff", "blue", "red", "bob", "cat", "own"])
}

fn choose_holder(dice: &mut Dice) -> Holder {
    dice.pick(&[Holder::Service, Holder::Service, Holder::Staff, Holder::Key])
}
