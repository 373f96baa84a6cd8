//! Writes an [`Outlook`] as the names of its rules and one condition. As in `why`, a rule that the reader may not get is only named.

mod limits;

use octelium_actors::policies::roles;
use octelium_api::{
    Kind, Object,
    control::AccessGrant,
    core::{Condition, condition},
    name::canonical_service,
    selector::Selects,
    source::Source,
    team::Team,
    text::shorten,
};
use octelium_consensus::State;
use octelium_policy::{EvalError, Origin, Outlook, Step};

use super::selection::Selection;
use crate::{
    cluster::bootstrap::built_in_words,
    explain::{short_forms, why::approvers},
};

const SOURCE_BYTES_MAX: usize = 1_000;
const TEXT_BYTES_MAX: usize = 4_000;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Words {
    pub rule: String,
    /// What short forms and scopes leave open, such as `read-only`.
    pub limits: String,
    /// What else must be true.
    pub condition: String,
    /// The marks that requirements set. They hold no request back.
    pub marks: String,
    /// Whether a part of the condition is cut off, or withheld from the reader.
    pub is_abridged: bool,
    /// Whether the condition may have an expression that somebody has written.
    pub has_code: bool,
}

impl Words {
    pub fn new(rule: &str, condition: &str) -> Self {
        Self { rule: rule.to_owned(), condition: condition.to_owned(), ..Self::default() }
    }

    pub fn bytes(&self) -> usize {
        self.rule.len() + self.limits.len() + self.condition.len() + self.marks.len()
    }

    pub fn is_always(&self) -> bool {
        self.limits.is_empty() && self.condition.is_empty()
    }

    /// Whether they say the same, whichever rules they name.
    pub fn is_like(&self, other: &Self) -> bool {
        self.limits == other.limits && self.condition == other.condition && self.marks == other.marks
    }

    /// Puts another condition first, unless that is empty.
    pub fn require(&mut self, condition: &str) {
        self.condition = joined(condition, ", and ", &self.condition);
    }

    /// The same for a limit.
    pub fn limit(&mut self, limit: &str) {
        let limits = joined(limit, "; ", &self.limits);
        self.is_abridged |= limits.len() > TEXT_BYTES_MAX;
        self.limits = shorten(&limits, TEXT_BYTES_MAX);
    }

    /// With the limits and the condition of `gates` first.
    pub fn behind(&self, gates: &Self) -> Self {
        let mut words = self.clone();
        words.require(&gates.condition);
        words.limit(&gates.limits);
        words
    }

    /// All but the rule.
    pub fn summary(&self) -> String {
        let access = match self.condition.as_str() {
            _ if self.is_always() => "always".to_owned(),
            "" => self.limits.clone(),
            condition => joined(&self.limits, "; ", &format!("if {condition}")),
        };
        joined(&access, "; ", &self.marks)
    }

    pub fn message(&self) -> AccessGrant {
        AccessGrant {
            rule: self.rule.clone(),
            condition: joined(&self.limits, "; ", &self.condition),
            summary: if self.limits.is_empty() && self.marks.is_empty() { String::new() } else { self.summary() },
            is_in_words: !self.has_code,
            ..AccessGrant::default()
        }
    }
}

/// Leaves out the joint if a side is empty.
fn joined(first: &str, joint: &str, second: &str) -> String {
    [first, if first.is_empty() || second.is_empty() { "" } else { joint }, second].concat()
}

/// Like `models fast, small`.
pub fn listed<S: std::borrow::Borrow<str>>(noun: &str, names: &[S]) -> String {
    format!("{noun}{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
}

pub struct Writer<'a> {
    pub outlook: &'a Outlook<'a>,
    pub state: &'a State,
    pub selection: &'a Selection,
    /// See [`octelium_actors::reach::Caller::part`].
    pub unknown: Option<&'static str>,
    /// Whether the outlook is that of one model.
    pub has_model: bool,
}

impl<'a> Writer<'a> {
    /// `None` if the short forms leave no request.
    pub fn words(&self) -> Option<Words> {
        let Outlook { effect, steps, approvals, marks, .. } = self.outlook;
        let mut words = match effect {
            Some(_) => Words::new(&self.names(steps.iter().filter(|step| step.is_deciding)), ""),
            None => self.conditional()?,
        };

        let allowed = format!(" when {}", words.condition);
        for step in approvals {
            let approval = step.rule.and_then(|rule| rule.approval.as_ref()).filter(|_| self.shows(step));
            let who = approval.map_or_else(|| "a person".to_owned(), approvers).replace('`', "");
            let when = Some(self.occasion(step)).filter(|when| *when != allowed).unwrap_or_default();
            words.is_abridged |= self.matches(step).is_abridged();
            words.has_code |=
                self.requirement(step).map_or_else(|| self.matches(step).has_code(), |it| !it.when.is_empty());
            words.condition = joined(&words.condition, ", and ", &format!("approved by {who}{when}"));
        }
        for step in marks {
            let mark = self.requirement(step).map_or_else(|| "a mark".to_owned(), |it| format!("mark {}", it.mark));
            words.marks = joined(&words.marks, "; ", &format!("sets {mark}{}", self.occasion(step)));
        }

        words.is_abridged |= words.condition.len() > TEXT_BYTES_MAX;
        Some(Words {
            condition: shorten(&words.condition, TEXT_BYTES_MAX),
            marks: shorten(&words.marks, TEXT_BYTES_MAX),
            ..words
        })
    }

