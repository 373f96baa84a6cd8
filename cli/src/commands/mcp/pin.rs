//! `mcp pin`: prints the definitions of a Service's tools as a Config. Applying it accepts them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use anyhow::bail;
use octelium_api::{control::PreviewToolsRequest, name::Derived};
use octelium_mcp::{Json, canonical};

use crate::{diff, output, session::Cluster, targets};

/// What a Config holds.
const CONFIG_BYTES_MAX: usize = 3 << 20;

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name of the Service
    #[arg(value_parser = targets::service_name)]
    service: String,
    /// Ask the servers as this User. Repeat it if they list other tools for different Users
    #[arg(long = "as", value_name = "USER")]
    users: Vec<String>,
}

/// The definitions of each tool by its name, as compact JSON.
#[derive(Default)]
struct Tools(BTreeMap<String, BTreeSet<String>>);

impl Tools {
    fn add(&mut self, definitions: Vec<String>) {
        for definition in definitions {
            let name = Json::new(definition.as_bytes()).get("name").text().unwrap_or_default().into_owned();
            self.0.entry(name).or_default().insert(definition);
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service or User, no server of the Service responds, or the cluster refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let (mut listed, mut pinned, mut config) = (Tools::default(), Tools::default(), String::new());
    for user in arguments.users.iter().cloned().chain(arguments.users.is_empty().then(String::new)) {
        let request = PreviewToolsRequest { service: arguments.service.clone(), user, with_definitions: true };
        let found = cluster.control(async |control| control.preview_tools(request.clone()).await).await?;
        found.warnings.iter().for_each(|warning| output::warning(warning));
        listed.add(found.definitions);
        pinned.add(found.pinned);
        config = found.pins_config;
    }
    if config.is_empty() {
        config = Derived::of(&arguments.service).with("pins");
        let field = format!("`pins: {{fromConfig: {config}}}`");
        output::note(&format!("read and apply these {} tools, and add {field} to the Service's `mcp`", listed.0.len()));
    } else {
        report(&pinned, &listed);
    }
    // A tool that is missing now may be another User's, or that of a server which is down.
    pinned.0.append(&mut listed.0);
    let all = || pinned.0.values().flatten();
    let mut text = list(all().map(|definition| pretty(definition)));
    if text.len() > CONFIG_BYTES_MAX {
        text = list(all().map(|definition| escaped(definition)));
    }
    if text.len() > CONFIG_BYTES_MAX {
        bail!("the definitions don't fit into a Config; serve fewer tools, with `tools` in `servers`");
    }
    let value: String = text.lines().flat_map(|line| ["    ", line, "\n"]).collect();
    Ok(output::result(&format!("kind: Config\nmetadata: {{name: {config}}}\nspec: {{}}\ndata:\n  value: |\n{value}"))?)
}

fn report(pinned: &Tools, listed: &Tools) {
    let (none, mut differences) = (BTreeSet::new(), 0);
    for (name, now) in &listed.0 {
        let before = pinned.0.get(name).unwrap_or(&none);
        if now.is_subset(before) {
            continue;
        }
        differences += 1;
        output::warning(&format!("`{}` {}:", escaped(name), if before.is_empty() { "is new" } else { "has changed" }));
        let [before, now] = [before, now].map(|all| all.iter().map(|one| pretty(one) + "\n").collect::<String>());
        diff::unified(&before, &now, "  ", false).lines().for_each(output::diagnostic);
    }
    let missing = pinned.0.keys().filter(|name| !listed.0.contains_key(*name));
    missing.for_each(|name| output::note(&format!("`{}` isn't listed now, and stays pinned", escaped(name))));
    output::note(match differences {
        0 => "all listed tools are as they were pinned",
        _ => "these tools are hidden and refused until you apply the Config",
    });
}

fn list(definitions: impl Iterator<Item = String>) -> String {
    format!("[\n{}\n]\n", definitions.collect::<Vec<_>>().join(",\n"))
}

fn pretty(definition: &str) -> String {
    escaped(&canonical::pretty(definition.as_bytes()).unwrap_or_else(|| definition.to_owned()))
}

/// The same JSON with an escape for each character that a reader wouldn't see, or that YAML doesn't take as it is.
fn escaped(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for sign in json.chars() {
        let is_plain = matches!(sign, '\n' | ' '..='~') || is_visible(sign);
        match is_plain {
            true => out.push(sign),
            false => sign.encode_utf16(&mut [0; 2]).iter().for_each(|unit| _ = write!(out, "\\u{unit:04x}")),
        }
    }
    out
}

fn is_visible(sign: char) -> bool {
    let text = sign.to_string();
    sign.escape_debug().len() == 1 && octelium_openapi::visible(&text) == text
}
