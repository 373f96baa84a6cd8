//! `import`. Each key in the cases has the word CANARY.

mod mcp;
mod openapi;

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

const ENVIRONMENT: [(&str, &str); 3] =
    [("BASE", "https://acme.openai.azure.com/"), ("SHARE", "3"), ("OTHER_TOKEN", "CANARY-of-the-shell")];

/// Imports `config` with other files beside it. Returns stdout and stderr, as an error if the command failed.
fn import(config: &str, files: &[(&str, &str)]) -> Result<String, String> {
    import_as("litellm", ("config.yaml", config), files)
}

fn import_as(format: &str, config: (&str, &str), files: &[(&str, &str)]) -> Result<String, String> {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("more")).unwrap();
    for (name, text) in files.iter().chain([&config]) {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_octeliumctl"));
    command.args(["import", format, config.0, "--name", "ai"]).current_dir(&directory);
    let output = command.env_clear().envs(ENVIRONMENT).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!printed.to_uppercase().contains("CANARY"), "{printed}");
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

fn case(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases").join(file)).unwrap()
}

#[test]
fn each_case_gives_its_manifest_warnings_and_commands() {
    for name in ["routing", "clouds", "keys", "budget", "plugins"] {
        let printed = import(&case(&format!("litellm/{name}.yaml")), &[]).unwrap();
        assert!(printed == case(&format!("litellm/{name}.txt")), "{name}:\n{printed}");
    }
}

#[test]
fn under_a_budget_a_known_model_at_another_host_keeps_its_price() {
    let printed = import(&case("litellm/budget.yaml").replace("openai/own", "openai/gpt-4o"), &[]).unwrap();
    assert!(printed.contains("baseModel: gpt-4o") && !printed.contains("counts as 0"), "{printed}");
}

#[test]
fn a_realtime_model_turns_voice_on_and_keeps_its_price_for_audio() {
    let config = "model_list: [{model_name: voice, model_info: {mode: realtime},
      litellm_params: {model: openai/own, input_cost_per_audio_token: 0.00004}}]";
    let printed = import(config, &[]).unwrap();
    assert!(printed.contains("IMAGES, REALTIME, RERANK]") && printed.contains(r#"audioInput: "40""#), "{printed}");
    assert!(printed.contains("lacks `input` or `output`"), "{printed}");
}

fn pointers(value: &Value, at: &str) -> Vec<String> {
    let members = value.as_object().into_iter().flatten().map(|(key, value)| (key.replace('/', "~1"), value));
    let items = value.as_array().into_iter().flatten().enumerate().map(|(index, value)| (index.to_string(), value));
    members.chain(items).flat_map(|(key, value)| pointers(value, &format!("{at}/{key}"))).chain([at.into()]).collect()
}

#[test]
fn no_value_in_a_deployment_gives_an_invalid_manifest_or_shows_a_key() {
    let config: Value = serde_saphyr::from_str(&case("litellm/clouds.yaml")).unwrap();
    for value in [json!(-1), json!(null), json!([{}]), json!("*é: '\n"), json!("os.environ/OTHER_TOKEN")] {
        let mut mutants = Vec::new();
        for deployment in config["model_list"].as_array().unwrap() {
            for pointer in pointers(deployment, "") {
                let mut mutant = deployment.clone();
                mutant["model_name"] = json!(mutants.len());
                *mutant.pointer_mut(&pointer).unwrap() = value.clone();
                mutants.push(mutant);
            }
        }
        assert_eq!(import(&json!({"model_list": mutants}).to_string(), &[]).err(), None, "{value}");
    }
}

#[test]
fn a_parse_error_has_a_position_and_no_excerpt() {
    for text in ["a: \"CANARY", "a: CANARY: b", "a: *CANARY", "<<: CANARY"] {
        let error = import(text, &[]).unwrap_err();
        assert!(error.starts_with("error: config.yaml:1:"), "{error}");
    }
}

#[test]
fn aliases_expand_within_limits() {
    let level = |level: usize| format!("a{0}: &a{0} [{1}]\n", level + 1, format!("*a{level}, ").repeat(9));
    let text = format!("a0: &a0 {}\n{}", "x".repeat(10_000), (0..9).map(level).collect::<String>());
    let error = import(&text, &[]).unwrap_err();
    assert!(error.contains("too large"), "{error}");
}

#[test]
fn included_files_are_read_once_and_must_exist() {
    let file = |includes: &str, name: &str| {
        let model = format!("{{model_name: {name}, litellm_params: {{model: gpt-5}}}}");
        format!("\u{feff}include: [{includes}]\r\nmodel_list: [{model}]\r\nrouter_settings: {{}}\r\n")
    };
    let root = file("more/a.yaml", "one");
    assert!(import(&root, &[]).unwrap_err().contains("includes more/a.yaml, which is missing"));
    let printed = import(&root, &[("more/a.yaml", &file("../config.yaml, a.yaml", "two"))]).unwrap();
    assert_eq!(printed.matches("model: gpt-5").count(), 2, "{printed}");
    assert!(printed.contains("replaces the whole section"), "{printed}");
}
