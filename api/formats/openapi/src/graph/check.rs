//! Judges a value. The first fault ends the work on a schema, and costs no allocation until `reason` words it.

mod excuses;
mod unevaluated;

use hashbrown::HashMap;
use serde_json::Number;

use self::excuses::Excuses;
pub(crate) use self::excuses::UNREAD;
use super::{
    Choices, Either, Graph, Id, Members, Node, Rule,
    pattern::Pattern,
    reason::{Fault, Problem},
    type_of, types,
};
use crate::{
    mismatch::Flaw,
    schema::are_unique,
    tape::{Item, Json, compare, whole},
};

/// A step is about the work of applying one simple schema. A check may take so many, and more for each byte that the caller sent.
const STEPS_MIN: usize = 100_000;
const STEPS_PER_BYTE: usize = 32;
/// Schemas within schemas that the stack of any thread bears.
const NESTING_MAX: usize = 320;
/// A verdict is remembered if it took so many steps, and the check has taken more than any that repeats nothing.
const REMEMBERED_STEPS_MIN: usize = 32;
const REMEMBERED_MAX: usize = 896;

type Verdict<'g> = Result<(), Fault<'g>>;

pub(crate) struct Checker<'g> {
    pub graph: &'g Graph,
    pub(super) steps: usize,
    steps_max: usize,
    nesting: usize,
    /// Counts what was let pass without a check. Such a pass proves nothing to `not`, `if` and `oneOf`.
    guesses: usize,
    /// The circular schemas under way, with their values.
    open: Vec<(Id, usize)>,
    /// The number of items of the value under way.
    items: usize,
    /// For a schema and a value, whether it passed by a guess.
    remembered: HashMap<(Id, usize), Result<bool, Fault<'g>>>,
    /// Only while a value is judged again.
    excuses: Option<Box<Excuses>>,
}

impl<'g> Checker<'g> {
    /// For values that were `bytes` long as they were sent.
    pub fn new(graph: &'g Graph, bytes: usize) -> Self {
        let (steps_max, remembered) = (STEPS_MIN + STEPS_PER_BYTE * bytes, HashMap::new());
        Self {
            graph,
            steps: 0,
            steps_max,
            nesting: 0,
            guesses: 0,
            open: Vec::new(),
            items: 0,
            remembered,
            excuses: None,
        }
    }

