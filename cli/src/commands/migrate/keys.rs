//! `import keys`: makes a key of each row of a table, for the value that its holder already has. Only digests leave this machine.

mod table;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    path::PathBuf,
    time::SystemTime,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use octelium_api::{
    Kind, Object,
    control::{Change, ImportedKey, imported_key_result::State},
    imported_key::parse_digest,
    name, portable, text,
};
use octelium_nouns::{Draft, Input, KEY};
use prost_types::Timestamp;

use self::table::{DIGEST, EXPIRY, NAME, Row, TOKEN};
use super::{import_keys, resources, transaction::Transaction};
use crate::{
    commands::{
        apply::{DryRun, count},
        create::{change, fields, key::existing},
    },
    exit::{self, Exit},
    input, keys, output, period,
    progress::Stages,
    session::Cluster,
};

const FILE_BYTES_MAX: u64 = 64 << 20;
/// The most faulty rows that are named.
const ERRORS_MAX: usize = 20;

const HELP: &str = "\
The header names the columns: `name`, then `key` or `sha256`, and any of `user`, `service`, `model`, `tool`, `group`, `budget`,
`rate-limit`, `policy`, `payer`, `team`, `description` and `expires`, which mean what the flags of `create key` do. All keys begin to
work at once, or none does. Keys that were imported before stay as they are.";

/// The table, and what its empty cells stand for.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Arguments {
    /// The CSV file, or `-` for stdin
    #[arg(value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
    file: PathBuf,
    /// The Services of the rows that name none. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    service: Vec<String>,
    /// The expiry of the rows that have none, such as 1y or 2030-03-01
    #[arg(long, visible_alias = "expire-at", value_parser = period::future, value_name = "SPAN|TIME")]
    expire_in: Option<Timestamp>,
    /// Leave out the column with this heading. Repeatable
    #[arg(long, value_name = "HEADING")]
    ignore_column: Vec<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// What a row asks for.
struct Wanted {
    line: u64,
    key: ImportedKey,
    input: Input,
}

/// What is wrong with rows. All are checked, so that one run names many.
#[derive(Default)]
struct Faults(Vec<String>);

impl Faults {
    fn note<T>(&mut self, line: u64, checked: Result<T>) -> Option<T> {
        checked.map_err(|error| self.0.push(format!("line {line}: {error:#}"))).ok()
    }

    fn finish(self) -> Result<()> {
        self.0.iter().take(ERRORS_MAX).for_each(|fault| output::error(fault));
        ensure!(self.0.is_empty(), "{} can't be imported, so nothing was changed", count(self.0.len(), "row"));
        Ok(())
    }
}

