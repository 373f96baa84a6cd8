//! Runs lowered modules in the library's interpreter.

use std::{
    fmt,
    num::NonZeroU32,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use regorus::{Engine, LimitError, PolicyLengthConfig, Value as Rego, utils::limits::ExecutionTimerConfig};

use super::{
    engines::Engines,
    evaluation::{self, Evaluation},
    lower::Lowered,
    syntax::{Position, Refusal},
};
use crate::{Budget, EvalError, Value, compile::BuiltinErrors, parse};

/// The cost of starting an evaluation.
const START_UNITS: u64 = 200;
/// Ends an evaluation whose cost the budget has underrated. A whole budget takes far less.
const TIMER: ExecutionTimerConfig =
    ExecutionTimerConfig { limit: Duration::from_secs(2), check_interval: NonZeroU32::new(64).expect("64 isn't 0") };

pub(super) struct Program {
    /// Ready to evaluate. Each evaluation has a copy, which shares the compiled rules, so that nothing of a request outlives it.
    engines: Engines,
    pub lowered: Lowered,
    pub errors: BuiltinErrors,
}

impl Program {
    pub(super) fn new(lowered: Lowered, engine: Engine) -> Result<Self, Refusal> {
        Ok(Self { engines: Engines::new(Self::prepare(&lowered, engine)?), lowered, errors: BuiltinErrors::Fail })
    }

    /// Loads the modules into an engine. Needs a deep stack.
    fn prepare(lowered: &Lowered, mut engine: Engine) -> Result<Engine, Refusal> {
        // The library's errors are about the new text, which has a rule on each line.
        let refusal = |error: anyhow::Error| {
            let refusal = Refusal::from(error);
            let line = lowered.modules[0].get((refusal.at.line as usize).saturating_sub(1));
            Refusal { at: line.map_or(Position::START, |(_, at)| *at), ..refusal }
        };
        engine.set_policy_length_config(PolicyLengthConfig { max_col: NonZeroU32::MAX, ..Default::default() });
        engine.set_execution_timer_config(TIMER);
        engine.set_strict_builtin_errors(true);
        for lines in &lowered.modules {
            let text = lines.iter().flat_map(|(line, _)| [line, "\n"]).collect();
            engine.add_policy(String::new(), text).map_err(refusal)?;
        }
        // An extension takes the place of the library's builtin of its name.
        for builtin in lowered.builtins.values().copied() {
            let call = move |arguments: Vec<Rego>| evaluation::call(builtin, &arguments);
            engine.add_extension(builtin.name.to_owned(), builtin.arity, Box::new(call))?;
        }
        engine.compile_with_entrypoint(&lowered.entry.as_str().into()).map_err(refusal)?;
        Ok(engine)
    }

    /// Evaluates the rule. `inputs` has a value for each of [`Lowered::inputs`].
    pub(super) fn run(
        &self,
        inputs: Vec<Result<Value, EvalError>>,
        now_unix_nanos: i64,
        budget: &mut Budget,
    ) -> Result<Rego, EvalError> {
        budget.spend(START_UNITS + self.lowered.cost)?;
        let mut evaluation = Evaluation::new(inputs, now_unix_nanos, budget.clone());
        evaluation.ignores_errors = self.errors != BuiltinErrors::Fail;
        evaluation.patterns.clone_from(&self.lowered.legacy_patterns);
        let result = match (self.evaluate(&mut evaluation), evaluation.ignored) {
            (Ok(Rego::Undefined | Rego::Bool(false)), Some(error)) if self.errors == BuiltinErrors::Reported => {
                Err(error)
            }
            (result, _) => result,
        };
        *budget = if matches!(result, Err(EvalError::Budget)) { Budget::of(0) } else { evaluation.budget };
        result
    }

    fn evaluate(&self, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
        let prepare = || parse::on_deep_stack("", || Ok(Self::prepare(&self.lowered, Engine::new()).ok())).ok()?;
        let mut engine = self.engines.get(prepare).clone();
        if self.lowered.has_with {
            engine.set_input(evaluation.input(0)?);
        }
        let result =
            evaluation.enter(|| catch_unwind(AssertUnwindSafe(|| engine.eval_rule(self.lowered.entry.clone()))));
        match (evaluation.error, result) {
            (Some(error), _) => Err(error),
            (None, Ok(result)) => result.map_err(|error| classify(&error)),
            (None, Err(_)) => Err(EvalError::Invalid("the Rego interpreter failed")),
        }
    }
}

/// The library's messages quote values, which may be credentials. Only their kind is passed on.
fn classify(error: &anyhow::Error) -> EvalError {
    if error.is::<LimitError>() {
        return EvalError::Budget;
    }
    let text = error.to_string();
    let message = text.split_once("\nerror: ").map_or(text.as_str(), |(_, message)| message);
    let conflict = EvalError::Invalid("a rule, function or key has more than one value");
    let kinds = [
        ("multiple", conflict),
        ("conflicts", conflict),
        ("nesting", EvalError::Invalid("rules, functions and expressions are nested too deeply")),
    ];
    let kind = kinds.into_iter().find(|(words, _)| message.contains(words));
    kind.map_or(EvalError::Invalid("the Rego module failed"), |(_, kind)| kind)
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").field("rule", &self.lowered.entry).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rego::{builtins::Builtin, engines::SHARED_USES_MAX, lower::lower, syntax::parse};

    #[test]
    fn a_busy_thread_gets_an_engine_of_its_own_with_the_same_results() {
        let lowered = lower(&[parse("package p\nr := abs(input)").unwrap()], &["p", "r"]).unwrap();
        let program = Program::new(lowered, Engine::new()).unwrap();
        let shared = program.engines.get(|| None);
        for number in 0..=i64::from(SHARED_USES_MAX) {
            assert_eq!(program.run(vec![Ok(Value::Int(-number))], 0, &mut Budget::new()), Ok(number.into()));
        }
        assert!(!std::ptr::eq(shared, program.engines.get(|| None)));
    }

    #[test]
    fn panic_costs_one_evaluation() {
        let mut lowered = lower(&[parse("package p\nr := abs(input)").unwrap()], &["p", "r"]).unwrap();
        let fragile = Builtin::own("abs", 1, |arguments, _| Ok(arguments[0].as_i64().unwrap().into()));
        lowered.builtins.insert("abs", fragile);
        let program = Program::new(lowered, Engine::new()).unwrap();
        let run = |input| program.run(vec![Ok(input)], 0, &mut Budget::new());
        assert_eq!(run(Value::Null), Err(EvalError::Invalid("the Rego interpreter failed")));
        assert_eq!(run(Value::Int(7)), Ok(7.into()));
    }
}
