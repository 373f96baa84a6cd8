//! Keeps the amounts of a team's members within the team's Budget. That binds their calls anyway, but nobody should be promised more.

use octelium_actors::{login::with_groups, router::models::budget::parse_amount};
use octelium_api::{
    Kind, Object,
    budget::{Subject, counts_requests},
    core::{User, budget::Spec, service::spec::config::llm::plugin::token_rate_limit::calendar::Every},
    team::{self, Team},
};
use octelium_consensus::state::Term;

use super::{Plan, Warnings, budgets::spec_of};
use crate::change::rejection::Violation;

/// The amounts of a larger team aren't added up.
const MEMBERS_MAX: usize = 2_000;

impl Plan {
    /// Refuses a new amount above the team's total, and warns if all together exceed it. An amount that stays isn't refused, so that a
    /// lowered total holds up no other change.
    pub(super) fn check_member_amounts(&mut self, warnings: &mut Warnings) {
        let mut found = Vec::new();
        for put in self.changed_documents().filter(|_| !self.is_restore) {
            let Some((spec, team)) = spec_of(&put.object).zip(self.team_of(&put.object)) else { continue };
            if put.object.name() != team::members_budget(team.name) || !team.spec.owners_manage_members {
                continue;
            }

            let old = put.old().and_then(spec_of).filter(|old| old.every == spec.every && old.unit == spec.unit);
            let mut said = Vec::from_iter(self.programs_warning(team, spec).filter(|_| old.is_none()));
            for total in self.totals_over(team, spec) {
                let Some(most) = parse_amount(&total, &total.total) else { continue };
                let limit = format!("the {} of the whole team", words(&total, &total.total));
                for NewAmount { field, amount, holder } in new_amounts(old, spec) {
                    if parse_amount(spec, amount).is_some_and(|amount| amount > most) {
                        let message = format!(
                            "{} for {holder} is more than {limit}; ask an administrator to run `octeliumctl set team {} --budget AMOUNT`",
                            words(spec, amount),
                            team.name
                        );
                        found.push(Violation::at(format!("{}spec.{field}", put.path), message));
                    }
                }
                if total.every == spec.every && self.promised(team, spec) > most {
                    said.push(format!(
                        "the members' amounts add up to more than {limit}, which stops all once it is spent"
                    ));
                }
            }
            warnings.entry(put.id()).or_default().append(&mut said);
        }
        self.violations.append(&mut found);
    }

    /// The administrators' Budgets that bound all that `spec` counts in one of its periods.
    fn totals_over(&self, team: Team<'_>, spec: &Spec) -> Vec<Spec> {
        let terms = [Term::BudgetOf(Subject::Team(team.name))];
        let of_cluster = self.with_any(Kind::Budget, &terms).filter(|budget| !team.owns(budget.name()));
        let bounds = |total: &Spec| {
            let counts_all = total.services.is_empty() && total.models.is_empty() && !total.is_shadow;
            let is_alike = counts_requests(total) == counts_requests(spec) && length(total) >= length(spec);
            Subject::of(total) == Subject::Team(team.name) && counts_all && is_alike
        };
        of_cluster.filter_map(|budget| spec_of(&budget).cloned()).filter(bounds).collect()
    }

    /// The sum of the present members' amounts.
    fn promised(&self, team: Team<'_>, spec: &Spec) -> u64 {
        let rows = self.state.possible_team_members(team);
        if rows.len() > MEMBERS_MAX {
            return 0;
        }

        let amounts = rows.iter().filter_map(|row| {
            let stored = with_groups(&self.state, &row.read());
            let Object::User(User { spec: Some(user), .. }) = &stored.object else { return None };
            let name = stored.object.name();
            let own = spec.exceptions.iter().find(|exception| exception.user == name);
            let amount = own.map_or(&spec.per_user, |own| &own.amount);
            parse_amount(spec, amount).filter(|_| team.has_member(name, &user.groups))
        });
        amounts.fold(0, u64::saturating_add)
    }

    fn programs_warning(&self, team: Team<'_>, spec: &Spec) -> Option<String> {
        let user = self.kept_of(Kind::User, team.name).next().filter(|_| !spec.per_user.is_empty())?.name();
        Some(format!(
            "this also limits each of the team's own Users; `octeliumctl set member {user} --team {} --amount AMOUNT` gives one another amount",
            team.name
        ))
    }
}

/// An amount for one User that the stored Budget lacks.
struct NewAmount<'s> {
    field: String,
    amount: &'s str,
    holder: &'s str,
}

fn new_amounts<'s>(old: Option<&Spec>, new: &'s Spec) -> Vec<NewAmount<'s>> {
    let mut all = Vec::new();
    if old.is_none_or(|old| old.per_user != new.per_user) {
        all.push(NewAmount { field: "perUser".to_owned(), amount: &new.per_user, holder: "each member" });
    }
    for (index, exception) in new.exceptions.iter().enumerate() {
        if old.is_none_or(|old| !old.exceptions.contains(exception)) {
            let field = format!("exceptions[{index}].amount");
            all.push(NewAmount { field, amount: &exception.amount, holder: &exception.user });
        }
    }
    all
}

/// Orders the periods of Budgets.
fn length(spec: &Spec) -> u8 {
    match spec.every() {
        Every::Day => 0,
        Every::Week => 1,
        Every::Month => 2,
        Every::Lifetime | Every::Unset => 3,
    }
}

/// Like `$50 a month`.
fn words(spec: &Spec, amount: &str) -> String {
    let period = ["a day", "a week", "a month", "in all"][usize::from(length(spec))];
    match counts_requests(spec) {
        true => format!("{amount} requests {period}"),
        false => format!("${} {period}", amount.trim_start_matches('$')),
    }
}
