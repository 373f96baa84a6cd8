//! Finds selections of fields that may be absent and have no guard such as `has`. A missing field makes the whole expression
//! false, which its author may not expect.

use std::cmp::Reverse;

use cel::{
    IdedExpr,
    common::ast::{Expr as Ast, LiteralValue, operators},
};

use super::{Lowerer, Typed};
use crate::{
    Error,
    access::{Access, CtxNode, HttpField},
    expr::Expr,
    functions::Function,
    schema::{self, Child, Ty},
    value::is_free_object,
};

/// A selection of a field that may be absent, without a guard.
#[derive(Clone)]
pub(crate) struct UnguardedSelection {
    /// Its position. The hint is a suitable guard, such as `has(ctx.device)`.
    pub place: Error,
    /// The selected path, e.g. `ctx.device`.
    pub path: String,
    /// Whether it is under a `!` or in a `!=`, anywhere in the expression.
    pub negated: bool,
    pub absence: Absence,
}

/// When a field is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Absence {
    /// For some callers or requests.
    Sometimes,
    /// Only at anonymous Services.
    Anonymous,
}

/// A selection of a field that may be absent. Whether it has a guard is known once the whole expression is lowered.
pub(super) struct Selection {
    id: u64,
    /// The name at `id`, if there is one.
    name: Option<String>,
    path: String,
    /// The entry in [`Lowerer::guards`] that makes it safe.
    guard: String,
    /// The guard to suggest.
    suggestion: String,
    negated: bool,
    absence: Absence,
}

impl Lowerer<'_, '_> {
    /// Notes `operand.name`, if it may be absent.
    pub(super) fn note_selection(&mut self, id: u64, operand: &IdedExpr, typed: &Typed, name: &str) {
        let Some(absence) = absence_of(&typed.ty, name) else { return };
        let Some(of) = self.path(operand) else { return };
        let path = member(&of, name);
        let suggestion = if is_name(name) { format!("has({path})") } else { format!("({name:?} in {of})") };
        let negated = self.negations > 0;
        let guard = path.clone();
        self.selections.push(Selection { id, name: Some(name.to_owned()), path, guard, suggestion, negated, absence });
    }

    /// The source of an expression, see [`path`]. Not needed once there are errors, when the tree may be too deep.
    fn path(&self, ast: &IdedExpr) -> Option<String> {
        if self.errors.is_empty() { path(ast) } else { None }
    }

    /// Notes `operand[key]` with a numeric or computed key.
    pub(super) fn note_index(&mut self, operand: &IdedExpr, typed: &Typed, key: &IdedExpr, key_ty: &Ty) {
        let (Some(of), Some(at)) = (self.path(operand), self.path(key)) else { return };
        let is_list = matches!(typed.ty, Ty::List(_)) || typed.ty.is_dyn() && key_ty.is_number();
        if is_list && at == "0" && has_first(&typed.expr) {
            return;
        }
        let path = format!("{of}[{at}]");
        let (guard, suggestion) = match is_list {
            true => (format!("size({of})"), format!("(size({of}) > {at})")),
            false => (path.clone(), format!("({at} in {of})")),
        };
        let (negated, absence) = (self.negations > 0, Absence::Sometimes);
        self.selections.push(Selection { id: key.id, name: None, path, guard, suggestion, negated, absence });
    }

    /// Notes that the expression checks whether `operand` has `name`.
    pub(super) fn note_guard(&mut self, operand: &IdedExpr, name: &str) {
        self.guards.extend(self.path(operand).map(|of| member(&of, name)));
    }

    /// Notes `item in container` with a computed item.
    pub(super) fn note_computed_guard(&mut self, container: &IdedExpr, item: &IdedExpr) {
        if let (Some(of), Some(item)) = (self.path(container), self.path(item)) {
            self.guards.push(format!("{of}[{item}]"));
        }
    }

    /// Notes that the expression checks the size of `operand`.
    pub(super) fn note_size_guard(&mut self, operand: &IdedExpr) {
        self.guards.extend(self.path(operand).map(|of| format!("size({of})")));
    }

