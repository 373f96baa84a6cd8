//! The builtins that modules may call. What isn't listed here is refused, whatever the library has.

mod collections;
mod crypto;
mod encodings;
mod format;
mod jwt;
mod library;
mod net;
mod numbers;
mod patterns;
mod text;
mod time;

use regorus::Value as Rego;

pub(super) use self::{numbers::operate, patterns::check_pattern};
use super::{
    evaluation::Evaluation,
    syntax::{Position, Refusal},
    values::weigh,
};
use crate::{EvalError, lower::did_you_mean};

/// A builtin refuses its arguments, and so does OPA's. [`Builtin::call`] adds its name.
const REFUSED: EvalError = EvalError::Builtin("");
/// OPA's builtin may have a result. Use this when in doubt: unlike [`REFUSED`], it is never taken for undefined.
const UNSUPPORTED: EvalError = EvalError::Unsupported("");

/// Returns an array of all paths and values.
pub(super) const WALK: Builtin = Builtin { name: "walk", arity: 1, function: None, is_weighed: true };

type Function = fn(&[Rego], &mut Evaluation) -> Result<Rego, EvalError>;

#[derive(Clone, Copy)]
pub(super) struct Builtin {
    pub name: &'static str,
    pub arity: u8,
    /// `None` for the library's builtin of this name.
    function: Option<Function>,
    /// Whether its arguments and its result are charged at their size. It charges what it costs beyond that itself.
    is_weighed: bool,
}

impl Builtin {
    /// A function that charges all of its cost itself.
    pub(super) const fn own(name: &'static str, arity: u8, function: Function) -> Self {
        Self { name, arity, function: Some(function), is_weighed: false }
    }

    pub(super) const fn weighed(name: &'static str, arity: u8, function: Function) -> Self {
        Self { is_weighed: true, ..Self::own(name, arity, function) }
    }

    pub(super) fn call(self, args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
        if self.is_weighed {
            args.iter().try_for_each(|argument| weigh(argument, &mut evaluation.budget).map(drop))?;
        }
        let result = match self.function {
            Some(function) => function(args, evaluation),
            None => library::call(self.name, args, evaluation),
        };
        let result = result.map_err(|error| match error {
            REFUSED => EvalError::Builtin(self.name),
            UNSUPPORTED => EvalError::Unsupported(self.name),
            other => other,
        })?;
        if self.is_weighed {
            weigh(&result, &mut evaluation.budget)?;
        }
        Ok(result)
    }
}

fn all() -> impl Iterator<Item = Builtin> {
    [collections::ALL, crypto::ALL, encodings::ALL, format::ALL, jwt::ALL, net::ALL, numbers::ALL, patterns::ALL]
        .into_iter()
        .chain([text::ALL, time::ALL, &[WALK]])
        .flatten()
        .copied()
        .chain(library::all())
}

pub(super) fn find(name: &str, at: Position) -> Result<Builtin, Refusal> {
    static ALL: std::sync::LazyLock<Vec<Builtin>> = std::sync::LazyLock::new(|| all().collect());
    ALL.iter().find(|builtin| builtin.name == name).copied().ok_or_else(|| {
        let hint = match name {
            "http.send" | "net.lookup_ip_addr" => Some("policies have no network".to_owned()),
            _ => did_you_mean(name, ALL.iter().map(|builtin| builtin.name)),
        };
        Refusal { hint, ..Refusal::new(at, format!("`{name}` is no function of this module and no supported builtin")) }
    })
}

/// Whether a builtin may have another result for the next request, though its arguments are the same.
pub(super) fn is_volatile(name: &str) -> bool {
    matches!(name, "time.now_ns" | "io.jwt.decode_verify" | "rand.intn" | "uuid.rfc4122")
}

fn string(value: &Rego) -> Result<&str, EvalError> {
    match value {
        Rego::String(text) => Ok(text),
        _ => Err(REFUSED),
    }
}
