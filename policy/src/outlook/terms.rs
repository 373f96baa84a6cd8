//! Looks into the terms of a condition whose result is unknown.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::{
    Budget, EvalError, Value,
    access::{Access, Input, SubjectKind},
    compile::ConditionNode,
    condition,
    eval::Interpreter,
    expr::Expr,
    term::Term,
};

/// `false` if it needs a key that is missing, as a rule on models does at a Service without any. The evaluator calls that unknown,
/// since it may come out as either false or missing.
pub(super) fn can_hold<'a>(node: &'a ConditionNode, input: Input<'a>, budget: &mut Budget) -> bool {
    match node {
        ConditionNode::Match(expr) => can_be_true(expr, input, budget),
        ConditionNode::All(of) => of.iter().all(|node| can_hold(node, input, budget)),
        ConditionNode::Any(of) => of.iter().any(|node| can_hold(node, input, budget)),
        _ => condition::holds(node, input, budget) != Ok(false),
    }
}

fn can_be_true<'a>(expr: &'a Expr, input: Input<'a>, budget: &mut Budget) -> bool {
    // A provider gives each new User a name that nobody could have written down.
    let is_new_name = |expr: &Expr| {
        matches!(expr, Expr::Access(Access::Subject(SubjectKind::User, path))
            if path.iter().map(|name| &**name).eq(["metadata", "name"]))
            && input.ctx.unknown.is_some_and(|unknown| unknown.has("profile"))
    };
    match expr {
        Expr::And(of) => of.iter().all(|term| can_be_true(term, input, budget)),
        Expr::Or(of) => of.iter().any(|term| can_be_true(term, input, budget)),
        Expr::Equal(sides, false) | Expr::In(sides) if matches!(sides[1], Expr::Const(_)) && is_new_name(&sides[0]) => {
            false
        }
        Expr::InStrings(item, _) if is_new_name(item) => false,
        _ => !matches!(Interpreter::new(input, budget).test(expr), Ok(false) | Err(EvalError::Missing)),
    }
}

/// A digest of the values of its largest known terms.
pub(super) fn digest<'a>(node: &'a ConditionNode, input: Input<'a>) -> u64 {
    let mut known = KnownTerms { input, budget: Budget::new(), hasher: DefaultHasher::new() };
    known.add_node(node);
    known.hasher.finish()
}

struct KnownTerms<'a> {
    input: Input<'a>,
    budget: Budget,
    hasher: DefaultHasher,
}

impl<'a> KnownTerms<'a> {
    fn add_node(&mut self, node: &'a ConditionNode) {
        match node {
            ConditionNode::Match(expr) | ConditionNode::Not(expr) => self.add(expr),
            ConditionNode::Term(term) if let Term::When(expr) = &**term => self.add(expr),
            ConditionNode::Term(term) if let Term::Select(select) = &**term => {
                (select, select.holds(self.input, &mut self.budget).ok()).hash(&mut self.hasher);
            }
            ConditionNode::All(of) | ConditionNode::Any(of) | ConditionNode::NoneOf(of) => {
                of.iter().for_each(|node| self.add_node(node));
            }
            _ => condition::holds(node, self.input, &mut self.budget).ok().hash(&mut self.hasher),
        }
    }

    fn add(&mut self, expr: &'a Expr) {
        let value = Interpreter::new(self.input, &mut self.budget).eval(expr).map(|value| value.into_value());
        let terms: &[Expr] = match (value, expr) {
            (Ok(Value::Bool(value)), _) => return value.hash(&mut self.hasher),
            (Ok(Value::String(text)), _) => return text.hash(&mut self.hasher),
            (Ok(value), _) => return format!("{value:?}").hash(&mut self.hasher),
            (_, Expr::InStrings(_, strings)) => return strings.hash(&mut self.hasher),
            (_, Expr::And(of) | Expr::Or(of) | Expr::List(of) | Expr::Call(_, of)) => &of[..],
            (_, Expr::Equal(of, _) | Expr::Compare(_, of) | Expr::Arith(_, of) | Expr::In(of)) => &of[..],
            (_, Expr::Conditional(of)) => &of[..],
            (_, Expr::Not(of) | Expr::Select(of, _) | Expr::Index(of, _)) => std::slice::from_ref(&**of),
            // The body can't be evaluated without its variable.
            (_, Expr::Quantify(_, of) | Expr::Bind(of)) => &of[..1],
            _ => &[],
        };
        terms.iter().for_each(|term| self.add(term));
    }
}
