//! The tree that is evaluated.

use std::sync::Arc;

use crate::{Value, access::Access, functions::Function};

/// A lowered expression. `lower` bounds its depth.
#[derive(Debug)]
pub(crate) enum Expr {
    Const(Value),
    /// A variable of a macro, by its index among those in scope.
    Local(u16),
    Access(Access),
    /// `has()` of a part of the input.
    Has(Access),
    Select(Box<Expr>, Box<str>),
    HasField(Box<HasField>),
    Index(Box<Expr>, Box<Expr>),
    Not(Box<Expr>),
    Neg(Box<Expr>),
    And(Box<[Expr]>),
    Or(Box<[Expr]>),
    Conditional(Box<[Expr; 3]>),
    /// `==`, or `!=` if the flag is set.
    Equal(Box<[Expr; 2]>, bool),
    Compare(Order, Box<[Expr; 2]>),
    Arith(Arith, Box<[Expr; 2]>),
    In(Box<[Expr; 2]>),
    /// `in` a long list of constant strings, which is sorted.
    InStrings(Box<Expr>, Box<[Arc<str>]>),
    Matches(Box<Expr>, Box<crate::builtins::regexes::Pattern>),
    Call(Function, Box<[Expr]>),
    List(Box<[Expr]>),
    Map(Box<[(Expr, Expr)]>),
    /// `all`, `exists`, `exists_one`: range, condition.
    Quantify(Quantifier, Box<[Expr; 2]>),
    Collect(Box<Collect>),
    /// `cel.bind`: value, body.
    Bind(Box<[Expr; 2]>),
}

impl Expr {
    /// Whether it has no value without a part of the input that is `chosen`.
    pub(crate) fn needs(&self, chosen: &dyn Fn(&Access) -> bool) -> bool {
        let any = |terms: &[Self]| terms.iter().any(|term| term.needs(chosen));
        match self {
            Self::Access(access) => chosen(access),
            Self::Select(of, _) | Self::Not(of) | Self::Neg(of) | Self::InStrings(of, _) | Self::Matches(of, _) => {
                of.needs(chosen)
            }
            Self::HasField(has) => has.operand.needs(chosen),
            Self::Index(of, key) => of.needs(chosen) || key.needs(chosen),
            Self::Equal(of, _) | Self::Compare(_, of) | Self::Arith(_, of) | Self::In(of) => any(&**of),
            Self::Call(_, of) | Self::List(of) => any(of),
            Self::Quantify(_, of) => of[0].needs(chosen),
            Self::Collect(collect) => collect.range.needs(chosen),
            _ => false,
        }
    }
}

/// `has(operand.name)`
#[derive(Debug)]
pub(crate) struct HasField {
    pub operand: Expr,
    pub name: Box<str>,
    /// The default value of a field that is always present. With it the field counts as unset, as in Protocol Buffers.
    pub unset: Option<Value>,
}

/// `map` and `filter`
#[derive(Debug)]
pub(crate) struct Collect {
    pub range: Expr,
    pub filter: Option<Expr>,
    pub body: Expr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arith {
    Add,
    Sub,
    Mul,
    Div,
    Rem,
}

impl Arith {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Sub => "-",
            Self::Mul => "*",
            Self::Div => "/",
            Self::Rem => "%",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quantifier {
    All,
    Exists,
    ExistsOne,
}
