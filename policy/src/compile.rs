//! Compiles conditions from their wire form.

use std::sync::Arc;

use octelium_api::{
    allow,
    core::{
        self,
        condition::{Type, opa},
    },
};

use crate::{
    Error, Reads, Value, batch,
    expr::Expr,
    lower::{self, Absence, Lowered, UnguardedSelection},
    parse::{self, Source},
    rego,
    schema::Ty,
    term::{Mode, Select, Targets, Term},
};

/// The most children of one condition.
const CHILDREN_MAX: usize = 100;
/// The most levels of nested conditions.
const NESTING_MAX: usize = 16;

/// The package of a Rego module, and the rule that it is asked for.
pub(crate) type EntryPoint = [&'static str; 3];
pub(crate) const CONDITION: EntryPoint = ["octelium", "condition", "match"];
pub(crate) const VALUE: EntryPoint = ["octelium", "eval", "result"];

/// What happens to an evaluation of a Rego module where OPA would ignore the error of a builtin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum BuiltinErrors {
    /// It fails.
    #[default]
    Fail,
    /// The call is undefined, as in OPA.
    Undefined,
    /// The same, but unless the module is true, the error is its result. Then the access log can name it.
    Reported,
}

/// A compiled condition.
#[derive(Debug, Clone)]
pub(crate) enum ConditionNode {
    Never,
    Always,
    Match(Arc<Expr>),
    Not(Arc<Expr>),
    Rego(Arc<rego::Module>),
    Term(Arc<Term>),
    All(Box<[ConditionNode]>),
    Any(Box<[ConditionNode]>),
    NoneOf(Box<[ConditionNode]>),
}

/// Parses, checks and lowers one expression. Needs a deep stack, see [`parse::on_deep_stack`].
pub(crate) fn expression(text: &str, path: &str) -> Result<Lowered, Vec<Error>> {
    batch::cached(text, path, || {
        let lowered = lower::lower(&parse::parse(Source { text, path })?, None)?;
        Ok(Lowered { reads: crate::marks::if_named(lowered.reads, text), ..lowered })
    })
}

/// Compiles conditions. Collects their errors, their warnings and what they read.
#[derive(Default)]
pub(crate) struct Compiler {
    pub errors: Vec<Error>,
    /// The policy's `attrs`, if the conditions belong to a policy.
    pub attrs: Option<Value>,
    /// Expressions that compile but may not mean what their author thinks.
    pub warnings: Vec<Error>,
    /// More of these, which only hold for anonymous Services: there is no `ctx.user`.
    pub anonymous_warnings: Vec<Error>,
    /// Those of `warnings` that are about a missing value which could grant access.
    pub unguarded: Vec<Error>,
    /// The path of the `allow` that the conditions stand for, if they do.
    pub field: Option<Box<str>>,
    pub reads: Reads,
    /// The purpose of the condition's rule, if it belongs to one.
    pub purpose: Option<Purpose>,
    /// Whether that rule is an ALLOW rule.
    pub allows: bool,
    /// Whether the condition is that of a plugin which chooses what serves a request.
    pub chooses: bool,
    /// The models that selectors have listed for [`Targets::First`].
    pub selected_models: Vec<String>,
    /// The type of `ctx` in the conditions of log-ins.
    pub root: Option<Ty>,
}

/// Whether `path` is a header that only a proxy may set, such as `X-Forwarded-For`. A caller could
/// forge it, so rules see it only with `forwardedMode: TRANSPARENT`.
fn is_hidden(path: &str) -> bool {
    let Some((_, member)) = path.split_once(".http.headers") else { return false };
    let name = member.trim_start_matches("All").trim_matches(['.', '[', ']', '"']).to_ascii_lowercase();
    matches!(
        name.as_str(),
        "forwarded"
            | "x-real-ip"
            | "x-forwarded-for"
            | "x-forwarded-host"
            | "x-forwarded-proto"
            | "x-forwarded-port"
            | "x-forwarded-server"
            | "x-forwarded-prefix"
            | "x-forwarded-uri"
            | "x-forwarded-scheme"
    )
}

/// Whether a rule that matches widens or narrows access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// ALLOW or IGNORE.
    Grants,
    /// DENY or ENFORCE.
    Restricts,
}

