//! The state of the evaluation that runs on this thread. The library hands its extensions nothing but their arguments.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use regorus::{LimitError, Value as Rego};

use super::{builtins::Builtin, values};
use crate::{Budget, EvalError, Value, builtins::regexes::Pattern};

thread_local! {
    static CURRENT: RefCell<Evaluation> = RefCell::default();
}

#[derive(Default)]
pub(super) struct Evaluation {
    pub budget: Budget,
    pub now_unix_nanos: i64,
    /// Whether a call is undefined where OPA's builtin has an error.
    pub ignores_errors: bool,
    /// The first error that was ignored.
    pub ignored: Option<EvalError>,
    /// The error that ended the evaluation.
    pub error: Option<EvalError>,
    /// The regular expressions that were paid for.
    pub patterns: BTreeMap<String, Arc<Pattern>>,
    /// The results of random builtins by their arguments. Equal calls have equal results.
    pub random: BTreeMap<Vec<Rego>, Rego>,
    /// The parts of `input`, each converted when it is first read.
    inputs: Vec<(Result<Value, EvalError>, Option<Rego>)>,
}

impl Evaluation {
    pub(super) fn new(inputs: Vec<Result<Value, EvalError>>, now_unix_nanos: i64, budget: Budget) -> Self {
        let inputs = inputs.into_iter().map(|input| (input, None)).collect();
        Self { budget, now_unix_nanos, inputs, ..Self::default() }
    }

    /// Makes this the thread's evaluation while `run` runs, which must not panic.
    pub(super) fn enter<T>(&mut self, run: impl FnOnce() -> T) -> T {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, self));
        let result = run();
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, self));
        result
    }

    pub(super) fn input(&mut self, index: usize) -> Result<Rego, EvalError> {
        match &mut self.inputs[index] {
            (_, Some(converted)) => Ok(converted.clone()),
            (Ok(value), converted) => Ok(converted.insert(values::to_rego(value, &mut self.budget)?).clone()),
            (Err(EvalError::Missing), _) => Ok(Rego::Undefined),
            (Err(error), _) => Err(*error),
        }
    }
}

/// Calls a builtin for the library.
pub(super) fn call(builtin: Builtin, arguments: &[Rego]) -> anyhow::Result<Rego> {
    CURRENT.with_borrow_mut(|evaluation| match builtin.call(arguments, evaluation) {
        Ok(value) => Ok(value),
        // Only these are errors in OPA too. Ignoring any other would make `not` true where it may be false in OPA.
        Err(error @ (EvalError::Builtin(_) | EvalError::Overload(_) | EvalError::DivisionByZero))
            if evaluation.ignores_errors =>
        {
            evaluation.ignored.get_or_insert(error);
            Ok(Rego::Undefined)
        }
        Err(error) => {
            evaluation.error.get_or_insert(error);
            // The library stops at once only for an error of this type.
            Err(LimitError::MemoryLimitExceeded { usage: 0, limit: 0 }.into())
        }
    })
}
