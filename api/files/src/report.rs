//! The results of a run of PolicyTests, each with the place of its request.

use anyhow::ensure;
use octelium_api::{
    control::explanation::Verdict,
    control::{PolicyTest, PolicyTestResult, policy_test::Caller},
    manifest::{Document, Position},
    validate::policy_test::Expectation,
    why,
};

use crate::{count, plain};

/// A run's results.
#[derive(Debug)]
pub struct Report {
    pub(crate) suites: Vec<Suite>,
}

/// The results of one PolicyTest.
#[derive(Debug)]
pub(crate) struct Suite {
    pub name: String,
    pub cases: Vec<Case>,
}

/// The result of one request.
#[derive(Debug)]
pub(crate) struct Case {
    pub name: String,
    pub at: Position,
    pub result: PolicyTestResult,
}

impl Report {
    /// Matches the results with the requests of `tests`.
    ///
    /// # Errors
    /// If their numbers differ: a missing result is no pass.
    pub fn new(tests: &[Document<PolicyTest>], results: Vec<PolicyTestResult>) -> anyhow::Result<Self> {
        let requests: usize = tests.iter().map(|test| test.object.expectations().count()).sum();
        ensure!(requests == results.len(), "{} for {}", count(results.len(), "result"), count(requests, "request"));
        let mut results = results.into_iter();
        let suite = |test: &Document<PolicyTest>| {
            let case =
                |(one, result): (Expectation<'_>, _)| Case { name: name(&one), at: test.locate(&one.path), result };
            let cases = test.object.expectations().zip(results.by_ref()).map(case).collect();
            Suite { name: test.object.name().to_owned(), cases }
        };
        Ok(Self { suites: tests.iter().map(suite).collect() })
    }

    /// Whether every request got its decision.
    pub fn has_passed(&self) -> bool {
        self.suites.iter().all(|suite| suite.failures().next().is_none())
    }

    /// Each failure with its explanation, a line for each PolicyTest, and a sum that ends with `against`.
    pub fn text(&self, against: &str) -> String {
        let mut text = String::new();
        for case in self.suites.iter().flat_map(Suite::failures) {
            text += &format!("{}: {}: {}\n", case.at, case.name, case.result.message);
            for line in case.explanation().lines() {
                text += &if line.is_empty() { "\n".to_owned() } else { format!("    {line}\n") };
            }
            text += "\n";
        }
        let (mut all, mut all_failed) = (0, 0);
        for suite in &self.suites {
            let (requests, failed) = (count(suite.cases.len(), "request"), suite.failures().count());
            text += &match failed {
                0 => format!("ok    {}: {requests}\n", suite.name),
                _ => format!("FAIL  {}: {failed} of {requests}\n", suite.name),
            };
            all += suite.cases.len();
            all_failed += failed;
        }
        text += &format!("{} passed, {all_failed} failed, {against}\n", all - all_failed);
        plain(&text).into_owned()
    }
}

impl Suite {
    pub fn failures(&self) -> impl Iterator<Item = &Case> {
        self.cases.iter().filter(|case| !case.result.has_passed)
    }
}

impl Case {
    /// As `why` prints it; empty if there is none.
    pub fn explanation(&self) -> String {
        self.result.explanation.as_ref().map(why::text).unwrap_or_default()
    }
}

/// Such as `ci may not DELETE orders/items/7`.
fn name(Expectation { test, request, verdict, .. }: &Expectation<'_>) -> String {
    let mut name = match test.name.as_str() {
        "" => test.caller.as_ref().map(caller).unwrap_or_default(),
        name => format!("{name}:"),
    };
    let has_method = request.method_and_url().is_some_and(|(method, _)| !method.is_empty());
    name += match verdict {
        Verdict::Denied => " may not ",
        Verdict::NeedsApproval => " needs approval to ",
        _ => " may ",
    };
    name += if has_method { "" } else { "use " };
    name += &request.request;
    let time = request.time.map(|time| time.to_string()).unwrap_or_default();
    let details =
        [("with model", &request.model), ("with tool", &request.tool), ("from", &request.address), ("at", &time)];
    for (word, detail) in details.into_iter().filter(|(_, detail)| !detail.is_empty()) {
        name += &format!(" {word} {detail}");
    }
    name
}

fn caller(caller: &Caller) -> String {
    match caller {
        Caller { is_anonymous: true, .. } => "an anonymous caller".to_owned(),
        Caller { user, .. } if !user.is_empty() => user.clone(),
        Caller { key, .. } if !key.is_empty() => format!("key {key}"),
        Caller { email, .. } if !email.is_empty() => email.clone(),
        Caller { groups, .. } if !groups.is_empty() => format!("a member of {}", groups.join(" and ")),
        _ => "a User without Groups".to_owned(),
    }
}
