//! Writes an [`Outlook`] as the names of its rules and one condition. As in `why`, a rule that the reader may not get is only named.

use octelium_api::{
    Kind, allow,
    core::{Condition, condition},
    name::canonical_service,
    team::Team,
};
use octelium_consensus::State;
use octelium_policy::{EvalError, Origin, Outlook, Step};

use super::selection::Selection;
use crate::explain::why::approvers;

const SOURCE_BYTES_MAX: usize = 1_000;
const TEXT_BYTES_MAX: usize = 4_000;

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Words {
    pub rule: String,
    /// Empty for always.
    pub condition: String,
    /// Whether a part of the condition is cut off, or withheld from the reader.
    pub is_abridged: bool,
}

impl Words {
    pub fn bytes(&self) -> usize {
        self.rule.len() + self.condition.len()
    }

    /// Puts another condition first, unless that is empty.
    pub fn require(&mut self, condition: &str) {
        let joint = if condition.is_empty() || self.condition.is_empty() { "" } else { ", and " };
        self.condition = [condition, joint, &self.condition].concat();
    }
}

pub struct Writer<'a> {
    pub outlook: &'a Outlook<'a>,
    pub state: &'a State,
    pub selection: &'a Selection,
}

impl Writer<'_> {
    pub fn words(&self) -> Words {
        let Outlook { effect, steps, approvals } = self.outlook;
        let is_named = |step: &&Step<'_>| if effect.is_some() { step.is_deciding } else { step.effect == "ALLOW" };
        let mut rules: Vec<_> = steps.iter().filter(is_named).map(|step| self.name(step)).collect();
        rules.dedup();

        let mut parts = Vec::new();
        let mut is_abridged = false;
        if effect.is_none() {
            let allowed = self.allowed();
            is_abridged |= allowed.is_abridged();
            parts.push(allowed.text().unwrap_or_else(|| "its rules allow the request".to_owned()));
        }
        for step in approvals {
            let approval = step.rule.and_then(|rule| rule.approval.as_ref()).filter(|_| self.shows(step));
            let who = approval.map_or_else(|| "a person".to_owned(), approvers).replace('`', "");
            let matches = self.matches(step);
            is_abridged |= matches.is_abridged();
            let when = matches.text().filter(|when| !parts.contains(when));
            parts.push(format!("approved by {who}{}", when.map(|when| format!(" when {when}")).unwrap_or_default()));
        }

        let condition = parts.join(", and ");
        is_abridged |= condition.len() > TEXT_BYTES_MAX;
        Words { rule: cut(rules.join("; "), TEXT_BYTES_MAX), condition: cut(condition, TEXT_BYTES_MAX), is_abridged }
    }

    /// One set of rules, the cluster's or the teams', must allow a request, and neither may deny it.
    fn allowed(&self) -> Formula {
        let rules = self.outlook.steps.iter().filter(|step| step.rule.is_some());
        let (of_teams, of_cluster): (Vec<_>, Vec<_>) = rules.partition(|step| step.policy.team().is_some());
        let first_match = |steps: &[&Step<'_>], otherwise: Formula| {
            steps.iter().rfold(otherwise, |later, step| match step.effect {
                "ALLOW" => self.matches(step).join(OR, later),
                _ => later.join(AND, self.matches(step).negated()),
            })
        };
        let by_teams = first_match(&of_teams, Formula::Always(false));
        match of_cluster.iter().any(|step| step.effect == "ALLOW") {
            true => first_match(&of_cluster, by_teams).join(AND, first_match(&of_teams, Formula::Always(true))),
            false => first_match(&of_cluster, by_teams),
        }
    }

    fn matches(&self, step: &Step<'_>) -> Formula {
        let any = |effect| {
            let steps = self.outlook.enforcement_of(step.policy).filter(|step| step.effect == effect);
            steps.fold(Formula::Always(false), |any, step| any.join(OR, holds(step)))
        };
        match holds(step).join(AND, any("IGNORE").negated().join(OR, any("ENFORCE"))) {
            Formula::Text { .. } if !self.shows(step) => {
                Formula::term(format!("[{}] matches", self.name(step))).abridged_if(true)
            }
            Formula::Text { .. } if let Some(within) = self.within_share(step) => {
                if step.effect == "ALLOW" {
                    within
                } else {
                    within.negated()
                }
            }
            formula => formula,
        }
    }

    /// The team from whose `sharedServices` the cluster has made this rule.
    fn sharing_team(&self, step: &Step<'_>) -> Option<Team<'_>> {
        let Origin::Inline { owner, name } = &**step.policy.origin() else { return None };
        let namespace = &self.state.get(Kind::Namespace, &owner.uid)?.object;
        Team::of(namespace).filter(|_| namespace.inline_policies().iter().all(|written| written.name != *name))
    }

    /// What the share of such a rule lists. Nobody has written its expression, or would know it.
    fn within_share(&self, step: &Step<'_>) -> Option<Formula> {
        let (shares, text) = (&self.sharing_team(step)?.spec.shared_services, source(step.source()));
        let service = text.split('"').nth(1)?;
        let shares: Vec<_> = shares.iter().filter(|share| canonical_service(&share.name) == service).collect();
        let [share] = shares[..] else { return None };
        let lists = [("model", &share.models), ("tool", &share.tools), ("operation", &share.operations)];
        let (noun, list) = lists.into_iter().find(|(_, list)| !list.is_empty())?;
        Some(Formula::term(format!("the {noun} is {}", list.join(" or "))))
    }

    fn name(&self, step: &Step<'_>) -> String {
        self.sharing_team(step).map_or_else(|| name(step), |team| format!("a share of team {}", team.name))
    }

    fn shows(&self, step: &Step<'_>) -> bool {
        let (Origin::Named(owner) | Origin::Inline { owner, .. }) = &**step.policy.origin() else { return true };
        let stored = owner.kind.parse::<Kind>().ok().and_then(|kind| self.state.get(kind, &owner.uid));
        stored.is_some_and(|stored| self.selection.may_get(&stored.object))
    }
}

