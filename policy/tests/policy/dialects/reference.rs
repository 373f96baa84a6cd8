//! Runs `policy/tests/opa`, which has OPA and Go's `regexp`.

use std::{
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::Value as Json;

pub struct Reference(PathBuf);

impl Reference {
    pub fn find() -> Option<Self> {
        crate::skip::tool("opa/oracle").map(Self)
    }

    /// One answer for each question, from one process.
    pub fn ask(&self, questions: &[Json]) -> Vec<Json> {
        let mut child = Command::new(&self.0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let text: String = questions.iter().map(Json::to_string).collect();
        let output = std::thread::scope(|scope| {
            scope.spawn(move || input.write_all(text.as_bytes()).unwrap());
            child.wait_with_output().unwrap()
        });
        let answers: Vec<Json> =
            serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect();
        assert_eq!(answers.len(), questions.len(), "{}", output.status);
        answers
    }
}
