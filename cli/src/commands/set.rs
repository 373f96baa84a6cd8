//! `set` and `unset`: change single fields of a resource or of a Service's item, and leave the others as they are.
//!
//! A field is named by its flag ([`edit`]), or by its path. The lists of a [`key`] have rules of their own.

mod cluster_config;
mod edit;
mod key;
mod line;
pub mod stored;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::anyhow;
use octelium_api::{
    Kind, Object,
    backoff::Backoff,
    control::{ApplyRequest, Change, change},
    core::{Config, Secret, secret},
    manifest::assignment::{self, Assignment},
    suggest::nearest,
};
use octelium_nouns::{Draft, Input, KEY, Noun, Outcome, TEAM};
use prost::Message;

use self::edit::Edit;
pub use self::line::{Arguments, Line};
use super::{
    apply::{self, report::Target},
    create::{config, exception, fields, member, part},
};
use crate::{
    UsageError, keys, kinds,
    lockout::Forced,
    names, nouns, output, rpc,
    session::Cluster,
    targets::{Id, Words},
};

/// Each failed attempt means that another writer's has succeeded.
const ATTEMPTS_MAX: usize = 64;

#[derive(Clone, Copy)]
enum Verb {
    Set,
    Unset,
}

/// What a command line asks for. It is applied anew to each version of the resource.
struct Request<'l> {
    verb: Verb,
    id: Id,
    noun: Option<&'static Noun>,
    /// The name of the Service's item, if the noun is one.
    item: Option<&'l str>,
    paths: Vec<&'l str>,
    /// What the flags of the ClusterConfig stand for.
    settings: Vec<Assignment>,
    edits: Vec<Edit>,
    uploads: Input,
    key_edits: Vec<key::Edit>,
    /// A Secret or Config with only its new data, in protobuf form.
    data: Vec<u8>,
}

/// What a request makes of one version.
#[derive(Default)]
struct Attempt {
    changes: Vec<Change>,
    targets: Vec<Target>,
    outcome: Outcome,
    key: Option<Box<key::Edited>>,
}

/// Sets the fields as one change, and prints the difference.
///
/// # Errors
/// If there is no such resource, field or item, a value doesn't fit, or the server refuses.
pub(crate) async fn set(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match arguments {
        Arguments::Fields(line) => run(cluster, line, Verb::Set).await,
        Arguments::Member(arguments) => Box::pin(member::set(cluster, arguments)).await,
        Arguments::Exception(arguments) => Box::pin(exception::create(cluster, arguments)).await,
    }
}

/// Removes the fields as one change, and prints the difference.
///
/// # Errors
/// As [`set`].
pub(crate) async fn unset(cluster: &mut Cluster, line: &Line) -> anyhow::Result<()> {
    run(cluster, line, Verb::Unset).await
}

async fn run(cluster: &mut Cluster, line: &Line, verb: Verb) -> anyhow::Result<()> {
    let request = Box::pin(Request::read(cluster, line, verb)).await?;
    let dry_run = line.common.dry_run.is_set();
    cluster.force(line.common.lockout.forced().map(|forced| Forced { dry_run, ..forced }));

    let mut backoff = Backoff::jittered(Duration::from_millis(20), Duration::from_millis(500));
    let mut attempts = 0;
    let (response, attempt) = loop {
        attempts += 1;
        let attempt = Box::pin(request.attempt(cluster)).await?;
        let mut message = ApplyRequest { dry_run, changes: attempt.changes.clone(), ..ApplyRequest::default() };
        match apply::send(cluster, &mut message).await {
            Ok(response) => break (response, attempt),
            // The pause keeps writers that have met from meeting again.
            Err(error) if is_outdated(&error) && attempts < ATTEMPTS_MAX => tokio::time::sleep(backoff.pause()).await,
            Err(error) => return Err(apply::explain(error, &[], &attempt.targets, false)),
        }
    };

    let report = apply::report(response, attempt.targets, dry_run)?;
    output::result(&match line.common.out {
        Some(format) => report.document(format)?,
        None => report.lines(output::coloured()),
    })?;
    fields::warn(&attempt.outcome);
    if let Some(key) = attempt.key {
        Box::pin(key.report(cluster, &request.id.1, &request.key_edits, dry_run)).await;
    }
    Ok(())
}

/// Whether another change came between reading and writing.
fn is_outdated(error: &anyhow::Error) -> bool {
    error.downcast_ref::<rpc::Error>().is_some_and(|error| error.code() == tonic::Code::OutOfRange)
}

