//! Expressions outside of conditions: header values, cache and rate-limit keys, generated configurations.

use std::sync::Arc;

use crate::{
    Budget, Context, Error, EvalError, Reads, Value, access::Input, compile, eval::Interpreter, expr::Expr,
    lower::Lowered, parse, rego, schema::Ty, value::Val,
};

/// A compiled expression of any type.
#[derive(Debug)]
pub struct Expression {
    code: Code,
    reads: Reads,
}

#[derive(Debug)]
enum Code {
    Cel(Arc<Expr>),
    Rego(Box<rego::Module>),
}

impl Expression {
    /// Compiles an expression of any type; `path` is where it stands in its resource.
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn compile(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_where(text, path, "", |_| true)
    }

    /// As [`Self::compile`], for an expression that returns a string.
    ///
    /// # Errors
    /// As there, and if it can never return one.
    pub fn compile_text(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_where(text, path, "a string", |ty| matches!(ty, Ty::String))
    }

    /// As [`Self::compile`], for an expression that returns a whole number.
    ///
    /// # Errors
    /// As there, and if it can never return one.
    pub fn compile_integer(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_where(text, path, "a whole number", |ty| matches!(ty, Ty::Int | Ty::UInt))
    }

    /// As [`Self::compile`], for an expression that returns a map.
    ///
    /// # Errors
    /// As there, and if it can never return one.
    pub fn compile_map(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_where(text, path, "a map", Ty::is_map)
    }

    /// Compiles a Rego module of the package `octelium.eval`. Its value is that of the rule `result`, which has no static type.
    ///
    /// # Errors
    /// The first thing that is wrong with it.
    pub fn compile_rego(text: &str, path: &str) -> Result<Self, Vec<Error>> {
        parse::on_deep_stack(path, || {
            let module = rego::Module::compile(text, compile::VALUE, path);
            let module = module.map(Box::new).map_err(|error| vec![error])?;
            Ok(Self { reads: module.reads(), code: Code::Rego(module) })
        })
    }

    fn compile_where(text: &str, path: &str, wanted: &str, is_it: fn(&Ty) -> bool) -> Result<Self, Vec<Error>> {
        parse::on_deep_stack(path, || {
            let Lowered { expr, ty, reads, .. } = compile::expression(text, path)?;
            if !ty.is_dyn() && !is_it(&ty) {
                let error = Error::at(path, format!("must make {wanted}, and this is {ty}"));
                return Err(vec![Error { line: 1, column: 1, ..error }]);
            }
            Ok(Self { code: Code::Cel(expr), reads })
        })
    }

    /// Evaluates the expression.
    ///
    /// # Errors
    /// If it has no value; [`EvalError::Missing`] if it selects something that isn't there, or if `result` is undefined.
    pub fn evaluate(&self, ctx: &Context<'_>, attrs: Option<&Value>, budget: &mut Budget) -> Result<Value, EvalError> {
        let input = Input { ctx, attrs, needs_request: None };
        match &self.code {
            Code::Cel(expr) => Interpreter::new(input, budget).eval(expr).map(Val::into_value),
            Code::Rego(module) => module.evaluate(input, budget),
        }
    }

    /// The parts of `ctx` that may be read.
    pub fn reads(&self) -> Reads {
        self.reads
    }
}