    /// The most that remembered verdicts take for a value of so many items, while their table grows.
    pub fn memory_for(items: usize) -> usize {
        4 * (size_of::<((Id, usize), Result<bool, Fault<'_>>)>() + 1) * items.min(REMEMBERED_MAX)
    }

    pub fn judge(&mut self, id: Id, value: Json<'_>) -> Result<(), Flaw> {
        self.run(id, value).map_err(|fault| fault.flaw(value))
    }

    pub fn fits(&mut self, id: Id, value: Json<'_>) -> bool {
        self.run(id, value).is_ok()
    }

    fn run(&mut self, id: Id, value: Json<'_>) -> Verdict<'g> {
        // Addresses mean nothing across tapes.
        self.remembered.clear();
        self.items = value.0.len();
        let verdict = self.check(id, value);
        if self.is_spent() { Err(Fault::new(value, Problem::Costly)) } else { verdict }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.steps > self.steps_max
    }

    #[inline]
    fn check(&mut self, id: Id, value: Json<'_>) -> Verdict<'g> {
        let (node, found) = (&self.graph[id], type_of(value));
        self.steps += 1;
        if found == types::NULL && node.is_nullable {
            self.guesses += 1;
            return Ok(());
        }
        if node.types & found == 0 {
            return Err(Fault::new(value, Problem::Type(node.types)));
        }
        if node.rules.is_empty() { Ok(()) } else { self.enter(id, node, value) }
    }

    /// `Ok(true)` if it fits beyond doubt.
    fn attempt(&mut self, id: Id, value: Json<'_>) -> Result<bool, Fault<'g>> {
        let guesses = self.guesses;
        self.check(id, value).map(|()| self.guesses == guesses)
    }

    fn enter(&mut self, id: Id, node: &'g Node, value: Json<'_>) -> Verdict<'g> {
        let key = (id, value.address());
        if self.nesting == NESTING_MAX || self.is_spent() {
            self.steps += self.steps_max * usize::from(!self.is_spent());
            return Err(Fault::new(value, Problem::Costly));
        }
        if (node.is_circular || !self.remembered.is_empty())
            && let Some(known) = self.recall(key, node)
        {
            return known;
        }
        let (steps, guesses) = (self.steps, self.guesses);
        self.nesting += 1;
        let mut verdict = Ok(());
        for rule in &node.rules {
            verdict = self.rule(id, rule, value);
            if verdict.is_err() {
                break;
            }
        }
        self.nesting -= 1;
        if node.is_circular {
            self.open.pop();
        }
        if self.steps - steps >= REMEMBERED_STEPS_MIN && self.steps > 4 * self.items + 256 && value.len() > 0 {
            self.remember(key, verdict.map(|()| self.guesses != guesses));
        }
        verdict
    }

    /// The verdict, if it is known. Otherwise a circular schema is now open.
    #[inline(never)]
    fn recall(&mut self, key: (Id, usize), node: &Node) -> Option<Verdict<'g>> {
        let is_open =
            node.is_circular && self.open.iter().rev().take_while(|open| open.1 == key.1).any(|open| *open == key);
        let known = if is_open { Some(Ok(true)) } else { self.remembered.get(&key).copied() };
        if known.is_none() && node.is_circular {
            self.open.push(key);
        }
        known.map(|known| known.map(|is_guess| self.guesses += usize::from(is_guess)))
    }

    #[inline(never)]
    fn remember(&mut self, key: (Id, usize), verdict: Result<bool, Fault<'g>>) {
        // Within a circle, a verdict rests on what is assumed of the open schemas.
        if self.open.last().is_some_and(|open| open.1 == key.1) {
            return;
        }
        // Repeats are near each other, so little is lost.
        if self.remembered.len() >= self.items.min(REMEMBERED_MAX) {
            self.remembered.clear();
        }
        self.remembered.insert(key, verdict);
    }

    #[inline]
    fn rule(&mut self, id: Id, rule: &'g Rule, value: Json<'_>) -> Verdict<'g> {
        match rule {
            Rule::Members(members) if type_of(value) == types::OBJECT => self.members(members, value),
            Rule::Items { prefix, rest } => self.elements(prefix, *rest, value),
            Rule::All(base) => self.check(*base, value),
            Rule::Either(either) => self.either(either, value),
            Rule::Contains { .. } | Rule::Names(_) | Rule::When { .. } | Rule::Not(_) | Rule::If { .. } => {
                self.conditional(rule, value)
            }
            Rule::Unevaluated { of, schema } if type_of(value) == *of => self.unevaluated(id, *schema, value),
            _ if self.holds(rule, value) => Ok(()),
            _ => Err(Fault::new(value, Problem::Rule(rule))),
        }
    }

    /// For the rules that hold no schema.
    fn holds(&mut self, rule: &Rule, value: Json<'_>) -> bool {
        match (rule, value.item()) {
            (Rule::Choices(choices), _) => self.is_among(choices, value),
            (Rule::Bound { limit, is_max, is_exclusive }, Item::Number(number)) => {
                let order = if *is_max { compare(limit, number) } else { compare(number, limit) };
                if *is_exclusive { order.is_gt() } else { order.is_ge() }
            }
            (Rule::MultipleOf(factor), Item::Number(number)) => is_multiple(number, factor),
            (Rule::Format(format), item) => {
                self.steps += value.text().map_or(0, str::len) / 8;
                format.allows(item)
            }
            (Rule::Pattern(pattern), Item::Text(text)) => self.matches(pattern, text),
            (Rule::Size { of, limit, is_max }, item) if *of == type_of(value) => {
                let size = match item {
                    // A character has 1 to 4 bytes, which mostly decides.
                    Item::Text(text) if !(text.len() / 4..=text.len()).contains(limit) => text.len(),
                    Item::Text(text) => {
                        self.steps += text.len() / 64;
                        text.chars().count()
                    }
                    _ => value.len(),
                };
                if *is_max { size <= *limit } else { size >= *limit }
            }
            (Rule::Unique, Item::List { len: 2.., .. }) => {
                let texts = value.0.iter().map(|item| if let Item::Text(text) = item { text.len() } else { 0 });
                self.steps += 4 * value.0.len() + texts.sum::<usize>() / 16;
                are_unique(value)
            }
            (Rule::Unchecked, _) => {
                self.guesses += 1;
                true
            }
            _ => true,
        }
    }

    pub(super) fn is_among(&mut self, choices: &Choices, value: Json<'_>) -> bool {
        if let (Some(texts), Some(text)) = (&choices.texts, value.text()) {
            self.steps += text.len() / 64;
            return texts.contains(text);
        }
        self.steps += choices.bytes / 64;
        choices.values.iter().any(|choice| value.equals(choice))
    }

    fn matches(&mut self, pattern: &Pattern, text: &str) -> bool {
        self.steps += pattern.steps(text);
        !self.is_spent() && pattern.is_match(text)
    }

    fn elements(&mut self, prefix: &[Id], rest: Option<Id>, value: Json<'_>) -> Verdict<'g> {
        for (index, element) in value.elements().enumerate() {
            let Some(id) = prefix.get(index).copied().or(rest) else {
                break;
            };
            self.check(id, element).or_else(|fault| self.excuse(id, element, fault))?;
        }
        Ok(())
    }

    fn members(&mut self, members: &'g Members, value: Json<'_>) -> Verdict<'g> {
        let mut required = 0;
        for (key, member) in value.members() {
            self.steps += 1 + key.len() / 64;
            let known = members.get(key);
            required += usize::from(known.is_some_and(|known| known.is_required));
            let is_matched = !members.patterns.is_empty() && self.patterns(members, key, member)?;
            if let Some(id) = known.and_then(|known| known.schema).or(members.others.filter(|_| !is_matched)) {
                self.check(id, member).or_else(|fault| self.excuse(id, member, fault))?;
            } else if known.is_none() && !is_matched {
                self.respelled(members, key, member)?;
            }
        }
        if required == members.required { Ok(()) } else { self.missing(members, value) }
    }

    /// Servers written in Go or .NET take `Amount` for `amount`, so it must fit that schema. Go also folds `ſ` and the Kelvin sign.
    #[inline(never)]
    fn respelled(&mut self, members: &Members, key: &str, member: Json<'_>) -> Verdict<'g> {
        self.steps += members.list.len() / 16;
        let folded = (!key.is_ascii()).then(|| key.replace('ſ', "s").replace('\u{212a}', "k"));
        let key = folded.as_deref().unwrap_or(key);
        let mut alike = members.list.iter().take_while(|_| self.steps <= self.steps_max);
        let schema = alike.find(|known| known.name.eq_ignore_ascii_case(key)).and_then(|known| known.schema);
        schema.map_or(Ok(()), |id| self.check(id, member).or_else(|fault| self.excuse(id, member, fault)))
    }

    #[inline(never)]
    fn patterns(&mut self, members: &Members, key: &str, member: Json<'_>) -> Result<bool, Fault<'g>> {
        let mut is_matched = false;
        for (pattern, id) in &members.patterns {
            if self.matches(pattern, key) {
                is_matched = true;
                self.check(*id, member).or_else(|fault| self.excuse(*id, member, fault))?;
            }
        }
        Ok(is_matched)
    }

    #[inline(never)]
    fn missing(&mut self, members: &'g Members, value: Json<'_>) -> Verdict<'g> {
        self.steps += members.list.len() / 16;
        let missing = members.list.iter().filter(|member| member.is_required).find(|member| {
            self.steps += value.len() / 4;
            self.is_spent() || value.get(&member.name).is_none() && !self.may_lack(value, &member.name)
        });
        self.guesses += usize::from(missing.is_none());
        missing.map_or(Ok(()), |member| Err(Fault::new(value, Problem::Required(&member.name))))
    }

    fn either(&mut self, either: &'g Either, value: Json<'_>) -> Verdict<'g> {
        if let Some(branch) = self.tagged(either, value) {
            return self.check(branch, value);
        }
        let (mut certain, mut fits, mut nearest) = (0, false, None);
        for branch in &either.branches {
            match self.attempt(*branch, value) {
                Ok(_) if !either.is_exclusive => return Ok(()),
                Ok(is_certain) => (certain, fits) = (certain + usize::from(is_certain), true),
                Err(_) if fits => {}
                Err(fault) => self.keep_nearer(&mut nearest, *branch, fault, value),
            }
        }
        match (certain, nearest) {
            (2.., _) => Err(Fault::new(value, Problem::Ambiguous)),
            (_, Some((_, fault))) if !fits => Err(fault),
            _ => Ok(()),
        }
    }

    /// The branch that the discriminator names.
    fn tagged(&mut self, either: &Either, value: Json<'_>) -> Option<Id> {
        let (name, branches) = either.tag.as_ref()?;
        self.steps += (value.len() + branches.len()) / 4;
        let text = value.get(name)?.text()?;
        branches.iter().find(|(tag, _)| tag == text).map(|(_, id)| *id)
    }

    #[inline(never)]
    fn conditional(&mut self, rule: &'g Rule, value: Json<'_>) -> Verdict<'g> {
        let holds = match rule {
            Rule::Contains { schema, min, max } if type_of(value) == types::ARRAY => {
                let (mut possible, mut certain) = (0, 0);
                for element in value.elements() {
                    if let Ok(is_certain) = self.attempt(*schema, element) {
                        (possible, certain) = (possible + 1, certain + usize::from(is_certain));
                    }
                }
                possible >= *min && certain <= *max
            }
            Rule::Names(id) => {
                let wrong =
                    value.members().find(|(key, _)| self.check(*id, Json(&[Item::Text((*key).into())])).is_err());
                return wrong.map_or(Ok(()), |(_, member)| Err(Fault::new(member, Problem::Rule(rule))));
            }
            Rule::When { name, then } if self.has(value, name) => return self.check(*then, value),
            Rule::Not(id) => !matches!(self.attempt(*id, value), Ok(true)),
            Rule::If { test, then, otherwise } => {
                return match self.attempt(*test, value) {
                    Ok(true) => self.check(*then, value),
                    Ok(false) => self.check(*otherwise, value).or_else(|_| self.check(*then, value)),
                    Err(_) => self.check(*otherwise, value),
                };
            }
            _ => true,
        };
        if holds { Ok(()) } else { Err(Fault::new(value, Problem::Rule(rule))) }
    }

    fn has(&mut self, value: Json<'_>, name: &str) -> bool {
        self.steps += 1 + value.len() / 4;
        !self.is_spent() && value.get(name).is_some()
    }
}

/// 19.99 is a multiple of 0.01, although their nearest floats aren't.
fn is_multiple(number: &Number, factor: &Number) -> bool {
    if let (Some(number), Some(factor @ 1..)) = (whole(number), whole(factor)) {
        return number % factor == 0;
    }
    let quotient = number.as_f64().unwrap_or(f64::NAN) / factor.as_f64().unwrap_or(f64::NAN);
    (quotient - quotient.round()).abs() <= 4.0 * f64::EPSILON * quotient.abs()
}
