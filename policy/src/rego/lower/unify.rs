//! Takes unification apart into assignments and comparisons.

use regorus::unstable::Expr;

use super::{Lowerer, Place};
use crate::rego::syntax::{self, Refusal};

impl Lowerer {
    /// Whether matching `pattern` would give a variable its value.
    pub(super) fn is_open(&mut self, pattern: &Expr) -> bool {
        let variables = syntax::pattern_variables(pattern);
        self.visits += variables.len() as u64;
        variables.iter().any(|name| self.lookup(name.text()).is_none())
    }

    /// `left = right`
    pub(super) fn unify(&mut self, left: &Expr, right: &Expr) -> Result<(), Refusal> {
        if let Some(pairs) = pairs(left, right) {
            return self.in_safe_order(pairs, |this, (left, right)| this.unify(left, right));
        }
        let (pattern, value) = if self.is_open(left) { (left, right) } else { (right, left) };
        let value = self.term(value)?;
        self.bind(pattern, value)
    }

    /// Matches `pattern` with the lowered `value`.
    pub(super) fn bind(&mut self, pattern: &Expr, value: String) -> Result<(), Refusal> {
        self.visit(pattern)?;
        match (self.is_open(pattern), pattern) {
            (true, Expr::Var { span, .. }) => {
                let variable = self.store(value);
                self.assign(span, Place::Term(variable))
            }
            (true, Expr::Array { items, .. }) => {
                let array = self.shaped("__array", &value, items.len());
                items.iter().enumerate().try_for_each(|(index, item)| self.bind(item, format!("{array}[{index}]")))
            }
            (true, Expr::Object { fields, .. }) => {
                let object = self.shaped("__object", &value, fields.len());
                fields.iter().try_for_each(|(_, key, item)| {
                    let member = self.index(&object, key)?;
                    self.bind(item, member)
                })
            }
            _ => {
                let expected = self.weighed_operand(pattern)?;
                self.emit(format!("{expected} == {value}"));
                Ok(())
            }
        }
    }

    /// A variable with `value`, if that is an array or object of this length.
    fn shaped(&mut self, intrinsic: &'static str, value: &str, length: usize) -> String {
        let call = format!("{}({value}, {length})", self.intrinsic(intrinsic));
        self.store(call)
    }
}

/// The corresponding members of two literals of one shape.
fn pairs<'m>(left: &'m Expr, right: &'m Expr) -> Option<Vec<(&'m Expr, &'m Expr)>> {
    match (left, right) {
        (Expr::Array { items: left, .. }, Expr::Array { items: right, .. }) if left.len() == right.len() => {
            Some(left.iter().zip(right).map(|(left, right)| (&**left, &**right)).collect())
        }
        (Expr::Object { fields: left, .. }, Expr::Object { fields: right, .. }) => {
            let [left, right] = [left, right].map(|fields| {
                let members = fields.iter().map(|(_, key, value)| Some((syntax::string(key)?, &**value)));
                members.collect::<Option<std::collections::BTreeMap<_, _>>>()
            });
            let (left, right) = (left?, right?);
            left.keys().eq(right.keys()).then(|| left.into_values().zip(right.into_values()).collect())
        }
        _ => None,
    }
}
