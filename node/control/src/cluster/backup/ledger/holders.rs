//! A User, key or team that existed before a restore keeps its own uid, and takes over what the backup's one has spent.

use std::collections::HashMap;

use octelium_actors::{
    rate_limiter::SHADOW_SUFFIX,
    router::models::budget::{CompiledBudget, series},
};
use octelium_api::{
    Kind, Object,
    budget::{self, Holders, ledger_uid},
    core::Budget,
    name,
};
use octelium_consensus::{
    State,
    state::{
        budgets::Spending,
        usage::{Block, Labels},
    },
};

/// The ledger uids in a backup, and those that the same names have here.
pub(super) struct Uids<'a> {
    in_backup: HashMap<(Kind, &'a str), &'a Object>,
    state: &'a State,
}

impl<'a> Uids<'a> {
    /// `None` if they are all the same.
    pub fn new(resources: &[&'a Object], state: &'a State) -> Option<Self> {
        let differs = |old: &&Object| {
            state.by_name(old.kind(), old.name()).is_some_and(|new| ledger_uid(&new.object) != ledger_uid(old))
        };
        let in_backup = resources.iter().map(|object| ((object.kind(), object.name()), *object));
        resources.iter().any(differs).then(|| Self { in_backup: in_backup.collect(), state })
    }

    fn in_backup(&self, kind: Kind, name: &str) -> Option<&'a Object> {
        self.in_backup.get(&(kind, name)).copied()
    }

    pub fn replace_in_spending(&self, all: &mut [Spending]) {
        let mut budgets = HashMap::new();
        for spending in all {
            let name = budget::name_of(&spending.name.shared_as).unwrap_or_default().trim_end_matches(SHADOW_SUFFIX);
            let compiled = budgets.entry(name.to_owned()).or_insert_with(|| {
                let Object::Budget(Budget { spec: Some(spec), .. }) = self.in_backup(Kind::Budget, name)? else {
                    return None;
                };
                CompiledBudget::new(name, spec, 0).amounts.ok().zip(series(name, spec))
            });
            let Some((amounts, series)) = compiled else { continue };
            let (holders, key) = Holders::split(&spending.name.key);
            let of_backup = amounts.holders(key, |kind, name| self.in_backup(kind, name).map(ledger_uid));
            if holders == of_backup && series.contains(&spending.name) {
                spending.name.key = amounts.holders_in(key, self.state).key(key);
                spending.update_id(series);
            }
        }
    }

    pub fn replace_in_usage(&self, block: &mut Block) {
        let relabeled = block.relabel(|labels: &mut Labels| {
            let team = labels.team().map(str::to_owned);
            let host = name::suffix(&labels.service).filter(|team| self.state.team(team).is_some());
            self.replace(Kind::User, Some(&labels.user), &mut labels.user_uid);
            self.replace(Kind::Namespace, team.as_deref(), &mut labels.team_uid);
            self.replace(Kind::Namespace, host, &mut labels.service_team_uid);
        });
        relabeled.expect("each block was decoded when the backup was read");
    }

    fn replace(&self, kind: Kind, name: Option<&str>, uid: &mut String) {
        if let Some(name) = name
            && self.in_backup(kind, name).is_some_and(|old| ledger_uid(old) == uid)
            && let Some(new) = self.state.by_name(kind, name)
        {
            ledger_uid(&new.object).clone_into(uid);
        }
    }
}