impl Line {
    /// The name, if it is a word of its own, and the words after it.
    fn name_and_fields(&self) -> (Option<&str>, &[String]) {
        let is_config = kinds::parse(&self.first) == Ok(Kind::ClusterConfig);
        match self.common.rest.as_slice() {
            [name, fields @ ..] if is_config && name == octelium_api::name::CLUSTER_CONFIG => (None, fields),
            [name, fields @ ..] if !is_config && !self.first.contains('/') && !name.contains('=') => {
                (Some(name), fields)
            }
            fields => (None, fields),
        }
    }

    /// What [`Request::data`] holds. A Secret's value is asked for if nothing else is to change.
    fn data(&self, cluster: &Cluster, name: &str) -> anyhow::Result<Vec<u8>> {
        match (&self.secret, &self.config) {
            (Some(content), _) if content.is_given() || self.name_and_fields().1.is_empty() => {
                let (public, data) = content.read(name, cluster.settings())?;
                let spec = Some(secret::Spec { data: public });
                Ok(Secret { spec, data: Some(data), ..Secret::default() }.encode_to_vec())
            }
            (_, Some(source)) if source.value.is_some() || source.file.is_some() => {
                Ok(Config { data: Some(config::data(source)?), ..Config::default() }.encode_to_vec())
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl<'l> Request<'l> {
    async fn read(cluster: &mut Cluster, line: &'l Line, verb: Verb) -> anyhow::Result<Self> {
        let (name, words) = line.name_and_fields();
        let (word, item) =
            line.first.split_once('/').map_or((line.first.as_str(), name), |(word, name)| (word, Some(name)));
        let noun = nouns::described(word);

        let usage = |text: &str| anyhow::Error::from(UsageError(text.to_owned()));
        let (id, item) = match noun.filter(|noun| noun.is_part()) {
            Some(_) if item.is_none() => return Err(usage("a name is missing: write NOUN NAME")),
            Some(_) if line.namespace.name.is_some() => {
                return Err(usage("--namespace: write --service NAME.NAMESPACE"));
            }
            Some(noun) => ((Kind::Service, line.holder.name(cluster, noun).await?), item),
            None if line.holder.service.is_some() => {
                return Err(usage("--service is for a route, server, provider or model"));
            }
            None => (Words::of(&line.first, name, &line.namespace).one()?, None),
        };

        let data = line.data(cluster, &id.1)?;
        let uploads = match noun {
            Some(noun) => line.given.read(cluster, noun).await?,
            None => Input::default(),
        };
        let settings = line.settings.assignments().map_err(|error| usage(&error.to_string()))?;
        if words.is_empty() && uploads.is_empty() && data.is_empty() && settings.is_empty() {
            let help = noun.map_or(format!("explain {}", id.0), |noun| format!("set {} --help", noun.name));
            return Err(usage(&format!("expected a name and then a field; `octeliumctl {help}` lists the fields")));
        }

        let mut request = Self {
            verb,
            id,
            noun,
            item,
            uploads,
            data,
            settings,
            paths: Vec::new(),
            edits: Vec::new(),
            key_edits: Vec::new(),
        };
        for field in noun.into_iter().flat_map(Noun::fields) {
            if let Some(values) = request.uploads.take(field.name) {
                request.add(Edit::of_flag(field, values));
            }
        }
        for word in words {
            request.add_word(cluster, word).await?;
        }
        Ok(request)
    }

    async fn add_word(&mut self, cluster: &mut Cluster, word: &'l str) -> anyhow::Result<()> {
        if let Some(noun) = self.noun
            && let Some(edit) = Edit::of_word(cluster, noun, self.verb, word).await?
        {
            self.add(edit);
        } else if self.id.0 == Kind::Credential
            && let Some(edit) = key::Edit::parse(self.verb, word)?
        {
            self.key_edits.push(edit);
        } else {
            self.paths.push(word);
        }
        Ok(())
    }

    fn add(&mut self, edit: Edit) {
        match key::Edit::of_field(&edit).filter(|_| self.id.0 == Kind::Credential) {
            Some(of_key) => self.key_edits.push(of_key),
            None => self.edits.push(edit),
        }
    }

    async fn attempt(&self, cluster: &mut Cluster) -> anyhow::Result<Attempt> {
        let (kind, name) = &self.id;
        let stored = match cluster.call(async |channel| stored::get(channel, *kind, name).await).await {
            Ok(stored) => stored,
            Err(error) if self.item.is_some() => return Err(part::with_advice(error)),
            Err(error) => return Err(Box::pin(names::with_hint(cluster, *kind, name, error)).await),
        };
        let before = Box::new(kind.decode(&stored)?);

        let mut attempt = Attempt::default();
        let mut changed = self.with_paths(&before, &stored)?;
        if !self.key_edits.is_empty() {
            let key = Box::pin(key::Edited::new(cluster, &changed, &self.key_edits)).await?;
            changed = key.key().encode_to_vec();
            attempt.key = Some(key);
        }

        match self.noun.filter(|_| !self.edits.is_empty() || !self.uploads.is_empty()) {
            Some(noun) => {
                attempt.outcome = Box::pin(self.with_fields(cluster, noun, &changed)).await?;
                // Owners may write their members' Budget, but not a Namespace that Kubernetes owns, even as it is.
                let is_only_amount = self.paths.is_empty() && self.edits.iter().all(|it| it.field.name == "per-member");
                if *noun == TEAM && is_only_amount && attempt.outcome.writes.len() > 1 {
                    attempt.outcome.writes.remove(0);
                }
                attempt.changes = fields::changes(&attempt.outcome);
                let objects = attempt.outcome.writes.iter().filter_map(|it| it.wanted.as_ref().or(it.stored.as_ref()));
                attempt.targets = objects.map(Target::from).collect();
            }
            None => {
                attempt.targets.push(Target::from(&*before));
                attempt.changes.push(Change {
                    kind: kind.name().to_owned(),
                    change: Some(change::Change::Put(changed)),
                    expected_version: before.resource_version().to_owned(),
                });
            }
        }
        Ok(attempt)
    }

    /// The resource in protobuf form, with its new data. The paths of a Service's item start at that item.
    fn with_paths(&self, before: &Object, stored: &[u8]) -> anyhow::Result<Vec<u8>> {
        let kind = self.id.0;
        let usage = |error: assignment::Error| UsageError(error.to_string());
        let item = self.noun.zip(self.item).map(|(noun, item)| Draft::open_part(noun, before, item));
        let item = item.transpose().map_err(fields::error)?;
        let prefix = item.as_ref().map_or("", Draft::prefix);

        let mut assignments = self.settings.clone();
        for word in &self.paths {
            let path = edit::split(word).0;
            if !path.contains('.')
                && let Some(meant) = self.noun.and_then(|noun| nearest(path, noun.fields().map(|field| field.name)))
                && !edit::is_path(kind, stored, &[prefix, path].concat())
            {
                return Err(UsageError(format!("{path}: unknown field; did you mean `{meant}`?")).into());
            }

            let word = format!("{prefix}{word}");
            assignments.push(match self.verb {
                Verb::Set => Assignment::parse(kind, &word).map_err(usage)?,
                Verb::Unset => Assignment::unset(kind, &word).map_err(usage)?,
            });
        }

        // Two messages in a row are read as one, in which the second's fields win.
        Ok(assignment::apply(kind, &[stored, &self.data].concat(), &assignments).map_err(usage)?)
    }

    async fn with_fields(
        &self,
        cluster: &mut Cluster,
        noun: &'static Noun,
        resource: &[u8],
    ) -> anyhow::Result<Outcome> {
        let (kind, name) = &self.id;
        let advice = "upgrade octeliumctl, or name the field by its path";
        let object = kind
            .decode_strictly(resource)
            .map_err(|cause| anyhow!("cannot change {kind} `{name}`: {cause}; {advice}"))?;
        let mut draft = match self.item {
            Some(item) => Draft::open_part(noun, &object, item).map_err(fields::error)?,
            None => Draft::open(noun, &object),
        };

        if *noun == KEY {
            keys::check(&object)?;
            draft.context.edition = Box::pin(keys::edition(cluster)).await?;
        } else if *noun == TEAM && Noun::of(&object) != Some(noun) {
            return Err(UsageError(format!("the Namespace `{name}` is no team")).into());
        }
        // A team's models go to those of its Services that have models, also to one that these edits share.
        let named = if *noun == TEAM { edit::named(&self.edits) } else { self.uploads.clone() };
        Box::pin(fields::prepare(cluster, &mut draft, &named)).await?;
        edit::write(draft, &self.edits, self.uploads.clone())
    }
}
