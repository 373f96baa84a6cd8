//! Conditions: what must be true for a rule to match.

use std::cell::Cell;

use octelium_api::core::{self, condition::Type};

use crate::{
    Budget, Context, Error, EvalError, Reads, Value,
    access::Input,
    compile::{Compiler, ConditionNode},
    eval::Interpreter,
    expr::Expr,
    parse,
    schema::Ty,
};

/// A compiled condition.
#[derive(Debug, Clone)]
pub struct Condition {
    node: ConditionNode,
    reads: Reads,
}

impl Condition {
    /// Compiles a condition; `path` is where it stands in its resource, e.g. `spec.rules[0].condition`.
    ///
    /// # Errors
    /// Everything that is wrong with its expressions, and too many or too deeply nested conditions.
    pub fn compile(condition: &core::Condition, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_over(condition, path, None)
    }

    /// The same for a plugin that chooses what serves a request. Its selectors hold only for the names as they are written.
    ///
    /// # Errors
    /// As [`Self::compile`].
    pub fn compile_choice(condition: &core::Condition, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_with(condition, path, &|| Compiler { chooses: true, ..Compiler::default() })
    }

    pub(crate) fn compile_over(condition: &core::Condition, path: &str, root: Option<Ty>) -> Result<Self, Vec<Error>> {
        Self::compile_with(condition, path, &|| Compiler { root: root.clone(), ..Compiler::default() })
    }

    fn compile_with(
        condition: &core::Condition,
        path: &str,
        new: &(dyn Fn() -> Compiler + Sync),
    ) -> Result<Self, Vec<Error>> {
        match &condition.r#type {
            // Without an expression there is nothing to parse.
            None | Some(Type::MatchAny(_)) => Self::compile_here(condition, path, new()),
            _ => parse::on_deep_stack(path, || Self::compile_here(condition, path, new())),
        }
    }

    fn compile_here(condition: &core::Condition, path: &str, mut compiler: Compiler) -> Result<Self, Vec<Error>> {
        let node = compiler.condition(condition, path);
        if compiler.errors.is_empty() { Ok(Self { node, reads: compiler.reads }) } else { Err(compiler.errors) }
    }

    pub(crate) fn of(node: ConditionNode, reads: Reads) -> Self {
        Self { node, reads }
    }

    /// Whether the condition holds. A missing key makes its expression false, and `not` of that true.
    ///
    /// # Errors
    /// Any other failure of an expression that had to be evaluated.
    pub fn evaluate(&self, ctx: &Context<'_>, attrs: Option<&Value>, budget: &mut Budget) -> Result<bool, EvalError> {
        holds(&self.node, Input { ctx, attrs, needs_request: None }, budget)
    }

    /// Whether the condition holds for any reading of the request. What protects an upstream must work however that reads a path.
    ///
    /// # Errors
    /// As [`Self::evaluate`].
    pub fn holds_for_some_reading(&self, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        self.some_reading_is(true, ctx, budget)
    }

    /// Whether it holds for the request and for each other reading of it.
    ///
    /// # Errors
    /// If it fails for one before it is false for another.
    pub fn holds_for_every_reading(&self, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        self.some_reading_is(false, ctx, budget).map(|is_false| !is_false)
    }

    fn some_reading_is(&self, wanted: bool, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        if self.evaluate(ctx, None, budget)? == wanted {
            return Ok(true);
        }
        for reading in ctx.other_readings() {
            if self.evaluate(&reading, None, budget)? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// As [`Self::evaluate`], without the request and the time. Sets `needs_request` if it needs one of them. Then the result is
    /// meaningless.
    pub(crate) fn precompute(
        &self,
        ctx: &Context<'_>,
        attrs: Option<&Value>,
        budget: &mut Budget,
        needs_request: &Cell<bool>,
    ) -> Result<bool, EvalError> {
        holds(&self.node, Input { ctx, attrs, needs_request: Some(needs_request) }, budget)
    }

    pub(crate) fn node(&self) -> &ConditionNode {
        &self.node
    }

    /// The parts of `ctx` that may be read.
    pub fn reads(&self) -> Reads {
        self.reads
    }
}

pub(crate) fn holds<'a>(node: &'a ConditionNode, input: Input<'a>, budget: &mut Budget) -> Result<bool, EvalError> {
    match node {
        ConditionNode::Never => Ok(false),
        ConditionNode::Always => Ok(true),
        ConditionNode::Match(expr) => truth(expr, input, budget),
        ConditionNode::Not(expr) => truth(expr, input, budget).map(|truth| !truth),
        ConditionNode::Rego(module) => match module.evaluate(input, budget) {
            Ok(Value::Bool(holds)) => Ok(holds),
            Ok(_) => Err(EvalError::NotBool),
            Err(EvalError::Missing) => Ok(false),
            Err(error) => Err(error),
        },
        ConditionNode::Term(term) => term.holds(input, budget),
        ConditionNode::All(of) => find_node(of, false, input, budget).map(|found| !found),
        ConditionNode::Any(of) => find_node(of, true, input, budget),
        ConditionNode::NoneOf(of) => find_node(of, true, input, budget).map(|found| !found),
    }
}

fn find_node<'a>(
    of: &'a [ConditionNode],
    wanted: bool,
    input: Input<'a>,
    budget: &mut Budget,
) -> Result<bool, EvalError> {
    find(of.iter(), wanted, budget, |node, budget| holds(node, input, budget))
}

/// Whether any condition evaluates to `wanted`.
///
/// An error ends the search, so that a later condition can't hide it. [`EvalError::Unknown`] doesn't end it: a later condition
/// may decide without the request. It outweighs a later error, because with a request the search may end before that.
pub(crate) fn find<T>(
    of: impl Iterator<Item = T>,
    wanted: bool,
    budget: &mut Budget,
    holds: impl Fn(T, &mut Budget) -> Result<bool, EvalError>,
) -> Result<bool, EvalError> {
    let mut unknown = false;
    for node in of {
        budget.spend(1)?;
        match holds(node, budget) {
            Ok(holds) if holds == wanted => return Ok(true),
            Ok(_) => {}
            Err(EvalError::Unknown) => unknown = true,
            Err(EvalError::Budget) => return Err(EvalError::Budget),
            Err(error) => return Err(if unknown { EvalError::Unknown } else { error }),
        }
    }
    if unknown { Err(EvalError::Unknown) } else { Ok(false) }
}

fn truth<'a>(expr: &'a Expr, input: Input<'a>, budget: &mut Budget) -> Result<bool, EvalError> {
    match Interpreter::new(input, budget).test(expr) {
        Err(EvalError::Missing) => Ok(false),
        result => result,
    }
}
