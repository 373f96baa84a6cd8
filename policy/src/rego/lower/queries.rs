//! Lowers the statements of a query.

use regorus::unstable::{AssignOp, BoolOp, Expr, Literal, LiteralStmt, Query, Span, WithModifier};

use super::{Lowerer, NODE_UNITS, Place, select};
use crate::rego::syntax::{self, Refusal};

/// The longest text of all `with` of a statement. It is repeated for each step that the statement becomes.
const MODIFIERS_BYTES_MAX: usize = 512;

impl Lowerer {
    /// Lowers `query` into the current scope. `outputs` are the expressions that are evaluated after it.
    pub(super) fn query(&mut self, query: Option<&Query>, outputs: &[&Expr]) -> Result<(), Refusal> {
        let statements = query.map_or(&[][..], |query| &query.stmts);
        for statement in statements {
            self.declare_variables(statement)?;
        }
        outputs.iter().try_for_each(|output| self.declare_unknown(output))?;
        self.in_safe_order(statements.iter().enumerate().collect(), |this, (index, statement)| {
            this.scope.progress = 2 * index;
            this.end_statement();
            this.statement(statement)
        })?;
        self.scope.progress = usize::MAX;
        self.end_statement();
        Ok(())
    }

    fn end_statement(&mut self) {
        self.scope.is_negated = false;
        self.scope.modifiers.clear();
    }

    /// Lowers `items` as they are written, except that one waits while a variable of it has no value.
    pub(super) fn in_safe_order<T: Copy>(
        &mut self,
        mut items: Vec<T>,
        lower: impl Fn(&mut Self, T) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        loop {
            let (count, mut first) = (items.len(), None);
            for item in std::mem::take(&mut items) {
                match self.attempt(|this| lower(this, item)) {
                    Err(refusal) if refusal.is_unbound => {
                        first.get_or_insert(refusal);
                        items.push(item);
                    }
                    result => result?,
                }
            }
            match first {
                None => return Ok(()),
                Some(refusal) if items.len() == count => return Err(refusal),
                Some(_) => {}
            }
        }
    }