    /// The DENY rules of short forms have the strongest priority, so each limits whatever the other rules allow.
    fn conditional(&self) -> Option<Words> {
        let Outlook { steps, grants, .. } = self.outlook;
        let rules = steps.iter().filter(|step| step.rule.is_some() && !step.is_bound());
        let (limiting, mut rules): (Vec<_>, Vec<_>) = rules.partition(|step| self.is_limit(step));

        let is_bounded = steps.iter().any(Step::is_bound);
        let mut granted = Formula::Always(true);
        if is_bounded && grants.is_empty() {
            return None;
        } else if is_bounded && rules.iter().all(|step| step.effect == "ALLOW") {
            rules = grants.iter().collect();
        } else if is_bounded && rules.iter().any(|step| step.effect == "ALLOW" && !step.policy.is_grant()) {
            granted = grants.iter().fold(Formula::Always(false), |any, step| any.join(OR, self.matches(step)));
        }

        let allowing: Vec<_> = rules.iter().copied().filter(|step| step.effect == "ALLOW").collect();
        let only = self.only(&allowing);
        let allowed = self.allowed(&rules, only.is_some()).join(AND, granted);
        let mut words = Words::new(&self.names(allowing.iter().copied()), "");
        words.is_abridged = allowed.is_abridged();
        words.has_code = allowed.has_code();
        words.limit(&self.limits(&limiting, if only.is_some() { &allowing } else { &[] })?);
        words.limit(&only.unwrap_or_default());

        words.condition = match allowed {
            Formula::Always(true) if is_bounded || !words.is_always() => String::new(),
            allowed => allowed.phrase().unwrap_or_else(|| "its rules allow the request".to_owned()),
        };
        Some(words)
    }

    fn names(&self, steps: impl Iterator<Item = &'a Step<'a>>) -> String {
        let mut names: Vec<_> = steps.map(|step| self.name(step)).collect();
        names.dedup();
        shorten(&names.join("; "), TEXT_BYTES_MAX)
    }

