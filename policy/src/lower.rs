//! Checks a syntax tree against the schema and lowers it to the tree that is evaluated.

mod calls;
mod macros;
mod operators;
mod paths;
mod unguarded;

use std::sync::Arc;

use cel::{
    IdedExpr,
    common::ast::{EntryExpr, Expr as Ast, LiteralValue},
};
use octelium_api::suggest;

use crate::{
    Budget, Context, Error, Reads, Type, Value,
    access::{Access, CtxNode, Input},
    eval::Interpreter,
    expr::Expr,
    functions::Function,
    parse::Parsed,
    schema::Ty,
};

pub(crate) use unguarded::{Absence, UnguardedSelection};

/// The greatest depth of the evaluated tree: evaluation recurses on the caller's stack.
const DEPTH_MAX: u32 = 128;
/// The most levels of nested comprehensions.
const COMPREHENSIONS_MAX: u32 = 4;
/// The budget for folding a constant.
const FOLD_UNITS: u64 = 10_000;

/// The most errors that are reported for one expression.
const ERRORS_MAX: usize = 20;

/// A checked expression.
#[derive(Clone)]
pub(crate) struct Lowered {
    pub expr: Arc<Expr>,
    pub ty: Ty,
    pub reads: Reads,
    /// Selections of fields that may be absent, without a guard such as `has`.
    pub unguarded: Vec<UnguardedSelection>,
    /// Warnings that don't depend on what the expression is used for.
    pub warnings: Vec<Error>,
}

/// Checks and lowers an expression. With a `root`, `ctx` has that type and is read from the attributes.
///
/// # Errors
/// Everything that is wrong, with positions.
pub(crate) fn lower(parsed: &Parsed<'_>, root: Option<Ty>) -> Result<Lowered, Vec<Error>> {
    let mut lowerer = Lowerer {
        parsed,
        root,
        errors: Vec::new(),
        warnings: Vec::new(),
        scope: Vec::new(),
        locals: 0,
        depth: 0,
        comprehensions: 0,
        negations: 0,
        selections: Vec::new(),
        guards: Vec::new(),
    };
    let Typed { expr, ty } = lowerer.expr(&parsed.root);
    if !lowerer.errors.is_empty() {
        lowerer.errors.truncate(ERRORS_MAX);
        return Err(lowerer.errors);
    }
    let reads = paths::reads(&expr);
    let unguarded = lowerer.unguarded();
    Ok(Lowered { expr: Arc::new(expr), ty, reads, unguarded, warnings: lowerer.warnings })
}

/// A lowered expression and its static type.
struct Typed {
    expr: Expr,
    ty: Ty,
}

impl Typed {
    fn new(expr: Expr, ty: Ty) -> Self {
        Self { expr, ty }
    }

    /// The placeholder for an expression with an error.
    fn error() -> Self {
        Self::new(Expr::Access(Access::Absent), Ty::Dyn)
    }

    fn as_const(&self) -> Option<&Value> {
        match &self.expr {
            Expr::Const(value) => Some(value),
            _ => None,
        }
    }

    fn as_const_str(&self) -> Option<&str> {
        match &self.expr {
            Expr::Const(Value::String(text)) => Some(text),
            _ => None,
        }
    }
}

/// A name that a macro declares.
struct Binding {
    name: String,
    what: Bound,
}

enum Bound {
    /// A variable, and its type.
    Local(u16, Ty),
    /// An alias for a part of the input.
    Alias(Access, Ty),
}

struct Lowerer<'p, 't> {
    parsed: &'p Parsed<'t>,
    root: Option<Ty>,
    errors: Vec<Error>,
    warnings: Vec<Error>,
    scope: Vec<Binding>,
    /// The number of variables in scope.
    locals: u16,
    depth: u32,
    comprehensions: u32,
    /// The number of `!` and `!=` around the current node.
    negations: u32,
    /// Selections of fields that may be absent.
    selections: Vec<unguarded::Selection>,
    /// The paths that `has`, `in` and `size` check.
    guards: Vec<String>,
}

