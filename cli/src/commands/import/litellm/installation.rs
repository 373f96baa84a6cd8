//! What a LiteLLM proxy's API shows, and the changes that bring it into a cluster. `commands/migrate.rs` does all I/O for it.
//!
//! [`config`] rebuilds a configuration, which is converted like a file and becomes the [`service`]. [`callers`] makes teams,
//! Users and keys. It reads each row's [`columns`] as [`limits`], which become a [`scope`], Budgets and [`rates`]. [`stored`]
//! compares it all with what the cluster has.

mod callers;
mod columns;
mod config;
mod limits;
mod rates;
mod scope;
mod service;
mod stored;

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use octelium_api::{
    Object,
    control::{ImportedKey, ImportedKeyResult},
    llm::catalog::matches,
    name,
    validate::url::{self, Url},
};
use serde_json::{Value, json};

pub use self::stored::{KINDS, put};
use self::{callers::Planner, rates::Rates, stored::Stored};
use super::{Purpose, convert, environment, file};
use crate::commands::import::service::Callers;

/// Of one table. The cluster imports no more keys at once.
pub const ROWS_MAX: usize = 100_000;
/// The annotation of a Service that is disabled until its first import ends.
pub const UNFINISHED: &str = "litellm-unfinished";
/// The route of LiteLLM's apps, each of which gives a key, team or project further budgets.
pub const APPS: &str = "/management/v1/apps";
/// How many names a message lists.
const NAMED_MAX: usize = 3;
/// The tables of an export, and their IDs. A row also has the IDs of later tables, to which it belongs.
const TABLES: [(&str, &str); 7] = [
    ("keys", "token"),
    ("projects", "project_id"),
    ("users", "user_id"),
    ("teams", "team_id"),
    ("organizations", "organization_id"),
    ("budgets", "budget_id"),
    ("access_groups", "access_group_id"),
];

/// The flags with which an import changes the cluster.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Read models, teams, users, budgets and keys from this running proxy, and apply them to the cluster
    #[arg(long, group = "database", conflicts_with = "team", requires = "master_key_file", value_name = "URL")]
    pub url: Option<String>,
    /// The file with LiteLLM's master key, or `-` for stdin
    #[arg(long, requires = "url", conflicts_with = "keys", value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
    pub master_key_file: Option<PathBuf>,
    /// Read them from saved responses of /key/list, /user/list, /team/list and /budget/list instead, and apply them
    #[arg(long, group = "database", conflicts_with = "team", value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
    pub keys: Option<PathBuf>,
    /// A host name at which callers reach LiteLLM. Can be repeated. Default: that of --url
    #[arg(long, requires = "database", value_name = "HOST", value_delimiter = ',')]
    hostname: Vec<String>,
    /// Enable keys although this restriction isn't carried, such as team.guardrails. Can be repeated
    #[arg(long, requires = "database", value_name = "FIELD", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Take LiteLLM's version of what has changed both there and here
    #[arg(long, requires = "database")]
    overwrite: bool,
    /// Check and report everything, but change nothing
    #[arg(long, requires = "database")]
    pub dry_run: bool,
}

impl Options {
    /// `--url`. The parser of flags would print one that holds a password.
    pub fn proxy(&self) -> Result<Option<Url>, crate::UsageError> {
        let parse = |text: &str| url::provider(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let invalid = || crate::UsageError("--url: expected an http or https URL without a password or query".into());
        self.url.as_deref().map(|text| parse(text).ok_or_else(invalid)).transpose()
    }
}

/// The command line of such an import.
pub struct Migration<'a> {
    pub options: &'a Options,
    pub file: Option<&'a Path>,
    /// The Service's name.
    pub name: &'a str,
    pub callers: &'a Callers,
}

/// What the cluster has.
pub struct Destination<'a> {
    pub domain: &'a str,
    pub now_unix: i64,
    /// The highest level that a default may use.
    pub level: octelium_api::level::Level,
    pub service: Option<Object>,
    /// All resources of the [`KINDS`].
    pub resources: &'a [Object],
    /// By their digests, the keys that were imported before.
    pub known: HashMap<String, ImportedKeyResult>,
}

/// What an import does, and what it says.
#[derive(Default)]
pub struct Outcome {
    /// Each new or changed resource, with the version that it replaces.
    pub changes: Vec<octelium_api::control::Change>,
    /// The keys that begin to work after those changes.
    pub keys: Vec<ImportedKey>,
    /// What needs action.
    pub steps: Vec<String>,
    /// The commands that give Secrets their values.
    pub commands: Vec<String>,
    /// What needs none.
    pub notes: Vec<String>,
}

/// The rows of LiteLLM's database, and its settings.
#[derive(Default)]
pub struct Installation {
    /// The [`TABLES`], each by its IDs.
    tables: [BTreeMap<String, Value>; TABLES.len()],
    pub models: Vec<Value>,
    /// The bodies of further responses, by their routes.
    pub responses: BTreeMap<&'static str, Value>,
    /// Those of these routes that have answered 403.
    pub forbidden: Vec<&'static str>,
}