/// A condition's place within others.
#[derive(Clone, Copy)]
struct Level {
    depth: usize,
    /// Whether the conditions around it negate it.
    negated: bool,
}

impl Compiler {
    /// Compiles a condition. The result must not be used if there are errors. Needs a deep stack.
    pub(crate) fn condition(&mut self, condition: &core::Condition, path: &str) -> ConditionNode {
        self.nested(condition, path, Level { depth: 0, negated: false })
    }

    fn nested(&mut self, condition: &core::Condition, path: &str, level: Level) -> ConditionNode {
        match &condition.r#type {
            None => ConditionNode::Never,
            Some(Type::MatchAny(true)) => ConditionNode::Always,
            Some(Type::MatchAny(false)) => ConditionNode::Never,
            Some(Type::Match(text)) if let Some(term) = self.term_of(text) => self.term(term),
            Some(Type::Not(text)) if let Some(term) = self.term_of(text) => {
                ConditionNode::NoneOf([self.term(term)].into())
            }
            Some(Type::Match(text)) => self.text(text, &format!("{path}.match"), level.negated, ConditionNode::Match),
            Some(Type::Not(text)) => self.text(text, &format!("{path}.not"), !level.negated, ConditionNode::Not),
            Some(Type::All(all)) => self.children(&all.of, &format!("{path}.all"), level, ConditionNode::All),
            Some(Type::Any(any)) => self.children(&any.of, &format!("{path}.any"), level, ConditionNode::Any),
            Some(Type::None(none)) => {
                let level = Level { negated: !level.negated, ..level };
                self.children(&none.of, &format!("{path}.none"), level, ConditionNode::NoneOf)
            }
            Some(Type::Select(_)) if self.root.is_some() => {
                self.fail(&format!("{path}.select"), "a log-in has no request to select; write CEL in `match`")
            }
            Some(Type::Select(selector)) => {
                let mode = match (self.purpose, level.negated) {
                    (Some(Purpose::Restricts), false) | (Some(Purpose::Grants), true) => {
                        Mode::Restricts(Targets::First)
                    }
                    // Nobody asks a plugin again for a fallback.
                    (None, false) if !self.chooses => Mode::Restricts(Targets::All),
                    _ => Mode::Admits,
                };
                self.term(Term::Select(Select { selector: (**selector).clone(), mode }))
            }
            Some(Type::Opa(_)) if self.root.is_some() => {
                self.fail(&format!("{path}.opa"), "the conditions of log-ins can't be Rego; write CEL in `match`")
            }
            Some(Type::Opa(opa)) => match &opa.r#type {
                Some(opa::Type::Inline(text)) => self.module(text, &format!("{path}.opa.inline"), level),
                None => self.fail(&format!("{path}.opa"), "needs `inline`"),
            },
        }
    }

    fn term_of(&self, text: &str) -> Option<Term> {
        let field = self.field.clone()?;
        match text {
            allow::GRANT_TERM => Some(Term::Granted),
            _ if !text.starts_with(allow::MODEL_TERM) => None,
            _ if self.allows => Some(Term::OpensModel(field)),
            _ => Some(Term::ClosesModel(field)),
        }
    }

    pub(crate) fn term(&mut self, term: Term) -> ConditionNode {
        self.reads |= term.reads();
        if let Term::Select(Select { selector, mode: Mode::Restricts(Targets::First) }) = &term {
            self.selected_models.extend_from_slice(&selector.models);
        }
        ConditionNode::Term(Arc::new(term))
    }

    fn module(&mut self, text: &str, path: &str, level: Level) -> ConditionNode {
        let errors = match level {
            // Below `none`, a module denies when it is true, so it fails closed as a DENY rule does.
            _ if !self.allows || level.negated => BuiltinErrors::Fail,
            Level { depth: 0, .. } => BuiltinErrors::Reported,
            // An error would keep `any` from trying its other conditions.
            _ => BuiltinErrors::Undefined,
        };
        match rego::Module::compile(text, CONDITION, path).map(|module| Arc::new(module.with(errors))) {
            Ok(module) => {
                self.reads |= module.reads();
                self.warnings.extend(module.warnings(path));
                ConditionNode::Rego(module)
            }
            Err(error) => {
                self.errors.push(error);
                ConditionNode::Never
            }
        }
    }

    fn fail(&mut self, path: &str, message: &str) -> ConditionNode {
        self.errors.push(Error::at(path, message));
        ConditionNode::Never
    }

    /// Whether the policy's own `attrs` have a value at `path`. Objects don't count: an expression may go on to any member.
    fn has_attr(&self, path: &str) -> bool {
        let Some(names) = path.strip_prefix("attrs.") else { return false };
        let mut value = self.attrs.as_ref();
        for name in names.split('.') {
            value = match value {
                Some(Value::Map(map)) => map.get(name),
                _ => None,
            };
        }
        value.is_some_and(|value| !matches!(value, Value::Map(_)))
    }

    /// Compiles an expression. `negated`: whether the conditions around it negate it.
    pub(crate) fn text(
        &mut self,
        text: &str,
        path: &str,
        negated: bool,
        make: fn(Arc<Expr>) -> ConditionNode,
    ) -> ConditionNode {
        let lowered = match &self.root {
            None => expression(text, path),
            Some(_) => parse::parse(Source { text, path }).and_then(|parsed| lower::lower(&parsed, self.root.clone())),
        };
        match lowered {
            Ok(Lowered { expr, ty: Ty::Bool | Ty::Dyn, reads, mut unguarded, warnings }) => {
                self.warnings.extend(warnings);
                self.reads |= reads;
                unguarded.retain(|found| !self.has_attr(&found.path));
                self.warn(unguarded, negated);
                make(expr)
            }
            Ok(Lowered { ty, .. }) => {
                let error = Error::at(path, format!("a condition must be a bool, and this is {ty}"));
                self.errors.push(Error { line: 1, column: 1, ..error });
                ConditionNode::Never
            }
            Err(errors) => {
                self.errors.extend(errors);
                ConditionNode::Never
            }
        }
    }

    /// Warns where a missing field widens access. A missing field makes an expression false. With a negated condition, a rule
    /// that grants access matches then. With an expression that negates the field, such as `ctx.x != 1`, a rule that restricts
    /// access doesn't match.
    fn warn(&mut self, unguarded: Vec<UnguardedSelection>, negated: bool) {
        for UnguardedSelection { place, path, negated: within, absence } in unguarded {
            let guard = place.hint.as_deref().unwrap_or_default();
            let (message, hint) = match self.purpose {
                Some(_) if is_hidden(&path) => (
                    format!("`{path}` is shown only where a Service has `forwardedMode: TRANSPARENT`"),
                    "the caller's address is `ctx.request.ip`".to_owned(),
                ),
                Some(Purpose::Grants) if negated => (
                    format!("`{path}` may be absent: the expression is false then, and so the rule matches"),
                    format!("did you mean `match` with `{guard} && !(…)`?"),
                ),
                Some(Purpose::Restricts) if !negated && within => (
                    format!("`{path}` may be absent: the expression is false then, and the rule does not match"),
                    format!("did you mean `!{guard} || …`?"),
                ),
                _ => continue,
            };
            let warning = Error { message, hint: Some(hint), ..place };
            match absence {
                Absence::Sometimes => {
                    self.unguarded.extend((!is_hidden(&path)).then(|| warning.clone()));
                    self.warnings.push(warning);
                }
                Absence::Anonymous => self.anonymous_warnings.push(warning),
            }
        }
    }

    fn children(
        &mut self,
        of: &[core::Condition],
        path: &str,
        level: Level,
        make: fn(Box<[ConditionNode]>) -> ConditionNode,
    ) -> ConditionNode {
        if level.depth >= NESTING_MAX {
            return self.fail(path, "more than 16 conditions within conditions");
        }
        if of.len() > CHILDREN_MAX {
            return self.fail(path, "more than 100 conditions in one list");
        }
        if of.is_empty() {
            return ConditionNode::Never;
        }
        let level = Level { depth: level.depth + 1, ..level };
        make(
            of.iter()
                .enumerate()
                .map(|(index, child)| self.nested(child, &format!("{path}.of[{index}]"), level))
                .collect(),
        )
    }
}
