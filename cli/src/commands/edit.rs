//! `edit`: a resource in an editor. What was written there is never lost, and never overwrites what somebody else wrote.

mod text;

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context, bail};
use clap::ArgAction;
use octelium_api::{
    Kind, Object,
    control::{ApplyRequest, ApplyResponse, Change, change, result::Operation},
    kubernetes,
    manifest::{self, Document, Limits},
    status::FieldViolation,
};
use octelium_files::change_of;
use tempfile::TempPath;

use super::apply::check;
use crate::{
    UsageError, access, config, diff,
    exit::{self, Exit},
    kinds::{self, full_name},
    lockout, names,
    output::{self, plain},
    portable, prompt, rpc,
    session::Cluster,
    targets::Words,
};

/// For this time after the editor is closed, an interrupt is still attributed to the editor.
const INTERRUPTS_OVER: Duration = Duration::from_millis(20);
/// How often an update is sent while only the resource's status changes.
const ATTEMPTS_MAX: usize = 8;

/// What to edit.
#[derive(Debug, clap::Args)]
#[command(mut_arg("rest", |rest| rest.action(ArgAction::Set).num_args(1)))]
pub struct Arguments {
    #[command(flatten)]
    words: Words,
    #[command(flatten)]
    lockout: lockout::Force,
}

/// Opens the resource in $VISUAL or $EDITOR, again and again until it can be applied or nothing is changed any more.
///
/// # Errors
/// If there is no such resource or no editor, somebody else changed it meanwhile, or the server refuses. The text stays.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let (kind, name) = arguments.words.one()?;
    if kind.is_read_only() {
        return Err(UsageError(format!("a {kind} can't be edited: only the cluster changes it")).into());
    }
    let editor = editor()?;
    cluster.force(arguments.lockout.forced());
    let before = match cluster.core(async |core| kinds::get(core, kind, &name).await).await {
        Ok(before) => before,
        Err(error) => return Err(names::with_hint(cluster, kind, &name, error).await),
    };
    // Ctrl-C is for the editor: it must not end this program, which would forget the text.
    let _handler = octelium_platform::outlive_interrupts()?;
    let mut file = Draft::new(kind, before.name())?;
    match Box::pin(edit(cluster, &editor, &before, &mut file)).await {
        Ok(sentence) => Ok(output::result(&sentence)?),
        Err(error) => Err(file.keep(error)),
    }
}

/// Lets the user edit until the text is applied or unchanged. Returns the closing message.
async fn edit(cluster: &mut Cluster, editor: &str, before: &Object, file: &mut Draft) -> anyhow::Result<String> {
    let called = format!("{} {}", before.kind(), plain(before.name()));
    let mut body = portable::yaml(before);
    let mut errors = Vec::new();
    loop {
        let header = text::header(before, &errors);
        let offered = format!("{header}{body}");
        file.write(&offered)?;
        open(editor, &file.path)?;
        let text = file.read()?;
        let changed = text != offered;
        body = text::body(&text, &header).to_owned();
        match (changed, errors.is_empty()) {
            _ if body.trim().is_empty() => return Ok(format!("{called} is unchanged: the text is empty\n")),
            // An error, so that the file is kept: the user may still want the text.
            _ if text::is_all_comments(&body) => {
                return Err(
                    exit::Error::new(Exit::Failed, format!("{called} is unchanged: the text is all comments")).into()
                );
            }
            (false, true) => return Ok(format!("{called} is unchanged\n")),
            // The errors weren't corrected. Opening the editor again could go on for ever if it isn't interactive.
            (false, false) => return Err(exit::Error::new(Exit::Failed, text::list(&errors)).into()),
            (true, _) => {}
        }
        let after = match read(&body, before) {
            Ok(document) => document,
            Err(found) => {
                errors = found;
                continue;
            }
        };
        // Discards an interrupt for the editor. From here on Ctrl-C is for this program.
        tokio::time::timeout(INTERRUPTS_OVER, tokio::signal::ctrl_c()).await.ok();
        let applied = tokio::select! {
            applied = apply(cluster, before, &after) => applied,
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                let text = format!("interrupted; whether {called} was updated is not known");
                return Err(exit::Error::new(Exit::Failed, text).into());
            }
        };
        match applied {
            Ok(answer) => return report(&called, answer, before.kind()),
            Err(mut error) => match text_errors(&mut error, &after) {
                Some(found) => errors = found,
                None => return Err(error),
            },
        }
    }
}

