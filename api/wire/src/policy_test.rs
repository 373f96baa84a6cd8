//! Lists the requests of a PolicyTest.

use crate::control::{
    PolicyTest,
    explanation::Verdict,
    policy_test::{Caller, Request, Test},
};

/// A request, and what is expected of it.
#[derive(Debug)]
pub struct Expectation<'a> {
    /// Its place in the PolicyTest, such as `spec.tests[0].deny[2]`.
    pub path: String,
    /// The test that has it.
    pub test: &'a Test,
    /// The request.
    pub request: &'a Request,
    /// `Allowed`, `NeedsApproval` or `Denied`.
    pub verdict: Verdict,
}

impl PolicyTest {
    /// Empty if it has none.
    pub fn name(&self) -> &str {
        self.metadata.as_ref().map_or("", |metadata| &metadata.name)
    }

    /// One for each caller.
    pub fn tests(&self) -> &[Test] {
        self.spec.as_ref().map_or(&[], |spec| &spec.tests)
    }

    /// All requests, in the order of their results.
    pub fn expectations(&self) -> impl Iterator<Item = Expectation<'_>> {
        self.tests().iter().enumerate().flat_map(|(index, test)| {
            let lists = [
                ("allow", &test.allow, Verdict::Allowed),
                ("needsApproval", &test.needs_approval, Verdict::NeedsApproval),
                ("deny", &test.deny, Verdict::Denied),
            ];
            lists.into_iter().flat_map(move |(list, requests, verdict)| {
                requests.iter().enumerate().map(move |(at, request)| Expectation {
                    path: format!("spec.tests[{index}].{list}[{at}]"),
                    test,
                    request,
                    verdict,
                })
            })
        })
    }
}

impl Caller {
    /// Whether it describes a User, and names none.
    pub fn is_described(&self) -> bool {
        !self.groups.is_empty() || !self.email.is_empty() || self.r#type != 0 || self.attrs.is_some()
    }
}

impl Request {
    /// The method, which may be empty, and the URL. `None` if `request` isn't one or two words.
    pub fn method_and_url(&self) -> Option<(&str, &str)> {
        let mut words = self.request.split_whitespace();
        match (words.next()?, words.next(), words.next()) {
            (url, None, _) => Some(("", url)),
            (method, Some(url), None) => Some((method, url)),
            _ => None,
        }
    }
}
