//! The patterns of one guard, compiled.

use crate::{
    Personal,
    expression::Expression,
    rules::{GATEWAY, Rule, Set},
};

/// What a pattern looks for.
#[derive(Debug, Clone, Copy)]
pub enum Matcher<'a> {
    /// An expression in the syntax of the crate `regex`, whose `\b` must be that of ASCII.
    Regex(&'a str),
    /// A kind of personal data.
    Personal(Personal),
    /// All secrets but those of the rules with these names.
    Secrets(&'a [String]),
}

/// What happens to a match. Where matches overlap, the greater action holds for all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// A placeholder with the rule's name takes its place.
    Redact,
    /// The pattern's own text does.
    Replace,
    /// Nothing does.
    Strip,
    /// The whole text is refused.
    Deny,
}

/// The patterns of a guard. Each is known by its place.
pub struct Patterns {
    pub(crate) actions: Vec<Action>,
    pub(crate) rules: Set,
    pub(crate) email: Option<usize>,
    /// The place of the pattern that has the rule for the gateway's own tokens.
    pub(crate) gateway: Option<usize>,
    pub(crate) expressions: Vec<(Expression, usize)>,
}

impl Patterns {
    /// Compiles them.
    ///
    /// # Errors
    /// The place of an expression that can't be used, and why.
    pub fn new(patterns: &[(Matcher<'_>, Action)]) -> Result<Self, (usize, String)> {
        let (mut rules, mut email, mut expressions) = (Vec::<(&Rule, usize)>::new(), None, Vec::new());
        // A rule that several patterns have belongs to the first with the greatest action.
        let mut places: Vec<_> = (0..patterns.len()).collect();
        places.sort_by_key(|place| std::cmp::Reverse(patterns[*place].1));
        for place in places {
            let mut add = |rule: &'static Rule| {
                if rules.iter().all(|(known, _)| known.name != rule.name) {
                    rules.push((rule, place));
                }
            };
            match patterns[place].0 {
                Matcher::Regex(text) => {
                    expressions.push((Expression::new(text).map_err(|error| (place, error))?, place))
                }
                Matcher::Personal(kind) => match Rule::of(kind) {
                    Some(rule) => add(rule),
                    None => email = email.or(Some(place)),
                },
                Matcher::Secrets(excluded) => {
                    let is_wanted = |rule: &&Rule| !excluded.iter().any(|name| name.eq_ignore_ascii_case(rule.name));
                    Rule::secrets().iter().filter(is_wanted).for_each(add);
                }
            }
        }
        let actions = patterns.iter().map(|(_, action)| *action).collect();
        let gateway = rules.iter().find(|(rule, _)| rule.name == GATEWAY).map(|(_, place)| *place);
        Ok(Self { actions, rules: Set::new(rules), email, gateway, expressions })
    }
}