impl Lowerer<'_, '_> {
    fn fail(&mut self, id: u64, name: Option<&str>, message: impl Into<String>, hint: Option<String>) -> Typed {
        self.errors.push(self.parsed.error(id, name, message.into(), hint));
        Typed::error()
    }

    /// Lowers an expression. An enum is a string.
    fn expr(&mut self, ast: &IdedExpr) -> Typed {
        let Typed { expr, ty } = self.expr_or_enum(ast);
        Typed::new(expr, if let Ty::Enum(_) = ty { Ty::String } else { ty })
    }

    /// Lowers an expression and keeps the type of an enum, so that comparisons with other names can be refused.
    fn expr_or_enum(&mut self, ast: &IdedExpr) -> Typed {
        self.depth += 1;
        let typed = if self.depth > DEPTH_MAX {
            self.fail(ast.id, None, "the expression is nested too deeply", None)
        } else {
            self.node(ast)
        };
        self.depth -= 1;
        typed
    }

    fn node(&mut self, ast: &IdedExpr) -> Typed {
        match &ast.expr {
            Ast::Literal(literal) => literal_value(literal),
            Ast::Ident(name) => self.ident(ast.id, name),
            Ast::Select(select) => self.select(ast.id, &select.operand, &select.field),
            Ast::Call(call) => self.call(ast.id, call),
            Ast::List(list) => self.list(&list.elements),
            Ast::Map(map) => self.map(&map.entries),
            Ast::Struct(_) => self.fail(ast.id, None, "messages can't be made here", None),
            Ast::Comprehension(_) | Ast::Unspecified => self.fail(ast.id, None, "the expression can't be parsed", None),
        }
    }

    /// Refuses a constant that is compared with an enum and is none of its names.
    fn check_names(&mut self, id: u64, ty: &Ty, value: Option<&Value>) {
        match (ty, value) {
            (Ty::Enum(names), Some(Value::String(text)))
                if !names.values().any(|value| octelium_api::descriptor::value_name(&value) == &**text) =>
            {
                let known: Vec<String> =
                    names.values().map(|value| octelium_api::descriptor::value_name(&value).to_owned()).collect();
                let hint = did_you_mean(text, known.iter().map(String::as_str))
                    .unwrap_or_else(|| format!("it is one of {}", known.join(", ")));
                self.fail(id, None, format!("the value is never `{text}`"), Some(hint));
            }
            (Ty::Enum(_), Some(Value::List(texts))) => {
                texts.iter().for_each(|text| self.check_names(id, ty, Some(text)))
            }
            (Ty::List(of), Some(text @ Value::String(_))) => self.check_names(id, of, Some(text)),
            _ => {}
        }
    }

    fn ident(&mut self, id: u64, written: &str) -> Typed {
        let name = written.strip_prefix('.').unwrap_or(written);
        let bound = self.scope.iter().rev().find(|binding| binding.name == name);
        if let Some(binding) = bound.filter(|_| name == written) {
            return match &binding.what {
                Bound::Local(slot, ty) => Typed::new(Expr::Local(*slot), ty.clone()),
                Bound::Alias(access, ty) => Typed::new(Expr::Access(access.clone()), ty.clone()),
            };
        }
        match name {
            "ctx" => match &self.root {
                Some(root) => Typed::new(Expr::Access(Access::Attrs(Vec::new())), root.clone()),
                None => Typed::new(Expr::Access(Access::Whole(CtxNode::Ctx)), Ty::Node(CtxNode::Ctx)),
            },
            "attrs" if self.root.is_none() => Typed::new(Expr::Access(Access::Attrs(Vec::new())), Ty::map(Ty::Dyn)),
            _ => match Type::named(name) {
                Some(ty) => Typed::new(Expr::Const(Value::Type(ty)), Ty::Type),
                None => {
                    let known = self.scope.iter().map(|binding| binding.name.as_str()).chain(["ctx", "attrs"]);
                    let hint = did_you_mean(name, known);
                    self.fail(id, None, format!("undeclared reference to `{name}`"), hint)
                }
            },
        }
    }

