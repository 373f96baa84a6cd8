//! Runs OPA's own test cases, which `.ci/tools/opa` fetches, through lowering, builtins and the interpreter.
//!
//! A case has modules, data and any input, so it can't be a policy. Its query becomes a rule of one more module.

#[path = "../../../.ci/skip.rs"]
mod skip;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use regorus::{Engine, Value as Rego};
use serde::Deserialize;
use serde_json::Value as Json;

use super::{input::descend, lower::lower, program::Program, syntax, values};
use crate::{Budget, EvalError, Value, compile::BuiltinErrors};

const NOW_UNIX_NANOS: i64 = 1_767_225_600_000_000_000;

#[derive(Deserialize)]
struct File {
    cases: Vec<Case>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Case {
    note: String,
    query: String,
    modules: Vec<String>,
    data: Option<Json>,
    input: Option<Json>,
    input_term: Option<String>,
    want_result: Option<Vec<BTreeMap<String, Json>>>,
    want_defined: Option<bool>,
    want_error: Option<String>,
    want_error_code: Option<String>,
    sort_bindings: bool,
    strict_error: bool,
}

enum Failure {
    Refused(String),
    Failed(EvalError),
}

impl From<syntax::Refusal> for Failure {
    fn from(refusal: syntax::Refusal) -> Self {
        Self::Refused(refusal.message)
    }
}

impl Case {
    /// The values of the query's variables, for each of its solutions.
    fn solutions(&self) -> Result<Rego, Failure> {
        let names = self.want_result.iter().flatten().take(1).flat_map(BTreeMap::keys);
        let members: Vec<String> = names.map(|name| format!("\"{name}\": {name}")).collect();
        let mut input = self.input.clone();
        let mut with = String::new();
        if let Some(term) = &self.input_term {
            match serde_json::from_str(term) {
                Ok(json) => input = Some(json),
                Err(_) => with = format!("with input as {term}"),
            }
        }
        let (members, query) = (members.join(", "), &self.query);
        let query = format!("package harness\nall_ := r_ if {{ r_ := [{{{members}}} | true\n{query}\n] {with} }}");
        let modules: Result<Vec<_>, _> = self.modules.iter().chain([&query]).map(|text| syntax::parse(text)).collect();
        let lowered = lower(&modules?, &["harness", "all_"])?;
        let mut engine = Engine::new();
        if let Some(data) = &self.data {
            engine.add_data(converted(data)).unwrap();
        }
        let input = input.as_ref().map(Value::from_json).ok_or(EvalError::Missing);
        let inputs = lowered.inputs.iter().map(|read| descend(&input.clone()?, &read.path, read.is_presence)).collect();
        let mut program = Program::new(lowered, engine)?;
        program.errors = if self.strict_error { BuiltinErrors::Fail } else { BuiltinErrors::Undefined };
        program.run(inputs, NOW_UNIX_NANOS, &mut Budget::new()).map_err(Failure::Failed)
    }

    /// How the outcome differs from OPA's, if it does: `refused`, `fails` or `differs`, and details.
    fn deviation(&self) -> Option<(&'static str, String)> {
        let wants_error = self.want_error.is_some() || self.want_error_code.is_some();
        let solutions = match self.solutions() {
            Err(Failure::Refused(message)) => return Some(("refused", message)),
            Err(Failure::Failed(_)) if wants_error => return None,
            Err(Failure::Failed(error)) => return Some(("fails", error.to_string())),
            Ok(solutions) => self.comparable(&solutions),
        };
        let wanted = self.want_result.as_ref().map(|wanted| self.comparable(&converted(&serde_json::json!(wanted))));
        let is_right = match &wanted {
            _ if wants_error => false,
            Some(wanted) => *wanted == solutions,
            None => self.want_defined != Some(solutions.is_empty()),
        };
        (!is_right).then(|| ("differs", format!("{solutions:?}, not {wanted:?}")))
    }

    /// Solutions as JSON, in no order.
    fn comparable(&self, solutions: &Rego) -> BTreeSet<String> {
        let json = serde_json::from_str(&solutions.to_json_str().unwrap()).unwrap();
        let solutions = converted(&json);
        let texts = values::items(&solutions).cloned().map(|mut solution| {
            for (_, value) in solution.as_object_mut().unwrap().iter_mut() {
                if let (true, Ok(array)) = (self.sort_bindings, value.as_array_mut()) {
                    array.sort();
                }
            }
            solution.to_string()
        });
        texts.collect()
    }
}

fn converted(json: &Json) -> Rego {
    values::to_rego(&Value::from_json(json), &mut Budget::new()).unwrap()
}

fn read_cases(path: &Path, cases: &mut Vec<Case>) {
    if path.is_dir() {
        let paths: BTreeSet<_> = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.iter().for_each(|path| read_cases(path, cases));
    } else {
        let options = serde_saphyr::options! { strict_booleans: true };
        cases.extend(
            serde_saphyr::from_str_with_options::<File>(&fs::read_to_string(path).unwrap(), options).unwrap().cases,
        );
    }
}

#[test]
#[ignore = "it needs .ci/tools/opa: `cargo test-opa` runs it"]
fn official_cases_pass_or_are_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let Some(folder) = skip::tool("opa/cases") else { return };
    let mut cases = Vec::new();
    read_cases(&folder, &mut cases);
    let list = fs::read_to_string(root.join("tests/cases/opa-exceptions.txt")).unwrap();
    let exceptions: Vec<_> =
        list.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' ')).collect();
    let mut unused: BTreeSet<_> = exceptions.iter().collect();
    let (mut counts, mut unlisted) = (BTreeMap::<_, usize>::new(), Vec::new());
    for case in &cases {
        let deviation = case.deviation();
        *counts.entry(deviation.as_ref().map_or("passes", |(kind, _)| *kind)).or_default() += 1;
        let Some((kind, details)) = deviation else { continue };
        let listed = exceptions.iter().find(|(listed, name)| match *listed {
            "message" => kind == "refused" && details.contains(name),
            "builtin" => kind == "refused" && details.starts_with(&format!("`{name}` is no function")),
            _ => {
                *listed == kind
                    && name.strip_suffix('*').map_or(case.note == *name, |start| case.note.starts_with(start))
            }
        });
        match listed {
            Some(listed) => drop(unused.remove(listed)),
            None => unlisted.push(format!("{kind} {}\t{details}", case.note)),
        }
    }
    println!("{} cases: {counts:?}", cases.len());
    assert!(unlisted.is_empty(), "not listed:\n{}", unlisted.join("\n"));
    assert!(unused.is_empty(), "listed, but no such case deviates: {unused:#?}");
}