impl Wanted {
    fn of(row: &Row, arguments: &Arguments) -> Result<Self> {
        let name = row.get(NAME).context("`name` is empty")?;
        if let Some(violation) = name::violation(Kind::Credential, name) {
            bail!("`name` is {violation}");
        }
        let sha256 = match (row.get(TOKEN), row.get(DIGEST)) {
            (Some(key), None) => existing::digest_of(key.as_bytes()).map_err(|problem| anyhow!("`key`: {problem}"))?,
            (None, Some(digest)) if parse_digest(digest).is_some() => digest.to_ascii_lowercase(),
            (None, Some(_)) => bail!("`sha256`: expected 64 hexadecimal digits"),
            _ => bail!("fill in either `key` or `sha256`"),
        };

        let mut input = Input::default();
        input.set("service", arguments.service.clone());
        input.set(EXPIRY, arguments.expire_in.iter().map(Timestamp::to_string).collect());
        for field in KEY.fields() {
            let Some(cell) = row.get(field.name) else { continue };
            let values = match field.name {
                // Whether 01/02/2030 is in January can't be told.
                EXPIRY => {
                    let expected = |_| anyhow!("`expires`: write a date such as 2030-01-31, or a duration such as 90d");
                    vec![period::future(cell).map_err(expected)?.to_string()]
                }
                _ if field.is_list => {
                    cell.split([',', ';', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
                }
                _ => vec![cell.to_owned()],
            };
            input.set(field.name, values);
        }
        ensure!(input.has(EXPIRY), "a key must expire: fill in `expires`, or pass --expire-in");
        ensure!(
            KEY.one_of.iter().any(|field| input.has(field)),
            "the key could call nothing: fill in `service`, `group` or `user`, or pass --service"
        );

        let services: Vec<_> = input.list("service").iter().map(|service| name::canonical_service(service)).collect();
        if let Some(violation) = services.iter().find_map(|service| name::violation(Kind::Service, service)) {
            bail!("`service` is {violation}");
        }
        input.set("service", services);
        Ok(Self { line: row.line, key: ImportedKey { name: name.to_owned(), sha256 }, input })
    }
}

fn read(arguments: &Arguments) -> Result<Vec<Wanted>> {
    let shown = || arguments.file.display().to_string();
    let text = text::decode(input::read(&arguments.file, FILE_BYTES_MAX)?).with_context(shown)?;
    let rows = table::read(&text, &arguments.ignore_column).with_context(shown)?;

    let mut faults = Faults::default();
    let mut names = HashSet::new();
    let mut digests = HashSet::new();
    let mut all = Vec::new();
    for row in &rows {
        let wanted = Wanted::of(row, arguments).and_then(|wanted| {
            ensure!(names.insert(wanted.key.name.clone()), "an earlier row has the same name");
            ensure!(digests.insert(wanted.key.sha256.clone()), "an earlier row has the same key");
            Ok(wanted)
        });
        all.extend(faults.note(row.line, wanted));
    }
    faults.finish()?;
    Ok(all)
}

/// What the rows are compared with.
struct Destination {
    context: octelium_nouns::Context,
    stored: HashMap<(Kind, String), Object>,
}

impl Destination {
    async fn of(cluster: &mut Cluster, all: &[Wanted]) -> Result<Self> {
        let services: BTreeSet<_> = all.iter().flat_map(|wanted| wanted.input.list("service")).cloned().collect();
        let context = octelium_nouns::Context {
            edition: keys::edition(cluster).await?,
            now_unix: Timestamp::from(SystemTime::now()).seconds,
            related: keys::services(cluster, &Vec::from_iter(services)).await?,
            ..Default::default()
        };
        let stored = resources(cluster).await?.into_iter().map(|it| ((it.kind(), it.name().to_owned()), it));
        Ok(Self { context, stored: stored.collect() })
    }

    /// The changes that create the key, with its User and its Budget.
    fn changes(&self, wanted: &Wanted) -> Result<Vec<Change>> {
        let mut draft = Draft::new(&KEY, &wanted.key.name);
        draft.context = octelium_nouns::Context { related: Vec::new(), ..self.context };
        for service in wanted.input.list("service") {
            let found = self.context.related.iter().find(|it| it.name() == service);
            draft.context.related.push(found.with_context(|| format!("there is no Service `{service}`"))?.clone());
        }
        let outcome = draft.write(&wanted.input).map_err(|error| anyhow!("`{}`: {}", error.field, error.message))?;

        let mut changes = Vec::new();
        for new in outcome.writes.iter().filter_map(|write| write.wanted.as_ref()) {
            match self.stored.get(&(new.kind(), new.name().to_owned())) {
                None => changes.push(change::put(None, new)),
                // An import that was cut off has left it.
                Some(stored) if without_expiry(stored) == without_expiry(new) => {}
                Some(_) => bail!("another {} `{}` exists already; choose another name", new.kind(), new.name()),
            }
        }
        Ok(changes)
    }
}

/// A duration leads to another time in each run.
fn without_expiry(object: &Object) -> Object {
    let mut object = portable::object(object);
    if let Object::Credential(key) = &mut object {
        key.spec.get_or_insert_default().expires_at = None;
    }
    object
}

/// Replaces the address in a row's `user` with that User's name.
async fn name_user(cluster: &mut Cluster, input: &mut Input) -> Result<()> {
    if let Some(field) = KEY.field("user").filter(|field| input.has(field.name)) {
        let names = fields::resolved(cluster, field, input.list(field.name)).await?;
        input.set(field.name, names);
    }
    Ok(())
}

/// Imports all keys of the table that are new, or none.
///
/// # Errors
/// If a row is wrong, the cluster refuses, or Ctrl-C is pressed.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> Result<()> {
    let all = read(arguments)?;
    let known = import_keys(cluster, all.iter().map(|wanted| wanted.key.clone()).collect(), true).await?.results;
    let destination = Box::pin(Destination::of(cluster, &all)).await?;

    let mut faults = Faults::default();
    let mut changes = Vec::new();
    let mut new = Vec::new();
    for (mut wanted, found) in all.into_iter().zip(&known) {
        let planned = match found.state() {
            State::Present | State::Ended => continue,
            State::NameTaken => Err(anyhow!("Credential `{}` has another token; choose another name", found.name)),
            State::Unset | State::New => match Box::pin(name_user(cluster, &mut wanted.input)).await {
                Ok(()) => destination.changes(&wanted),
                Err(error) if exit::of(&error) == Exit::NotFound => Err(error),
                Err(error) => return Err(error),
            },
        };
        changes.extend(faults.note(wanted.line, planned).into_iter().flatten());
        new.push(wanted.key);
    }
    faults.finish()?;

    let sentence = format!("{} imported", count(new.len(), "key"));
    let mut stages = Stages::default();
    let mut transaction = Transaction::new(cluster, &mut stages, new);
    let warnings = match arguments.dry_run.is_set() {
        true => Box::pin(transaction.check(changes)).await?,
        false => Box::pin(transaction.run(changes)).await?,
    };
    drop(stages);

    change::say(&arguments.dry_run, &[sentence])?;
    warnings.iter().for_each(|warning| output::warning(warning));
    for (state, fate) in [(State::Present, "already imported"), (State::Ended, "once imported, and ended since")] {
        let left = known.iter().filter(|found| found.state() == state).count();
        if left > 0 {
            output::note(&format!("{} left unchanged: {fate}", count(left, "key")));
        }
    }
    Ok(())
}
