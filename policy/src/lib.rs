//! Decides requests by policy: conditions written in CEL or Rego are checked and compiled once, then evaluated often.
//!
//! Everything here is a pure function of its arguments: no clock, no I/O, no state between calls. See [`Policy`], [`decide`] and,
//! where one caller asks often, [`Plan`].
//!
//! An expression's way: `scan` bounds it, `parse` reads it (with the `cel` crate's parser), `lower` checks it against
//! `schema` and turns it into the tree of `expr`, `eval` computes that over borrowed values with `builtins`.
//! Modules in Rego go another way, see `rego`. They have a timer behind their budget, and may ask for random numbers.

mod access;
mod approval;
mod batch;
mod bounded_map;
mod budget;
mod builtins;
mod compile;
mod condition;
mod context;
mod could_allow;
mod error;
mod eval;
mod evaluate;
mod expr;
mod expression;
mod functions;
mod index;
mod lint;
mod login;
mod lower;
mod marks;
mod outline;
mod outlook;
mod owned_request;
mod parse;
mod plan;
mod policy;
mod reads;
#[cfg_attr(not(feature = "opa"), path = "no_rego.rs")]
mod rego;
mod restriction;
mod scan;
mod schema;
mod tasks;
mod team_view;
mod term;
mod trace;
mod unknown;
mod value;
pub mod zones;

pub use access::{A2aField, LlmField, McpField, OpenApiField};
pub use approval::{approvals, unmet_requirements};
pub use batch::compile_each;
pub use bounded_map::BoundedMap;
pub use budget::Budget;
pub use builtins::regexes::{Pattern, PatternError, Template};
pub use condition::Condition;
pub use context::{Context, Grpc, Prospect, Request, Subject};
pub use could_allow::{could_allow, could_allow_input, surely_denies};
pub use error::{Error, EvalError};
pub use evaluate::{Decision, Effect, Reason, RuleError, decide};
pub use expression::Expression;
pub use index::PathIndex;
pub use lint::{Language, warnings};
pub use login::{LoginCondition, LoginText};
pub use marks::{depends_on_marks, depends_on_newer_marks, marks};
pub use outline::Part;
pub use outlook::{Outlook, Sifted};
pub use owned_request::OwnedRequest;
pub use plan::Plan;
pub use policy::{Origin, Policy, RuleId, digest};
pub use reads::Reads;
pub use restriction::Restrictions;
pub use term::{Asked, ServiceView, Targets};
pub use trace::{Step, Trace, trace, trace_approvals};
pub use unknown::Unknown;
pub use value::{Map, Type, Value};
