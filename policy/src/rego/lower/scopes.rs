//! The variables of a query, and the statements that are written for it.

use regorus::unstable::{Expr, Span};

use super::{Lowerer, NODE_UNITS, Place};
use crate::rego::syntax::{self, Refusal};

/// The most variables of one query.
const VARIABLES_MAX: usize = 256;

/// One query: the body of a rule, of a comprehension or of `every`.
#[derive(Default)]
pub(super) struct Scope {
    variables: Vec<Variable>,
    statements: Vec<Statement>,
    /// How far the query is read, in half statements: in `x := x`, the new `x` is seen by the left side only.
    pub progress: usize,
    /// Whether the current statement has `not`. It can't give a variable a value then.
    pub is_negated: bool,
    /// The `with` of the current statement.
    pub modifiers: String,
    /// The number of expressions around the current one.
    pub depth: usize,
}

struct Variable {
    name: String,
    /// The [`Scope::progress`] from which it is seen.
    visible_from: usize,
    /// Its value, and the number of the visit that gave it.
    value: Option<(Place, u64)>,
}

enum Statement {
    Plain(String),
    /// An unfinished call. Its last argument is the cost of the rest of the query, which isn't known yet.
    Charge {
        start: String,
        cost_before: u64,
    },
}

impl Scope {
    /// The number of statements that were written.
    pub(super) fn steps(&self) -> usize {
        self.statements.len()
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.variables.iter().rposition(|variable| variable.name == name && variable.visible_from <= self.progress)
    }
}

impl Lowerer {
    pub(super) fn open_scope(&mut self) {
        self.outer_scopes.push(std::mem::take(&mut self.scope));
    }

    /// Returns the text of the query.
    pub(super) fn close_scope(&mut self) -> String {
        let scope = std::mem::replace(&mut self.scope, self.outer_scopes.pop().unwrap_or_default());
        let statements = scope.statements.into_iter().zip(0..).map(|(statement, index): (_, u64)| match statement {
            Statement::Plain(text) => text,
            // Each round of a loop also copies the variables that were set before it.
            Statement::Charge { start, cost_before } => {
                format!("{start}{})", self.cost - cost_before + NODE_UNITS + index)
            }
        });
        let text = statements.collect::<Vec<_>>().join("; ");
        if text.is_empty() { "true".to_owned() } else { text }
    }

    /// Runs `lower`, and undoes what it did if it fails.
    pub(super) fn attempt(&mut self, lower: impl FnOnce(&mut Self) -> Result<(), Refusal>) -> Result<(), Refusal> {
        self.visits += 1;
        let (scopes, statements, cost, visits) =
            (self.outer_scopes.len(), self.scope.statements.len(), self.cost, self.visits);
        let result = lower(self);
        if result.is_err() {
            if let Some(scope) = self.outer_scopes.drain(scopes..).next() {
                self.scope = scope;
            }
            self.scope.statements.truncate(statements);
            self.scope.depth = 0;
            self.cost = cost;
            for variable in &mut self.scope.variables {
                variable.value.take_if(|(_, visit)| *visit >= visits);
            }
        }
        result
    }

    pub(super) fn emit(&mut self, statement: String) {
        self.cost += NODE_UNITS;
        self.scope.statements.push(Statement::Plain(statement + &self.scope.modifiers));
    }

    /// Writes a statement that pays for the rest of the query.
    pub(super) fn emit_charge(&mut self) {
        let start = format!("{}(", self.intrinsic("__charge"));
        self.scope.statements.push(Statement::Charge { start, cost_before: self.cost });
    }

    /// Runs the rest of the query for each entry of `collection`. Returns the variables of key and value.
    pub(super) fn emit_loop(&mut self, collection: String) -> (String, String) {
        // The library would apply the `with` of a loop to the rest of the query too.
        let collection = if self.scope.modifiers.is_empty() { collection } else { self.store(collection) };
        let (key, value) = (self.fresh(), self.fresh());
        let start = format!("some {key}, {value} in {}({collection}, ", self.intrinsic("__each"));
        self.scope.statements.push(Statement::Charge { start, cost_before: self.cost });
        (key, value)
    }

    /// Evaluates `term` here, and returns its variable. If it is undefined, so is the query.
    pub(super) fn store(&mut self, term: String) -> String {
        if term.strip_prefix("__").is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit())) {
            return term;
        }
        let name = self.fresh();
        self.emit(format!("{name} := {term}"));
        name
    }

    /// Declares a variable, as `:=` and `some` do.
    pub(super) fn declare(&mut self, name: &Span) -> Result<(), Refusal> {
        if self.scope.find(name.text()).is_some() {
            return Err(Refusal::new(name, format!("the variable `{}` is declared or used above", name.text())));
        }
        self.add_variable(name, self.scope.progress)
    }

    /// A parameter may stand twice: both arguments must be equal then.
    pub(super) fn declare_parameters(&mut self, pattern: &Expr) -> Result<(), Refusal> {
        for name in syntax::pattern_variables(pattern) {
            if self.scope.find(name.text()).is_none() {
                self.declare(name)?;
            }
        }
        Ok(())
    }

    /// Makes each unknown name in `expr` a variable of the whole query.
    pub(super) fn declare_unknown(&mut self, expr: &Expr) -> Result<(), Refusal> {
        self.visits += 1;
        match expr {
            Expr::Var { span, .. }
                if self.variable(span.text()).is_none() && !self.globals.contains_key(span.text()) =>
            {
                self.add_variable(span, 0)
            }
            _ => syntax::operands(expr).into_iter().try_for_each(|operand| self.declare_unknown(operand)),
        }
    }

    fn add_variable(&mut self, name: &Span, visible_from: usize) -> Result<(), Refusal> {
        if self.scope.variables.len() == VARIABLES_MAX {
            return Err(Refusal::new(name, format!("more than {VARIABLES_MAX} variables in one body")));
        }
        if name.text() != "_" {
            self.scope.variables.push(Variable { name: name.text().to_owned(), visible_from, value: None });
        }
        Ok(())
    }

    fn variable(&self, name: &str) -> Option<&Variable> {
        let mut scopes = std::iter::once(&self.scope).chain(self.outer_scopes.iter().rev());
        scopes.find_map(|scope| Some(&scope.variables[scope.find(name)?]))
    }

    /// What a name stands for; `None` if it has no value yet.
    pub(super) fn lookup(&self, name: &str) -> Option<&Place> {
        match self.variable(name) {
            Some(variable) => variable.value.as_ref().map(|(place, _)| place),
            None => self.globals.get(name),
        }
    }

    /// Gives a variable its value. Only its own query can.
    pub(super) fn assign(&mut self, name: &Span, value: Place) -> Result<(), Refusal> {
        match self.scope.find(name.text()) {
            _ if self.scope.is_negated => return Err(unbound(name)),
            Some(index) => self.scope.variables[index].value = Some((value, self.visits)),
            None if name.text() == "_" => {}
            None => return Err(unbound(name)),
        }
        Ok(())
    }
}

pub(super) fn unbound(name: &Span) -> Refusal {
    let text = name.text();
    let hint = matches!(text, "ctx" | "attrs").then(|| format!("did you mean `input.{text}`?"));
    Refusal { is_unbound: true, hint, ..Refusal::new(name, format!("nothing gives the variable `{text}` a value")) }
}