    /// One set of rules, the cluster's or the teams', must allow a request, and neither may deny it. With `has_only`, a limit
    /// already says what the ALLOW rules match.
    fn allowed(&self, rules: &[&Step<'_>], has_only: bool) -> Formula {
        let (of_teams, of_cluster): (Vec<_>, Vec<_>) =
            rules.iter().copied().partition(|step| step.policy.team().is_some());
        let first_match = |steps: &[&Step<'_>], otherwise: Formula| {
            steps.iter().rfold(otherwise, |later, step| match step.effect {
                "ALLOW" if has_only => Formula::Always(true),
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

    fn is_enforced(&self, step: &Step<'_>) -> Formula {
        let any = |effect| {
            let steps = self.outlook.enforcement_of(step.policy).filter(|step| step.effect == effect);
            steps.fold(Formula::Always(false), |any, step| any.join(OR, holds(step)))
        };
        any("IGNORE").negated().join(OR, any("ENFORCE"))
    }

    fn matches(&self, step: &Step<'_>) -> Formula {
        match holds(step).join(AND, self.is_enforced(step)) {
            Formula::Text { .. } if !self.shows(step) => {
                Formula::words(format!("[{}] matches", self.name(step))).abridged_if(true)
            }
            Formula::Text { .. } if let Some(role) = roles::of_origin(step.policy.origin()) => {
                Formula::words(format!("it is about {}", role.purpose()))
            }
            Formula::Text { .. } if let Some(within) = self.within_share(step) => {
                if step.effect == "ALLOW" {
                    within
                } else {
                    within.negated()
                }
            }
            Formula::Text { .. } if let Some(in_words) = self.of_allow(step) => in_words,
            formula => formula,
        }
    }

    /// The team from whose `sharedServices` the cluster has made this rule.
    fn sharing_team(&self, step: &Step<'_>) -> Option<Team<'_>> {
        let Origin::Inline { owner, source: Source::Shares, .. } = &**step.policy.origin() else { return None };
        Team::of(&self.state.get(Kind::Namespace, &owner.uid)?.object)
    }

    /// What the share of such a rule lists. Nobody has written its expression, or would know it.
    fn within_share(&self, step: &Step<'_>) -> Option<Formula> {
        let (shares, text) = (&self.sharing_team(step)?.spec.shared_services, source(step.source()));
        let service = text.split('"').nth(1)?;
        let shares: Vec<_> = shares.iter().filter(|share| canonical_service(&share.name) == service).collect();
        let [share] = shares[..] else { return None };
        (!share.selects_all()).then(|| Formula::words(share.words("")))
    }

    fn name(&self, step: &Step<'_>) -> String {
        self.sharing_team(step).map_or_else(|| name(step), |team| format!("a share of team {}", team.name))
    }

    fn shows(&self, step: &Step<'_>) -> bool {
        matches!(**step.policy.origin(), Origin::BuiltIn(_)) || self.owner(step).is_some()
    }

    /// The resource that has the rule, if the reader may get it.
    fn owner(&self, step: &Step<'_>) -> Option<&'a Object> {
        let (Origin::Named(owner) | Origin::Inline { owner, .. }) = &**step.policy.origin() else { return None };
        let stored = self.state.get(owner.kind.parse::<Kind>().ok()?, &owner.uid)?;
        Some(&stored.object).filter(|object| self.selection.may_get(object))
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
        origin if let Some(role) = roles::of_origin(origin) => return format!("role {}", role.name()),
        origin if let Some(title) = short_forms::title(origin) => return title,
        Origin::Inline { owner, name, .. } => {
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
        Formula::term(shorten(&line, bytes_max)).abridged_if(is_cut)
    };
    let joined = |of: &[Condition], operator: &'static str| {
        of.iter().fold(Formula::Always(operator == AND), |all, one| all.join(operator, formula(one, bytes_max)))
    };
    match &condition.r#type {
        Some(condition::Type::Match(text)) => term(text).or_in_words(built_in_words(text)),
        Some(condition::Type::Not(text)) => term(text).negated(),
        Some(condition::Type::All(all)) => joined(&all.of, AND),
        Some(condition::Type::Any(any)) => joined(&any.of, OR),
        Some(condition::Type::None(none)) => joined(&none.of, OR).negated(),
        Some(condition::Type::Opa(opa)) => {
            let module = opa.r#type.as_ref().map_or("", |condition::opa::Type::Inline(text)| text);
            term(&format!("Rego {{ {module} }}"))
        }
        Some(condition::Type::Select(selector)) => Formula::words(selector.words("")),
        Some(condition::Type::MatchAny(holds)) => Formula::Always(*holds),
        None => Formula::Always(false),
    }
}

const AND: &str = " && ";
const OR: &str = " || ";
const NOT: &str = "!";

enum Formula {
    Always(bool),
    /// With the weakest operator that may stand outside its brackets.
    Text {
        text: String,
        /// The same without symbols, if all of its terms can be said in words.
        phrase: Option<String>,
        operator: &'static str,
        is_abridged: bool,
    },
}

impl Formula {
    fn term(text: String) -> Self {
        let operator = if text.contains("||") || text.contains('?') { "?" } else { AND };
        Self::Text { text, phrase: None, operator, is_abridged: false }
    }

    /// A term that isn't an expression.
    fn words(text: String) -> Self {
        Self::term(text.clone()).or_in_words(Some(&text))
    }

    fn or_in_words(mut self, words: Option<&str>) -> Self {
        if let Self::Text { phrase, .. } = &mut self {
            *phrase = words.map(str::to_owned);
        }
        self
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

    fn has_code(&self) -> bool {
        matches!(self, Self::Text { phrase: None, .. })
    }

    fn text(self) -> Option<String> {
        if let Self::Text { text, .. } = self { Some(text) } else { None }
    }

    /// In words, if it can be said so.
    fn phrase(self) -> Option<String> {
        if let Self::Text { text, phrase, .. } = self { Some(phrase.unwrap_or(text)) } else { None }
    }

    fn negated(self) -> Self {
        match self {
            Self::Always(holds) => Self::Always(!holds),
            Self::Text { text, phrase, operator: NOT, is_abridged } => {
                let phrase = phrase.as_deref().and_then(|phrase| phrase.strip_prefix("not (")?.strip_suffix(')'));
                Self::term(text["!(".len()..text.len() - 1].to_owned()).or_in_words(phrase).abridged_if(is_abridged)
            }
            Self::Text { text, phrase, is_abridged, .. } => {
                let phrase = phrase.map(|phrase| format!("not ({phrase})"));
                Self::Text { text: format!("!({text})"), phrase, operator: NOT, is_abridged }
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
            (
                Self::Text { text: left, phrase: left_phrase, operator: of_left, .. },
                Self::Text { text: right, phrase: right_phrase, operator: of_right, .. },
            ) => {
                let joint = if operator == AND { " and " } else { ", or " };
                let phrases = left_phrase.zip(right_phrase);
                Self::Text {
                    text: operand(left, of_left) + operator + &operand(right, of_right),
                    phrase: phrases.map(|(left, right)| operand(left, of_left) + joint + &operand(right, of_right)),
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
    fn words_are_joined_by_words_unless_an_expression_is_among_them() {
        let words = |text: &str| Formula::words(text.to_owned());
        let both = || words("it is a").join(OR, words("it is b")).join(AND, words("it is c").negated());

        assert_eq!(both().phrase().unwrap(), "(it is a, or it is b) and not (it is c)");
        assert_eq!(words("it is a").negated().negated().phrase().unwrap(), "it is a");
        let mixed = both().join(AND, Formula::term("x == 1".to_owned()));
        assert!(mixed.has_code());
        assert_eq!(mixed.phrase().unwrap(), "(it is a || it is b) && !(it is c) && x == 1");
    }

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
