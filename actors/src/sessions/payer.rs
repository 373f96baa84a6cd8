//! Chooses the one Group that pays for a request to a model.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use super::SessionEntry;

/// Who pays for a request. The default is that of a caller without Groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Payer<'a> {
    /// The Group's name, or empty.
    pub group: &'a str,
    /// The Group whose Budget limits the request. It is another one if the chosen payer has none.
    budgeted: Option<&'a str>,
}

impl<'a> Payer<'a> {
    /// Whether the request counts against this Group's total.
    pub fn counts_for(&self, group: &str) -> bool {
        self.group == group || self.budgeted == Some(group)
    }

    /// `groups` are the User's, with their sizes, and `choices` are in order of precedence.
    fn choose(
        groups: impl Iterator<Item = (&'a str, usize)>,
        choices: [&str; 2],
        has_budget: impl Fn(&str) -> bool,
    ) -> Self {
        let (mut payer, mut budgeted) = (None, None);
        for (place, (name, size)) in groups.enumerate() {
            let choice = choices.iter().position(|choice| *choice == name).unwrap_or(choices.len());
            let has_budget = has_budget(name);
            // A team is smaller than the Groups that give access to many teams.
            let ranked = ((choice, !has_budget, size, place), name);
            payer = payer.into_iter().chain([ranked]).min();
            budgeted = budgeted.into_iter().chain(has_budget.then_some(ranked)).min();
        }
        Self { group: payer.map_or("", |(_, name)| name), budgeted: budgeted.map(|(_, name)| name) }
    }
}

impl SessionEntry {
    /// Who pays for a request. `has_budget` says whether a Group has an enforced total that covers it.
    pub fn payer(&self, has_budget: impl Fn(&str) -> bool) -> Payer<'_> {
        let of_user = self.user.resource().and_then(|user| user.spec.as_ref()).map_or("", |spec| &spec.payer);
        let sizes = self.user.group_sizes.iter().map(|size| size.load(Relaxed));
        Payer::choose(self.user.group_names().zip(sizes), [&self.principal.payer, of_user], has_budget)
    }
}

/// How many Users each Group has. Its Users share the number, so that a new one doesn't renew the others' entries.
#[derive(Default)]
pub(super) struct GroupSizes(HashMap<String, Arc<AtomicUsize>>);

impl GroupSizes {
    pub fn join(&mut self, group: &str) -> Arc<AtomicUsize> {
        let size = self.0.entry(group.to_owned()).or_default();
        size.fetch_add(1, Relaxed);
        size.clone()
    }

    pub fn leave(&mut self, group: &str) {
        if self.0.get(group).is_some_and(|size| size.fetch_sub(1, Relaxed) == 1) {
            self.0.remove(group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_group_pays_and_no_choice_escapes_all_budgets() {
        let groups = [("everyone", 100), ("sales", 10), ("eng", 10), ("research", 20)];
        for (choices, with_budget, group, budgeted) in [
            (["", ""], "", "sales", None),
            (["", ""], "everyone research", "research", Some("research")),
            (["", "eng"], "", "eng", None),
            (["research", "eng"], "eng research", "research", Some("research")),
            (["left", "eng"], "", "eng", None),
            (["left", "left"], "", "sales", None),
            (["everyone", ""], "eng research", "everyone", Some("eng")),
            (["everyone", "research"], "eng research", "everyone", Some("research")),
        ] {
            let payer = Payer::choose(groups.into_iter(), choices, |name| with_budget.contains(name));
            assert_eq!(payer, Payer { group, budgeted }, "{choices:?} {with_budget}");
        }
        assert_eq!(Payer::choose(std::iter::empty(), ["left", ""], |_| true), Payer::default());
    }
}