    fn declare_variables(&mut self, statement: &LiteralStmt) -> Result<(), Refusal> {
        let (used, declared) = match &statement.literal {
            Literal::SomeVars { vars, .. } => (None, vars.iter().collect()),
            Literal::SomeIn { key, value, collection, .. } => {
                (Some(collection), key.iter().chain([value]).flat_map(|of| syntax::pattern_variables(of)).collect())
            }
            Literal::Every { domain, .. } => (Some(domain), Vec::new()),
            Literal::Expr { expr, .. } | Literal::NotExpr { expr, .. } => match &**expr {
                Expr::AssignExpr { op: AssignOp::ColEq, lhs, rhs, .. } => (Some(rhs), syntax::pattern_variables(lhs)),
                _ => (Some(expr), Vec::new()),
            },
        };
        for expr in used.into_iter().chain(statement.with_mods.iter().map(|with| &with.r#as)) {
            self.declare_unknown(expr)?;
        }
        self.scope.progress += 1;
        declared.into_iter().try_for_each(|name| self.declare(name))?;
        self.scope.progress += 1;
        Ok(())
    }

    fn statement(&mut self, statement: &LiteralStmt) -> Result<(), Refusal> {
        self.scope.modifiers = statement.with_mods.iter().map(|with| self.with(with)).collect::<Result<_, _>>()?;
        if self.scope.modifiers.len() > MODIFIERS_BYTES_MAX {
            return Err(Refusal::new(&statement.span, "the statement has too many `with`"));
        }
        match &statement.literal {
            Literal::SomeVars { .. } => Ok(()),
            Literal::SomeIn { key, value, collection, .. } => {
                let collection = self.term(collection)?;
                let entry = self.emit_loop(collection);
                self.scope.progress += 1;
                key.as_ref().map_or(Ok(()), |key| self.bind(key, entry.0))?;
                self.bind(value, entry.1)
            }
            Literal::Every { key, value, domain, query, .. } => self.every([key.as_ref(), Some(value)], domain, query),
            Literal::Expr { expr, .. } => self.assertion(expr),
            Literal::NotExpr { expr, .. } if self.negates_operands => self.whole_negation(expr),
            Literal::NotExpr { expr, .. } => self.negation(expr),
        }
    }

    fn assertion(&mut self, expr: &Expr) -> Result<(), Refusal> {
        if let Some((call, result)) = self.call_with_result(expr)? {
            return self.bind(result, call);
        }
        match expr {
            Expr::AssignExpr { op: AssignOp::Eq, lhs, rhs, .. } => self.unify(lhs, rhs),
            Expr::AssignExpr { op: AssignOp::ColEq, lhs, rhs, .. } => self.assignment(lhs, rhs),
            _ => self.term(expr).map(|term| self.emit(term)),
        }
    }

    fn assignment(&mut self, pattern: &Expr, value: &Expr) -> Result<(), Refusal> {
        // After `http := input.ctx.request.http`, `http.method` reads no more than the method.
        if let (Expr::Var { span, .. }, Some(Place::Input(path))) = (pattern, self.static_place(value))
            && !self.lowered.has_with
        {
            let presence = self.input(path.clone(), true, value)?;
            self.emit(presence);
            self.scope.progress += 1;
            return self.assign(span, Place::Input(path));
        }
        let value = self.term(value)?;
        self.scope.progress += 1;
        self.bind(pattern, value)
    }

    /// As in OPA, operands are evaluated outside of `not`: `not f(input.absent)` is undefined. The references that `==`
    /// compares are the exception: `not input.absent == 1` is true.
    fn negation(&mut self, expr: &Expr) -> Result<(), Refusal> {
        self.scope.is_negated = true;
        let term = match (self.call_with_result(expr)?, expr) {
            (Some((call, result)), _) => format!("{call} == {}", self.operand(result)?),
            (
                _,
                Expr::AssignExpr { op: AssignOp::Eq, lhs, rhs, .. } | Expr::BoolExpr { op: BoolOp::Eq, lhs, rhs, .. },
            ) => self.comparison(lhs, "==", rhs, |this, side| match side {
                Expr::Var { .. } | Expr::RefDot { .. } | Expr::RefBrack { .. } => this.term(side),
                _ => this.operand(side),
            })?,
            _ => self.term(expr)?,
        };
        self.emit(format!("not {term}"));
        Ok(())
    }

    /// `not` with `import future.keywords.not`: true whenever the expression fails, also for an undefined operand.
    fn whole_negation(&mut self, expr: &Expr) -> Result<(), Refusal> {
        if let Expr::Set { .. } | Expr::Object { .. } | Expr::SetCompr { .. } = expr {
            return Err(Refusal::new(expr, "`not` with a body is not supported; give the body a rule of its own"));
        }
        self.open_scope();
        self.assertion(expr)?;
        let body = self.close_scope();
        self.emit(format!("[true | {body}] == []"));
        Ok(())
    }

    fn every(&mut self, names: [Option<&Span>; 2], domain: &Expr, query: &Query) -> Result<(), Refusal> {
        let domain = self.term(domain)?;
        let (variables, cost_before) = ([self.fresh(), self.fresh()], self.cost);
        self.open_scope();
        for (name, variable) in names.into_iter().zip(&variables) {
            if let Some(name) = name {
                self.declare(name)?;
                self.assign(name, Place::Term(variable.clone()))?;
            }
        }
        self.query(Some(query), &[])?;
        let (body, cost) = (self.close_scope(), self.cost - cost_before + 2 * NODE_UNITS);
        let each = self.intrinsic("__each");
        self.emit(format!("every {} in {each}({domain}, {cost}) {{ {body} }}", variables.join(", ")));
        Ok(())
    }

    fn with(&mut self, with: &WithModifier) -> Result<String, Refusal> {
        self.lowered.has_with = true;
        let target = match self.static_place(&with.refr) {
            Some(Place::Input(path)) => select("input", &path),
            Some(Place::Data(path)) if self.lowered.rules.get(&path).is_none_or(|rule| rule.arity == 0) => {
                select("data", &path)
            }
            _ => return Err(Refusal::new(&*with.refr, "`with` can replace only `input` and rules, no functions")),
        };
        let value = self.output(&with.r#as)?;
        Ok(format!(" with {target} as {}", self.store(value)))
    }
}