/// Parses and validates the edited text.
fn read(body: &str, before: &Object) -> Result<Document, Vec<text::Error>> {
    let mut documents = manifest::parse("", body, &Limits::default()).map_err(|errors| {
        errors.into_iter().map(|error| text::Error::new(error.at.line, &error.path, &error.message)).collect::<Vec<_>>()
    })?;
    if documents.len() != 1 {
        return Err(vec![text::Error::new(0, "", &format!("expected one resource, found {}", documents.len()))]);
    }
    let document = documents.remove(0);
    let (kind, name) = (before.kind(), before.name());
    let mut errors: Vec<_> = check::violations(&document.object, SystemTime::now())
        .map(|violation| text::Error::new(document.locate(&violation.path).line, &violation.path, &violation.message))
        .collect();
    if document.object.kind() != kind || full_name(kind, document.object.name()) != name {
        let line = document.locate("metadata.name").line;
        let found = format!("{} `{}`", document.object.kind(), document.object.name());
        let text = format!("expected {kind} `{name}`, found {found}: kind and name can't be changed");
        errors.push(text::Error::new(line, "metadata.name", &text));
    }
    if errors.is_empty() { Ok(document) } else { Err(errors) }
}

/// Updates the resource if it hasn't changed since it was shown.
async fn apply(cluster: &mut Cluster, before: &Object, after: &Document) -> anyhow::Result<ApplyResponse> {
    // Each replica that comes or goes gives its Service a new version, as each use does a Credential. That is no conflict.
    let has_replicas =
        matches!(before, Object::Service(service) if !octelium_api::container::statuses(service).is_empty());
    let mut version = before.resource_version().to_owned();
    let mut attempts = 1;
    loop {
        let conflict = match put(cluster, before, after, version.clone()).await {
            Err(error) if exit::of(&error) == Exit::Conflict => error,
            other => return other,
        };
        if attempts == ATTEMPTS_MAX || !(has_replicas || before.kind() == Kind::Credential) {
            return Err(conflict);
        }

        let now = cluster.core(async |core| kinds::get(core, before.kind(), before.name()).await).await?;
        let is_same_but_for_status = now.uid() == before.uid() && portable::object(&now) == portable::object(before);
        if !is_same_but_for_status || now.resource_version() == version {
            return Err(conflict);
        }
        now.resource_version().clone_into(&mut version);
        attempts += 1;
    }
}

async fn put(
    cluster: &mut Cluster,
    before: &Object,
    after: &Document,
    expected_version: String,
) -> anyhow::Result<ApplyResponse> {
    let change = Change {
        kind: before.kind().name().to_owned(),
        change: Some(change::Change::Put(after.object.encode())),
        expected_version,
    };
    let request =
        ApplyRequest { request_id: uuid::Uuid::new_v4().to_string(), changes: vec![change], ..ApplyRequest::default() };
    match cluster.control(async |control| control.apply(request.clone()).await).await {
        Err(error) if exit::of(&error) == Exit::Conflict && kubernetes::owner(before).is_none() => {
            let text = format!("{} {} was changed by somebody else meanwhile", before.kind(), before.name());
            Err(error.context(text))
        }
        other => other.inspect(|response| access::keep(response.access.clone())),
    }
}

/// The server's errors in the text; `None` if editing the text again can't help.
fn text_errors(error: &mut anyhow::Error, document: &Document) -> Option<Vec<text::Error>> {
    if !matches!(exit::of(error), Exit::Failed | Exit::NotFound) {
        return None;
    }
    let error = error.downcast_mut::<rpc::Error>().filter(|error| error.code() == tonic::Code::InvalidArgument)?;
    let violations = error.take_violations();
    if violations.is_empty() {
        return Some(vec![text::Error::new(0, "", &error.to_string())]);
    }
    let error_of = |violation: FieldViolation| match change_of(&violation.field) {
        Some((_, path)) => {
            text::Error::new(document.locate_violation(path, &violation.description).line, path, &violation.description)
        }
        None => text::Error::new(0, &violation.field, &violation.description),
    };
    Some(violations.into_iter().map(error_of).collect())
}

fn report(called: &str, answer: ApplyResponse, kind: Kind) -> anyhow::Result<String> {
    let Some(result) = answer.results.into_iter().next() else { bail!("the response has no result") };
    if result.operation() == Operation::Unchanged {
        return Ok(format!("{called} is unchanged\n"));
    }
    let changes = match (kind.decode(&result.before), kind.decode(&result.after)) {
        (Ok(before), Ok(after)) if !result.before.is_empty() => diff::objects(&before, &after, output::coloured()),
        _ => String::new(),
    };
    Ok(format!("{called} updated\n{changes}"))
}