fn holds(step: &Step<'_>) -> Formula {
    match step.result {
        Ok(holds) => Formula::Always(holds),
        Err(EvalError::Unknown | EvalError::Budget) => formula(step.source(), SOURCE_BYTES_MAX),
        Err(_) => Formula::Always(step.rule.is_some()),
    }
}

/// A row already names its Service, User and key, so that rows with the same inline rule can be joined.
fn name(step: &Step<'_>) -> String {
    let policy = match &**step.policy.origin() {
        Origin::Named(policy) => format!("Policy {}", policy.name),
        Origin::Inline { name, .. } if allow::is_field(name) => return format!("the Service's {name}"),
        Origin::Inline { owner, name } => {
            let policy = if name.is_empty() { "policy".to_owned() } else { format!("policy {name}") };
            match owner.kind.as_str() {
                "Group" | "Namespace" => format!("{} {}'s {policy}", owner.kind, owner.name),
                "Credential" | "Session" | "Device" => format!("its own {policy}"),
                kind => format!("the {kind}'s {policy}"),
            }
        }
        Origin::BuiltIn(reason) => reason.clone(),
    };
    match step.rule.filter(|rule| !rule.name.is_empty()) {
        Some(rule) => format!("{policy}, rule {}", rule.name),
        None => policy,
    }
}

/// A condition on one line.
pub fn source(condition: &Condition) -> String {
    formula(condition, usize::MAX).text().unwrap_or_default()
}

fn formula(condition: &Condition, bytes_max: usize) -> Formula {
    let term = |text: &str| {
        let line = text.trim().lines().map(str::trim).collect::<Vec<_>>().join(" ");
        let is_cut = line.len() > bytes_max;
        Formula::term(cut(line, bytes_max)).abridged_if(is_cut)
    };
    let joined = |of: &[Condition], operator: &'static str| {
        of.iter().fold(Formula::Always(operator == AND), |all, one| all.join(operator, formula(one, bytes_max)))
    };
    match &condition.r#type {
        Some(condition::Type::Match(text)) => term(text),
        Some(condition::Type::Not(text)) => term(text).negated(),
        Some(condition::Type::All(all)) => joined(&all.of, AND),
        Some(condition::Type::Any(any)) => joined(&any.of, OR),
        Some(condition::Type::None(none)) => joined(&none.of, OR).negated(),
        Some(condition::Type::Opa(opa)) => {
            let module = opa.r#type.as_ref().map_or("", |condition::opa::Type::Inline(text)| text);
            term(&format!("Rego {{ {module} }}"))
        }
        Some(condition::Type::MatchAny(holds)) => Formula::Always(*holds),
        None => Formula::Always(false),
    }
}

fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
    text
}

const AND: &str = " && ";
const OR: &str = " || ";
const NOT: &str = "!";

enum Formula {
    Always(bool),
    /// With the weakest operator that may stand outside its brackets.
    Text {
        text: String,
        operator: &'static str,
        is_abridged: bool,
    },
}

impl Formula {
    fn term(text: String) -> Self {
        let operator = if text.contains("||") || text.contains('?') { "?" } else { AND };
        Self::Text { text, operator, is_abridged: false }
    }

    fn abridged_if(mut self, lacks_a_part: bool) -> Self {
        if let Self::Text { is_abridged, .. } = &mut self {
            *is_abridged |= lacks_a_part;
        }
        self
    }

    fn is_abridged(&self) -> bool {
        matches!(self, Self::Text { is_abridged: true, .. })
    }

    fn text(self) -> Option<String> {
        if let Self::Text { text, .. } = self { Some(text) } else { None }
    }

    fn negated(self) -> Self {
        match self {
            Self::Always(holds) => Self::Always(!holds),
            Self::Text { text, operator: NOT, is_abridged } => {
                Self::term(text["!(".len()..text.len() - 1].to_owned()).abridged_if(is_abridged)
            }
            Self::Text { text, is_abridged, .. } => {
                Self::Text { text: format!("!({text})"), operator: NOT, is_abridged }
            }
        }
    }

    fn join(self, operator: &'static str, other: Self) -> Self {
        let operand = |text: String, own| if [NOT, AND, operator].contains(&own) { text } else { format!("({text})") };
        let is_abridged = self.is_abridged() || other.is_abridged();
        match (self, other) {
            (Self::Always(holds), rest) | (rest, Self::Always(holds)) => {
                if holds == (operator == AND) {
                    rest
                } else {
                    Self::Always(holds)
                }
            }
            (Self::Text { text: left, operator: of_left, .. }, Self::Text { text: right, operator: of_right, .. }) => {
                Self::Text {
                    text: operand(left, of_left) + operator + &operand(right, of_right),
                    operator,
                    is_abridged,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formula_is_abridged_while_it_has_a_term_that_was_cut() {
        let term = |text: &str| formula(&Condition { r#type: Some(condition::Type::Match(text.to_owned())) }, 20);
        let whole = || term("a == '…] matches'");
        let long = || term("'staff' in ctx.user.spec.groups");

        assert!(!whole().negated().join(OR, whole()).is_abridged());
        assert!(whole().join(AND, long()).negated().negated().is_abridged());
        assert!(!long().join(AND, Formula::Always(false)).join(OR, whole()).is_abridged());
    }
}
