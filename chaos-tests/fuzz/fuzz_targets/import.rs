//! `octeliumctl import`: it prints no key, its commands have one line each, and an OpenAPI document survives in its Config.
//!
//! The first line names the format, and the rest is the file. In it, `KEY!` stands for a key.

#![no_main]

/// The command's own source, with the `input` and `output` below. So no file is read, whichever the input names.
#[allow(dead_code, unused_imports, reason = "other commands use the rest")]
#[path = "../../../cli/src/commands"]
mod commands {
    pub mod import;
    pub mod mcp {
        pub mod config;
    }
    /// It needs a cluster, so only its place on the command line is here.
    pub mod migrate {
        pub mod keys {
            #[derive(Debug, clap::Args)]
            pub struct Arguments {}
        }
    }
}

mod input {
    use std::{cell::RefCell, path::Path};

    thread_local!(pub static STDIN: RefCell<Vec<u8>> = RefCell::default());

    pub fn read(path: &Path, _bytes_max: u64) -> anyhow::Result<Vec<u8>> {
        anyhow::ensure!(path == Path::new("-"), "there is no such file");
        Ok(STDIN.take())
    }
}

mod output {
    use std::{cell::RefCell, io};

    pub use octelium_files::{plain, plain_json};

    pub use self::note as warning;

    #[derive(Debug, Default)]
    pub struct Printed {
        pub manifest: String,
        pub messages: Vec<String>,
        pub commands: Vec<String>,
    }

    thread_local!(pub static PRINTED: RefCell<Printed> = RefCell::default());

    pub fn result(text: &str) -> io::Result<()> {
        PRINTED.with_borrow_mut(|printed| printed.manifest += text);
        Ok(())
    }

    pub fn note(text: &str) {
        PRINTED.with_borrow_mut(|printed| printed.messages.push(text.to_owned()));
    }

    pub fn diagnostic(text: &str) {
        PRINTED.with_borrow_mut(|printed| printed.commands.push(text.to_owned()));
    }
}

use std::sync::LazyLock;

use clap::Parser;
use libfuzzer_sys::fuzz_target;
use octelium_api::manifest::{self, Limits};
use serde_json::Value;

use self::{
    commands::import::installation::{Destination, Installation},
    output::Printed,
};

const KEY: &str = "a-7Qm2Xv9Lr4Tz8Wb3Nc6Yd1Hf5";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct UsageError(String);

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    arguments: commands::import::Arguments,
}

static COMMANDS: LazyLock<[Command; 3]> = LazyLock::new(|| {
    ["litellm -", "mcp -", "openapi - --name shop"]
        .map(|words| Command::parse_from(format!("import {words}").split(' ')))
});

fuzz_target!(|input: &str| {
    let Some((format, file)) = input.split_once('\n') else { return };
    let ([litellm, mcp, openapi], file) = (&*COMMANDS, file.replace("KEY!", KEY));
    match format {
        // Once one setting has shown that it is a key, it must be hidden in every other.
        "litellm" => assert_hidden(&run(litellm, &format!("{file}\nmaster_key: {KEY}\n"))),
        "mcp" => {
            let printed = run(mcp, &file);
            if keys_in_their_places(&file) == file.matches(KEY).count() {
                assert_hidden(&printed);
            }
        }
        "openapi" => check_config(&run(openapi, &file).manifest),
        "installation" => plan(&file),
        _ => {}
    }
});

fn run(command: &Command, file: &str) -> Printed {
    input::STDIN.set(file.into());
    if let Err(error) = commands::import::run(&command.arguments, None, None, commands::import::Features::ALL) {
        output::note(&format!("{error:#}"));
    }
    let printed = output::PRINTED.take();
    // A line break would end a comment, and what follows it would run. The name of a file is in quotes.
    for command in printed.commands.iter().filter(|command| !command.ends_with('\'') || command.contains("  # ")) {
        assert!(!command.contains(['\n', '\r']), "{command}");
    }
    printed
}

/// The file is an export, whose `data` has the models.
fn plan(file: &str) {
    let Ok(mut installation) = Installation::from_export(file.as_bytes()) else { return };
    let root: Value = serde_json::from_str(file).unwrap_or_default();
    installation.models = root["data"].as_array().cloned().unwrap_or_default();
    installation
        .responses
        .extend(["/credentials", "/v2/guardrails/list", "/router/settings"].map(|route| (route, root.clone())));

    let command = Command::parse_from("import litellm --url http://litellm.invalid --master-key-file -".split(' '));
    let migration = command.arguments.migration().expect("it has a URL");
    let destination = Destination {
        domain: "example.com",
        now_unix: 0,
        level: Default::default(),
        service: None,
        resources: &[],
        known: Default::default(),
    };
    for command in migration.plan(&installation, &destination).unwrap_or_default().commands {
        assert!(!command.contains(['\n', '\r']), "{command}");
    }
}

fn assert_hidden(printed: &Printed) {
    assert!(!format!("{printed:?}").contains(KEY), "{printed:#?}");
}

/// How often the key stands in a server's headers, variables or arguments, where no variable is.
fn keys_in_their_places(file: &str) -> usize {
    fn children(value: &Value) -> impl Iterator<Item = &Value> {
        value.as_object().into_iter().flat_map(|members| members.values()).chain(value.as_array().into_iter().flatten())
    }
    let root: Value = serde_json::from_str(file).unwrap_or_default();
    let places = children(&root["mcpServers"]).flat_map(|server| ["headers", "env", "args"].map(|name| &server[name]));
    let texts = places.flat_map(children).filter_map(Value::as_str).filter(|text| !text.contains('{'));
    texts.map(|text| text.matches(KEY).count()).sum()
}

fn check_config(printed: &str) {
    if !printed.is_empty() {
        let documents = manifest::parse("", printed, &Limits::default()).expect("the command has checked it");
        let config = manifest::to_json(&documents[0].object);
        let text = config["data"]["value"].as_str().expect("the Config comes first");
        assert_eq!(octelium_openapi::Document::read(text).err().map(|error| error.to_string()), None, "{printed}");
    }
}
