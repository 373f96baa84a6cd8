//! The conditions of log-ins, whose `ctx` is a message of `LoginContext` and has no request.

use std::sync::Arc;

use octelium_api::{core, descriptor};
use prost_reflect::prost::Name;

use crate::{
    Budget, Condition, Context, Error, EvalError, Value,
    access::Input,
    compile::ConditionNode,
    eval::Interpreter,
    expr::Expr,
    lower::{self, Lowered},
    parse::{self, Source},
    schema::Ty,
};

/// A compiled condition of a log-in.
#[derive(Debug)]
pub struct LoginCondition(Condition);

impl LoginCondition {
    /// Compiles a condition whose `ctx` has the fields of `M`.
    ///
    /// # Errors
    /// As [`Condition::compile`].
    pub fn compile<M: Name>(condition: &core::Condition, path: &str) -> Result<Self, Vec<Error>> {
        Condition::compile_over(condition, path, Some(Ty::Message(descriptor::message::<M>()))).map(Self)
    }

    /// Whether it holds for `ctx`, a map.
    ///
    /// # Errors
    /// As [`Condition::evaluate`].
    pub fn holds(&self, ctx: &Value, now_unix_nanos: i64) -> Result<bool, EvalError> {
        self.0.evaluate(&Context::new(now_unix_nanos), Some(ctx), &mut Budget::new())
    }

    /// Whether it could hold for `ctx` with any further members.
    pub fn could_hold(&self, ctx: &Value, now_unix_nanos: i64) -> bool {
        let input = Input { ctx: &Context::new(now_unix_nanos), attrs: Some(ctx), needs_request: None };
        could_be(true, self.0.node(), input, &mut Budget::new())
    }
}

/// An expression that fails, as for a missing member, could be either.
fn could_be<'a>(wanted: bool, node: &'a ConditionNode, input: Input<'a>, budget: &mut Budget) -> bool {
    let (children, wanted, needs_all) = match node {
        ConditionNode::Never => return !wanted,
        ConditionNode::Always => return wanted,
        ConditionNode::Rego(_) | ConditionNode::Term(_) => return true,
        ConditionNode::Match(expr) => return Interpreter::new(input, budget).test(expr) != Ok(!wanted),
        ConditionNode::Not(expr) => return Interpreter::new(input, budget).test(expr) != Ok(wanted),
        ConditionNode::All(of) => (of, wanted, wanted),
        ConditionNode::Any(of) => (of, wanted, !wanted),
        ConditionNode::NoneOf(of) => (of, !wanted, wanted),
    };
    let could = |child: &'a ConditionNode| could_be(wanted, child, input, budget);
    if needs_all { children.iter().all(could) } else { children.iter().any(could) }
}

/// A compiled expression of a log-in that gives a string.
#[derive(Debug)]
pub struct LoginText(Arc<Expr>);

impl LoginText {
    /// Compiles an expression whose `ctx` has the fields of `M`.
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn compile<M: Name>(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        parse::on_deep_stack(path, || {
            let root = Some(Ty::Message(descriptor::message::<M>()));
            match lower::lower(&parse::parse(Source { text, path })?, root)? {
                Lowered { expr, ty: Ty::String | Ty::Dyn, .. } => Ok(Self(expr)),
                Lowered { ty, .. } => Err(vec![Error::at(path, format!("must make a string, and this is {ty}"))]),
            }
        })
    }

    /// Its value for `ctx`, a map; `None` if it has none, or another than a string.
    pub fn evaluate(&self, ctx: &Value, now_unix_nanos: i64) -> Option<Arc<str>> {
        let input = Input { ctx: &Context::new(now_unix_nanos), attrs: Some(ctx), needs_request: None };
        let mut budget = Budget::new();
        let value = Interpreter::new(input, &mut budget).eval(&self.0).ok()?.into_value();
        if let Value::String(text) = value { Some(text) } else { None }
    }
}