    fn list(&mut self, elements: &[IdedExpr]) -> Typed {
        let elements: Vec<Typed> = elements.iter().map(|element| self.expr(element)).collect();
        let ty = elements.iter().map(|element| element.ty.clone()).reduce(Ty::or).unwrap_or(Ty::Dyn);
        let list = elements.into_iter().map(|element| element.expr).collect();
        fold(Typed::new(Expr::List(list), Ty::list(ty)))
    }

    fn map(&mut self, entries: &[cel::common::ast::IdedEntryExpr]) -> Typed {
        let mut lowered = Vec::with_capacity(entries.len());
        let mut of: Option<Ty> = None;
        for entry in entries {
            let EntryExpr::MapEntry(pair) = &entry.expr else {
                return self.fail(entry.id, None, "messages can't be made here", None);
            };
            let key = self.expr(&pair.key);
            if !matches!(key.ty, Ty::String | Ty::Dyn) {
                let message = format!("keys of type {} are not supported yet", key.ty);
                self.fail(pair.key.id, None, message, Some("use strings as keys".into()));
            }
            if let Some(key) = key.as_const_str()
                && lowered.iter().any(
                    |(other, _): &(Expr, Expr)| matches!(other, Expr::Const(Value::String(other)) if **other == *key),
                )
            {
                self.fail(pair.key.id, None, format!("key `{key}` is there twice"), None);
            }
            let value = self.expr(&pair.value);
            of = Some(match of {
                None => value.ty,
                Some(ty) => ty.or(value.ty),
            });
            lowered.push((key.expr, value.expr));
        }
        fold(Typed::new(Expr::Map(lowered.into()), Ty::map(of.unwrap_or(Ty::Dyn))))
    }
}

fn literal_value(literal: &LiteralValue) -> Typed {
    let (value, ty) = match literal {
        LiteralValue::Null => (Value::Null, Ty::Null),
        LiteralValue::Boolean(value) => (Value::Bool(*value.inner()), Ty::Bool),
        LiteralValue::Int(value) => (Value::Int(*value.inner()), Ty::Int),
        LiteralValue::UInt(value) => (Value::UInt(*value.inner()), Ty::UInt),
        LiteralValue::Double(value) => (Value::Double(*value.inner()), Ty::Double),
        LiteralValue::String(text) => (Value::string(text.inner()), Ty::String),
        LiteralValue::Bytes(bytes) => (Value::Bytes(Arc::from(bytes.inner())), Ty::Bytes),
    };
    Typed::new(Expr::Const(value), ty)
}

/// "did you mean `x`?", if a known name is near. One typo more is allowed than elsewhere, so that `upper` finds `toUpper`.
pub(crate) fn did_you_mean<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> Option<String> {
    let typos_max = name.chars().count() / 3 + 1;
    suggest::nearest_within(name, known, typos_max).map(|meant| format!("did you mean `{meant}`?"))
}

/// Folds a constant expression. One that fails is kept: `&&` or `||` may absorb its error when it is evaluated.
fn fold(typed: Typed) -> Typed {
    let constant = |expr: &Expr| matches!(expr, Expr::Const(_));
    let foldable = match &typed.expr {
        Expr::List(items) => items.iter().all(constant),
        Expr::Map(entries) => entries.iter().all(|(key, value)| constant(key) && constant(value)),
        Expr::Call(fun, args) => *fun != Function::Now && args.iter().all(constant),
        Expr::Not(of) | Expr::Neg(of) | Expr::Matches(of, _) | Expr::InStrings(of, _) => constant(of),
        Expr::Index(of, key) => constant(of) && constant(key),
        Expr::Equal(sides, _) | Expr::Compare(_, sides) | Expr::Arith(_, sides) | Expr::In(sides) => {
            sides.iter().all(constant)
        }
        _ => false,
    };
    if !foldable {
        return typed;
    }
    let ctx = Context::new(0);
    let mut budget = Budget::of(FOLD_UNITS);
    let folded = Interpreter::new(Input { ctx: &ctx, attrs: None, needs_request: None }, &mut budget)
        .eval(&typed.expr)
        .map(crate::value::Val::into_value);
    match folded {
        Ok(value) => Typed::new(Expr::Const(value), typed.ty),
        Err(_) => typed,
    }
}
