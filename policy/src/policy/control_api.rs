//! Tells whether a rule could allow a call of the control API without naming it, as one that only asks for a Group does.
//!
//! A condition is *explicit* if each way in which it can hold either names the API, or can't hold there. What isn't recognized, such as
//! Rego, is implicit. Only the condition's form counts, so the answer is the same for every caller and call.

use octelium_api::name::API_NAMESPACE;

use super::EnforcementRule;
use crate::{
    Grpc, Value,
    access::{Access, CtxNode, GrpcField, HttpField, SubjectKind, Via},
    compile::ConditionNode,
    expr::{Expr, Quantifier},
    functions::Function,
};

impl Grpc<'_> {
    /// The packages of the control API that have the methods of administrators.
    pub const ADMINISTRATIVE: [&'static str; 2] = ["octelium.api.main.core.v1", "octelium.control.v1"];
}

/// Whether a policy's enforcement rules make all of its rules explicit.
pub(super) fn is_enforced_explicitly(rules: &[EnforcementRule]) -> bool {
    let of_effect = |enforce| rules.iter().filter(move |rule| rule.enforce == enforce).map(|it| it.condition.node());
    // An IGNORE rule that fails has no effect, and a list of conditions can fail before it gets to the explicit one.
    let mut ignoring = of_effect(false).filter(|node| matches!(node, ConditionNode::Match(_) | ConditionNode::Not(_)));
    ignoring.any(|node| is_explicit(node, false)) && of_effect(true).all(|node| is_explicit(node, true))
}

/// Whether the condition has this `result` at the control API only by naming it.
pub(super) fn is_explicit(node: &ConditionNode, result: bool) -> bool {
    match node {
        ConditionNode::Never => result,
        ConditionNode::Always => !result,
        ConditionNode::Match(expr) => Outcome { value: result, or_missing: !result }.is_explicit(expr),
        ConditionNode::Not(expr) => Outcome { value: !result, or_missing: result }.is_explicit(expr),
        ConditionNode::Rego(_) | ConditionNode::Term(_) => false,
        ConditionNode::All(of) => combine(result, of, |node| is_explicit(node, result)),
        ConditionNode::Any(of) => combine(!result, of, |node| is_explicit(node, result)),
        ConditionNode::NoneOf(of) => combine(result, of, |node| is_explicit(node, !result)),
    }
}

/// If a result needs all terms, one explicit term is enough. If any term can bring it about, each must be explicit.
fn combine<T>(needs_all: bool, terms: &[T], is_explicit: impl Fn(&T) -> bool) -> bool {
    if needs_all { terms.iter().any(is_explicit) } else { terms.iter().all(is_explicit) }
}

/// What an expression must yield for its rule to allow.
#[derive(Clone, Copy)]
struct Outcome {
    value: bool,
    /// Whether a missing key will do too.
    or_missing: bool,
}

impl Outcome {
    fn is_explicit(self, expr: &Expr) -> bool {
        let with = |value| Self { value, ..self };
        match expr {
            Expr::Const(Value::Bool(value)) => *value != self.value,
            Expr::Not(of) => with(!self.value).is_explicit(of),
            Expr::And(of) => combine(self.value, of, |term| self.is_explicit(term)),
            Expr::Or(of) => combine(!self.value, of, |term| self.is_explicit(term)),
            Expr::Equal(of, is_negated) if self.value != *is_negated && self.is_among(&of[0], &of[1]) => true,
            Expr::Equal(of, is_negated) if self.value != *is_negated && self.is_among(&of[1], &of[0]) => true,
            Expr::In(of) if self.value && self.is_among(&of[0], &of[1]) => true,
            Expr::InStrings(of, _) if self.value && is_name(of) => true,
            Expr::Call(Function::StartsWith | Function::EndsWith | Function::Contains, of)
                if self.value && has_own_name(of) =>
            {
                true
            }
            _ if self.or_missing => false,
            Expr::Has(access) => self.value && is_exclusive(access),
            Expr::Conditional(of) => {
                let [test, yes, no] = &**of;
                (with(true).is_explicit(test) || self.is_explicit(yes))
                    && (with(false).is_explicit(test) || self.is_explicit(no))
            }
            Expr::Bind(of) => self.is_explicit(&of[1]),
            Expr::Quantify(Quantifier::Exists, of) if self.value && self.is_explicit(&of[1]) => true,
            _ => expr.needs(&is_exclusive),
        }
    }

    /// Whether `field` says what is called, and the policy spells out the `values` that it must have.
    fn is_among(self, field: &Expr, values: &Expr) -> bool {
        let is_other_mode = |value: &Value| matches!(value, Value::String(mode) if &**mode != "GRPC");
        match values {
            Expr::Const(Value::List(modes)) if is_mode(field) => modes.iter().all(is_other_mode),
            Expr::Const(mode) if is_mode(field) => is_other_mode(mode),
            Expr::Const(_) => is_name(field),
            Expr::Access(Access::Attrs(_)) => is_name(field) && !self.or_missing,
            _ => false,
        }
    }
}

/// Whether it is a name of what is called. A method's isn't: any gRPC server may have a `GetUser`.
fn is_name(expr: &Expr) -> bool {
    let Expr::Access(access) = expr else { return false };
    match access {
        Access::Subject(SubjectKind::Service, path) if path.join(".") == "status.namespaceRef.name" => true,
        Access::Subject(SubjectKind::Service | SubjectKind::Namespace, path) => {
            matches!(&*path.join("."), "metadata.name" | "metadata.uid")
        }
        Access::Grpc(field) => *field != GrpcField::Method,
        Access::Http(Via::Grpc, field) => matches!(field, HttpField::Host | HttpField::Path),
        _ => false,
    }
}

fn is_mode(expr: &Expr) -> bool {
    matches!(expr, Expr::Access(Access::Subject(SubjectKind::Service, path)) if path.join(".") == "spec.mode")
}

/// Whether these arguments search a name for a part that only the control API has.
fn has_own_name(arguments: &[Expr]) -> bool {
    let [field, Expr::Const(Value::String(part))] = arguments else { return false };
    let is_package = matches!(field, Expr::Access(Access::Grpc(_) | Access::Http(_, HttpField::Path)))
        && part.trim_start_matches('/').starts_with("octelium");
    is_name(field) && (is_package || part.contains(API_NAMESPACE))
}

/// Whether only the control API has this part of `ctx`, or only other Services do.
fn is_exclusive(access: &Access) -> bool {
    match access {
        Access::Http(via, _)
        | Access::Header(via, _)
        | Access::QueryParam(via, _)
        | Access::Whole(CtxNode::Http(via)) => *via != Via::Grpc,
        Access::Subject(kind, _) => matches!(kind, SubjectKind::Api | SubjectKind::Upstream),
        Access::Whole(node) => matches!(node, CtxNode::Llm | CtxNode::Mcp | CtxNode::A2a | CtxNode::OpenApi),
        Access::Llm(_) | Access::Mcp(_) | Access::A2a(_) | Access::OpenApi(_) | Access::Absent => true,
        Access::Ip | Access::Grpc(_) | Access::Attrs(_) => false,
    }
}