/// What to run, as a shell would read it.
fn editor() -> Result<String, UsageError> {
    match config::variable("VISUAL").or_else(|| config::variable("EDITOR")) {
        Some(editor) => Ok(editor),
        None if prompt::possible() => Ok(octelium_platform::EDITOR.to_owned()),
        None => Err(UsageError("no editor: set VISUAL or EDITOR".into())),
    }
}

/// Waits until the editor is closed.
fn open(editor: &str, path: &Path) -> anyhow::Result<()> {
    let status =
        octelium_platform::editor_command(editor, path).status().with_context(|| format!("editor `{editor}`"))?;
    if !status.success() {
        bail!("the editor `{editor}` ended with {status}; nothing was changed");
    }
    Ok(())
}

/// The text that is edited, in a file that only its owner may read.
struct Draft {
    path: PathBuf,
    holds_data: bool,
    /// What was written first.
    offered: Option<String>,
    /// Removes the file at the end.
    file: TempPath,
}

impl Draft {
    fn new(kind: Kind, name: &str) -> anyhow::Result<Self> {
        let prefix = format!("octeliumctl-{}-{}-", kind.name().to_ascii_lowercase(), safe(name));
        // Such files are made with mode 0600.
        let file = tempfile::Builder::new().prefix(&prefix).suffix(".yaml").tempfile().context("temporary file")?;
        let path = file.path().to_owned();
        Ok(Self { path, holds_data: kind.has_data(), offered: None, file: file.into_temp_path() })
    }

    fn write(&mut self, text: &str) -> anyhow::Result<()> {
        // Into the same file, whose mode stays; an editor that replaced it chose the mode itself.
        let mut file = fs::File::create(&self.path).with_context(|| self.path.display().to_string())?;
        file.write_all(text.as_bytes()).with_context(|| self.path.display().to_string())?;
        self.offered.get_or_insert_with(|| text.to_owned());
        Ok(())
    }

    fn read(&self) -> anyhow::Result<String> {
        let text = fs::read(&self.path)
            .map_err(anyhow::Error::from)
            .and_then(|bytes| Ok(octelium_api::text::decode_yaml(bytes)?));
        text.with_context(|| self.path.display().to_string())
    }

    /// Leaves the file where it is, and says where, if anything was written there by hand.
    fn keep(self, error: anyhow::Error) -> anyhow::Error {
        // What can't be read as text isn't what was offered either.
        let text = self.read().ok();
        if self.offered.is_none() || text == self.offered {
            return error;
        }
        // Fails only where the file is gone already.
        self.file.keep().ok();
        let exit = exit::of(&error);
        let mut text = format!("{error:#}\nYour text is in {}", self.path.display());
        if self.holds_data {
            text.push_str("\nIt may contain secret data, so remove it when you are done");
        }
        exit::Error::new(exit, text).into()
    }
}

/// A name without what means something in paths.
fn safe(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '-' || c == '.' { c } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use octelium_api::{core, meta::Metadata};

    use super::*;

    fn group() -> Object {
        let metadata = Metadata { name: "team".into(), ..Default::default() };
        let spec = Some(core::group::Spec::default());
        core::Group { metadata: Some(metadata), spec, ..Default::default() }.into()
    }

    fn lines(body: &str) -> Vec<String> {
        match read(body, &group()) {
            Ok(_) => Vec::new(),
            Err(errors) => errors.iter().map(|error| error.shown(10)).collect(),
        }
    }

    #[test]
    fn what_is_wrong_is_told_at_its_line() {
        assert_eq!(lines(&portable::yaml(&group())), Vec::<String>::new());
        assert_eq!(lines("a: [\n").len(), 1);
        assert!(lines("kind: Group\nmetadata:\n  name: team\nspce: {}\n")[0].starts_with("line 14: spce: unknown key"));
        let other = "kind: Group\nmetadata:\n  name: other\nspec: {}\n";
        assert!(lines(other)[0].starts_with("line 13: metadata.name: expected Group `team`, found Group `other`"));
        let two = format!("{}---\n{other}", portable::yaml(&group()));
        assert_eq!(lines(&two), ["expected one resource, found 2"]);
    }
}
