//! `unevaluatedProperties` and `unevaluatedItems`.

use super::{Checker, Verdict};
use crate::{
    graph::{Id, Rule, type_of, types},
    tape::Json,
};

impl<'g> Checker<'g> {
    /// Applies `schema` to the members or elements that the schema `id` says nothing else of.
    #[inline(never)]
    pub(super) fn unevaluated(&mut self, id: Id, schema: Id, value: Json<'_>) -> Verdict<'g> {
        let mut rest: Vec<bool> = vec![true; value.len()];
        let (mut pending, mut seen) = (vec![id], Vec::new());
        while let Some(next) = pending.pop().filter(|_| !self.is_spent()) {
            self.steps += 1 + value.len() + seen.len() / 16;
            if !seen.contains(&next) {
                seen.push(next);
                self.mark(next, next == id, value, &mut rest, &mut pending);
            }
        }
        let children = value.members().map(|(_, member)| member).chain(value.elements());
        for (child, _) in children.zip(rest).filter(|(_, is_left)| *is_left) {
            self.check(schema, child).or_else(|fault| self.excuse(schema, child, fault))?;
        }
        Ok(())
    }

    /// Strikes from `rest` what the schema `id` speaks of, and adds to `pending` the schemas that apply with it.
    fn mark(&mut self, id: Id, is_asking: bool, value: Json<'_>, rest: &mut [bool], pending: &mut Vec<Id>) {
        let found = type_of(value);
        for rule in &self.graph[id].rules {
            match rule {
                Rule::Members(members) => {
                    for ((key, _), is_left) in value.members().zip(&mut *rest) {
                        *is_left &= members.others.is_none()
                            && members.get(key).is_none_or(|member| member.schema.is_none())
                            && !members.patterns.iter().any(|(pattern, _)| self.matches(pattern, key));
                    }
                }
                Rule::Items { rest: Some(_), .. } if found == types::ARRAY => rest.fill(false),
                Rule::Items { prefix, .. } if found == types::ARRAY => {
                    rest[..prefix.len().min(value.len())].fill(false)
                }
                Rule::Contains { schema, .. } => {
                    for (element, is_left) in value.elements().zip(&mut *rest) {
                        *is_left &= self.check(*schema, element).is_err();
                    }
                }
                Rule::Unevaluated { of, .. } if *of == found && !is_asking => rest.fill(false),
                Rule::All(base) => pending.push(*base),
                Rule::When { name, then } if self.has(value, name) => pending.push(*then),
                Rule::Either(either) => {
                    pending.extend(either.branches.iter().filter(|id| self.check(**id, value).is_ok()))
                }
                Rule::If { test, then, .. } if self.check(*test, value).is_ok() => pending.extend([*test, *then]),
                Rule::If { otherwise, .. } => pending.push(*otherwise),
                _ => {}
            }
        }
    }
}