    /// The selections without a guard, each path once.
    pub(super) fn unguarded(&mut self) -> Vec<UnguardedSelection> {
        let mut seen: Vec<String> = Vec::new();
        let mut unguarded = Vec::new();
        let mut all = std::mem::take(&mut self.selections);
        // Of several selections of one path, a negated one is kept.
        all.sort_by_key(|found| (found.absence, Reverse(found.negated)));
        for found in all {
            // A warning for a path covers everything below it.
            let is_below = |other: &String| {
                found
                    .path
                    .strip_prefix(other.as_str())
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
            };
            if self.guards.contains(&found.guard) || seen.iter().any(is_below) {
                continue;
            }
            let place = self.parsed.error(found.id, found.name.as_deref(), String::new(), Some(found.suggestion));
            seen.push(found.path.clone());
            unguarded.push(UnguardedSelection {
                place,
                path: found.path,
                negated: found.negated,
                absence: found.absence,
            });
        }
        unguarded.sort_by_key(|unguarded| (unguarded.place.line, unguarded.place.column));
        unguarded
    }
}

/// The source of an expression of names, keys and calls; `None` for any other.
fn path(ast: &IdedExpr) -> Option<String> {
    match &ast.expr {
        Ast::Ident(name) => Some(name.clone()),
        Ast::Select(select) => Some(member(&path(&select.operand)?, &select.field)),
        Ast::Literal(LiteralValue::String(text)) => Some(format!("{:?}", text.inner())),
        Ast::Literal(LiteralValue::Int(number)) => Some(number.inner().to_string()),
        Ast::Call(call) if call.func_name == operators::INDEX && call.target.is_none() => match &call.args[..] {
            [of, IdedExpr { expr: Ast::Literal(LiteralValue::String(key)), .. }] => {
                Some(member(&path(of)?, key.inner()))
            }
            [of, key] => Some(format!("{}[{}]", path(of)?, path(key)?)),
            _ => None,
        },
        Ast::Call(call) if is_name(&call.func_name) => {
            let args = call.args.iter().map(path).collect::<Option<Vec<String>>>()?.join(", ");
            Some(match &call.target {
                Some(target) => format!("{}.{}({args})", path(target)?, call.func_name),
                None => format!("{}({args})", call.func_name),
            })
        }
        _ => None,
    }
}

/// `of.name` or `of["name"]`
fn member(of: &str, name: &str) -> String {
    if is_name(name) { format!("{of}.{name}") } else { format!("{of}[{name:?}]") }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Whether a list is never empty: the values of a header that exists, or the parts of a split string.
fn has_first(list: &Expr) -> bool {
    match list {
        Expr::Select(of, _) => {
            matches!(**of, Expr::Access(Access::Http(_, HttpField::HeadersAll | HttpField::QueryParamsAll)))
        }
        Expr::Call(Function::Split, args) => args.len() == 2,
        _ => false,
    }
}

/// When a value of this type has no field `name`; `None` if it always has, as every resource has `metadata`.
fn absence_of(ty: &Ty, name: &str) -> Option<Absence> {
    let may_lack = match ty {
        Ty::Map(_) | Ty::Dyn => true,
        Ty::Message(message) => {
            let field = message.get_field_by_name(name);
            let optional = field.is_some_and(|field| field.supports_presence() && !is_free_object(&field));
            let is_upstream = message.full_name() == "octelium.api.main.core.v1.RequestContext.Upstream";
            optional && !is_upstream && !matches!(name, "metadata" | "spec" | "status")
        }
        Ty::Node(CtxNode::Ctx) if matches!(name, "session" | "user" | "groups" | "teams") => {
            return Some(Absence::Anonymous);
        }
        Ty::Node(CtxNode::Ctx) => matches!(name, "device" | "upstream"),
        Ty::Node(node) => match schema::child(*node, name) {
            Some(Child::Absent(_)) => true,
            Some(Child::Http(_, field, _)) => matches!(field, HttpField::Body | HttpField::BodyMap),
            _ => false,
        },
        _ => false,
    };
    may_lack.then_some(Absence::Sometimes)
}
