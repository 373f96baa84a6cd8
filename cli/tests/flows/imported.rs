//! Runs `import openapi`, and reads what it prints.

use std::{path::Path, process::Command};

use octelium_api::manifest;
use serde_json::Value;

#[derive(Debug)]
pub struct Imported {
    pub out: String,
    pub err: String,
    /// The Config's.
    pub text: String,
    pub service: Value,
}

impl Imported {
    pub fn document(&self) -> Value {
        octelium_openapi::parse(&self.text).unwrap()
    }
}

/// The error is stderr.
pub fn import_in(directory: &Path, arguments: &[&str]) -> Result<Imported, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_octeliumctl"));
    command.args(["import", "openapi"]).args(arguments).current_dir(directory).env_clear();
    if !arguments.contains(&"--name") {
        command.args(["--name", "orders"]);
    }
    let output = command.output().unwrap();
    let (out, err) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
    if !output.status.success() {
        assert_eq!(out, "", "`apply` gets nothing");
        return Err(err);
    }
    let documents = manifest::parse("stdout", &out, &manifest::Limits::default()).unwrap();
    let [config, service] = [0, 1].map(|index| manifest::to_json(&documents[index].object));
    assert_eq!(service["spec"]["config"]["http"]["openapi"]["fromConfig"], config["metadata"]["name"]);
    Ok(Imported { out, err, text: config["data"]["value"].as_str().unwrap().to_owned(), service })
}