impl Installation {
    /// Reads responses that follow each other in one file.
    pub fn from_export(bytes: &[u8]) -> Result<Self> {
        let mut installation = Self::default();
        let mut total = 0;
        for response in serde_json::Deserializer::from_slice(bytes).into_iter::<Value>() {
            let mut response = response.map_err(|error| anyhow!("invalid or cut-off JSON in line {}", error.line()))?;
            total = total.max(response.get("keys").and(response["total_count"].as_u64()).unwrap_or_default());
            if let Value::Array(rows) = response {
                for row in rows {
                    let table = TABLES.iter().find(|(_, id)| row.get(id).is_some());
                    installation.insert(table.map_or("keys", |(table, _)| table), row)?;
                }
                continue;
            }

            ensure!(
                TABLES.iter().any(|(table, _)| response[table].is_array()),
                "expected a list, or an object with `keys`"
            );
            for (table, _) in TABLES {
                let Value::Array(rows) = response[table].take() else { continue };
                rows.into_iter().try_for_each(|row| installation.insert(table, row))?;
            }
        }

        let found = installation.table("keys").len() as u64;
        ensure!(found >= total, "it has only {found} of {total} keys; append the other pages");
        Ok(installation)
    }

    /// Adds or replaces a row, without its empty members.
    pub fn insert(&mut self, table: &str, mut row: Value) -> Result<()> {
        let index = index_of(table);
        let (_, member) = TABLES[index];
        let Some(mut id) = row[member].as_str().map(str::to_owned) else {
            let advice = if table == "keys" { "; list them with `return_full_object=true`" } else { "" };
            bail!("one of the {table} has no `{member}`{advice}");
        };
        if table == "keys" {
            ensure!(id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit()), "a key's `token` is no SHA-256");
            id.make_ascii_lowercase();
        }

        if let Value::Object(members) = &mut row {
            members.retain(|name, value| !is_empty(value) && name != "keys");
        }
        self.tables[index].insert(id, row);
        ensure!(self.tables[index].len() <= ROWS_MAX, "there are more than {ROWS_MAX} {table}");
        Ok(())
    }

    pub fn table(&self, name: &str) -> &BTreeMap<String, Value> {
        &self.tables[index_of(name)]
    }

    pub fn table_mut(&mut self, name: &str) -> &mut BTreeMap<String, Value> {
        &mut self.tables[index_of(name)]
    }

    fn response(&self, route: &str) -> &Value {
        self.responses.get(route).unwrap_or(&Value::Null)
    }

    fn has_budgets(&self) -> bool {
        let fields = ["max_budget", "model_max_budget", "budget_limits"];
        let has_one = |row: &Value| fields.iter().any(|field| !is_empty(&row[field]));
        self.tables.iter().flat_map(BTreeMap::values).any(|row| has_one(row) || has_one(&row["litellm_budget_table"]))
    }
}

impl Migration<'_> {
    /// Works out all changes.
    pub fn plan(&self, installation: &Installation, destination: &Destination<'_>) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        let mut config = self.file.map_or(Ok(json!({})), |path| file::read(path, &mut outcome.steps))?;
        let private = config::complete(&mut config, installation, &mut outcome);
        let mut environment = environment();
        if self.file.is_none() {
            // Outside LiteLLM's own environment, these lead a caller to LiteLLM or to the gateway.
            environment.retain(|name, _| !name.ends_with("_BASE_URL"));
            let step = "LiteLLM's API hides most settings of its file, such as its cache, `drop_params` and global budget; \
                        if it has a config.yaml, pass that too";
            outcome.steps.push(step.to_owned());
        }

        let purpose = Purpose::Apply { has_budgets: installation.has_budgets() };
        let stem = name::Derived::new(self.name).with("");
        let imported = convert(config::for_service(&config), environment, &stem, purpose)?;
        let reasons = || imported.warnings.join("; ");
        let mut spec =
            imported.spec.with_context(|| format!("LiteLLM has no model that can be imported: {}", reasons()))?;

        let mut stored = Stored::new(self.name, destination, self.options.overwrite);
        for model in spec["config"]["llm"]["models"].as_array_mut().into_iter().flatten() {
            if let Some(team) = private.owners.get(text(&model["name"])) {
                model["allow"] = json!({"teams": [callers::team_name(&mut stored, installation, team)]});
            }
        }
        let mut service = service::merge(self, destination, spec, &mut outcome)?;
        let mut rates = Rates::take_from(&mut service["spec"]["config"]["llm"]);
        let source = callers::Source::new(self, installation, &config, &service["spec"], private.left_out);
        let group = Planner::new(&source, destination, &mut stored, &mut rates).run(&mut outcome)?;
        rates.put_into(&mut service["spec"]["config"]["llm"]);
        service::admit(self.callers, &mut service["spec"], &group, destination.service.is_none());
        service::add_hostnames(self, destination.domain, &mut service["spec"], &mut outcome)?;

        let written = service.to_string();
        for (secret, command) in imported.secrets.named() {
            if written.contains(&format!("\"{secret}\"")) && stored.lacks_value(secret)? {
                outcome.commands.push(command.clone());
            }
        }
        stored.put_service(service)?;
        stored.finish(self.options.url.is_some(), &mut outcome);
        outcome.steps.extend(imported.warnings);
        outcome.notes.extend(imported.notes);
        Ok(outcome)
    }
}

fn index_of(table: &str) -> usize {
    TABLES.iter().position(|(name, _)| *name == table).expect("the names of tables are literals")
}

/// Whether it holds nothing, however deep.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Whether one of the patterns, which spaces separate, matches.
pub(super) fn is_among(patterns: &str, name: &str) -> bool {
    patterns.split(' ').any(|pattern| matches(pattern, name))
}

/// Like `a, b, c and 4 more`.
fn abridged(names: &[String]) -> String {
    let (named, others) = names.split_at(names.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    named.join(", ") + &more
}
