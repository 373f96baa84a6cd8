//! `create key` and `rotate key`. An API key is a Credential of type API_KEY.

pub mod existing;
mod grant;
mod personal;
pub mod trial;

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use anyhow::{Context, bail};
use octelium_api::{
    Kind, Object, compose,
    control::{ApplyRequest, Change, ImportedKey, Result as Applied},
    core::{Credential, GenerateCredentialTokenRequest, credential_token},
    edition::Edition,
    meta::{GetOptions, ObjectReference},
    name, scope,
    user::GetStatusRequest,
};
use octelium_nouns::{Draft, Input, KEY, Noun, Outcome};
use prost::Message;
use prost_types::Timestamp;
use serde_json::json;
use tonic::{Code, Request, metadata::MetadataValue};

use self::trial::Trial;
use super::{
    change::{self, Options},
    fields::{self, Flags, WithToken},
    model_service::serves_models,
};
use crate::{
    UsageError,
    exit::{self, Exit},
    keys,
    output::{self, Format, plain},
    rpc::{self, perhaps_done},
    session::Cluster,
    time::parse_span,
};

/// The fields that a rotation can change.
const EXPIRY: [&str; 2] = ["expire-in", "expire-at"];
const LISTS: [&str; 3] = ["service", "model", "tool"];

const HELP: &str = "\
--service, --model and --tool are the key's scope, which `set key` changes later. Without --user, the key gets a new User of the
same name, which is deleted with it, and is granted its Services. With --user, the scope only narrows what that User can do, but
edition 1 grants a single Service too. The Service of a model or tool needn't be named. A key must expire. It alone goes to stdout,
and is shown only once.

If you may not create such a key, you get a personal key, which acts as you at the Services of --service. It also takes --team, --payer
and a shorter --expire-in.";

/// The key to create or to rotate.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
#[command(mut_arg("out", |out| out.help("Print the key with its name, User and expiry in this format")))]
pub struct Arguments {
    /// The name of the key. That of a team's key ends with .TEAM
    name: String,
    #[command(flatten)]
    fields: Flags<Arguments>,
    /// Make a personal key, which acts as you and administers nothing
    #[arg(long, conflicts_with_all = ["from_file", "sha256", "rotate"])]
    personal: bool,
    /// Import the key in this file, or on stdin for `-`, which another gateway has issued. With --rotate, NAME must have no token
    #[arg(long, value_name = "PATH|-", value_hint = clap::ValueHint::FilePath, conflicts_with_all = ["administer", "overlap"])]
    from_file: Option<PathBuf>,
    /// The same by the key's SHA-256, in hexadecimal. A key of under 20 characters never works
    #[arg(long, value_name = "DIGEST", conflicts_with_all = ["from_file", "administer", "overlap"])]
    sha256: Option<String>,
    /// The same as `octeliumctl rotate key`
    #[arg(long, conflicts_with_all = settings())]
    rotate: bool,
    /// With --rotate: the old key keeps working for this time, such as 10m or 24h
    // What --user excludes can't be required beside it, so that it is excluded here too.
    #[arg(long, value_parser = parse_span, value_name = "SPAN", requires = "rotate", conflicts_with_all = settings())]
    overlap: Option<Duration>,
    #[command(flatten)]
    options: Options,
}

/// The key to rotate.
#[derive(Debug, clap::Args)]
#[command(mut_arg("out", |out| out.help("Print the key with its name, User and expiry in this format")))]
pub struct Rotation {
    /// The name of the key
    name: String,
    /// The old key keeps working for this time, such as 10m or 24h. Default: it stops at once
    #[arg(long, value_parser = parse_span, value_name = "SPAN")]
    overlap: Option<Duration>,
    /// Expire after this time, such as 90d, or at this one, such as 2030-03-01. Default: as before
    #[arg(long, visible_alias = "expire-at", value_parser = crate::period::future, value_name = "SPAN|TIME")]
    expire_in: Option<Timestamp>,
    #[command(flatten)]
    options: Options,
}

/// The flags that only a new key takes.
fn settings() -> impl Iterator<Item = &'static str> {
    KEY.fields().map(|field| field.name).filter(|name| !EXPIRY.contains(name))
}

impl WithToken for Arguments {
    fn noun() -> &'static Noun {
        &KEY
    }
}

impl Arguments {
    fn list(&self, field: &str) -> &[String] {
        self.fields.0.input.list(field)
    }

    fn has(&self, field: &str) -> bool {
        self.fields.0.input.has(field)
    }

    /// The team whose own and shared Services are all that the key can reach.
    fn team(&self) -> Option<&str> {
        self.fields.0.input.one("team").or(name::suffix(&self.name))
    }

    fn has_lists(&self) -> bool {
        LISTS.iter().any(|field| self.has(field))
    }

    /// Whether the flags mean what they did in 0.5.0: one Service, granted whoever the User is.
    fn has_old_meaning(&self, edition: Edition) -> bool {
        let is_old_form =
            self.has_lists() && self.list("service").len() <= 1 && !self.has("tool") && !self.has("administer");
        is_old_form && !edition.keys_only_narrow()
    }
}

/// Creates or rotates the key, and prints it.
///
/// # Errors
/// If its end is missing or out of range, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { name, options, .. } = arguments;
    if let Some(existing) = existing::read(name, arguments.from_file.as_deref(), arguments.sha256.as_deref())? {
        return Box::pin(import(cluster, arguments, &existing)).await;
    }
    if arguments.rotate {
        return Box::pin(replace(cluster, name, &arguments.fields.0.input, arguments.overlap, options)).await;
    }
    if Box::pin(personal::run(cluster, arguments)).await? {
        return Ok(());
    }

    let Some((key, token)) = Box::pin(create(cluster, arguments, None)).await? else { return Ok(()) };
    show(cluster, name, key, &token, None, options.out).await
}

/// Gives the key a new value, and prints it.
///
/// # Errors
/// As [`run`].
pub(crate) async fn rotate(cluster: &mut Cluster, rotation: &Rotation) -> anyhow::Result<()> {
    let mut expiry = Input::default();
    if let Some(end) = rotation.expire_in {
        expiry.set("expire-in", vec![end.to_string()]);
    }
    replace(cluster, &rotation.name, &expiry, rotation.overlap, &rotation.options).await
}

async fn replace(
    cluster: &mut Cluster,
    name: &str,
    expiry: &Input,
    overlap: Option<Duration>,
    options: &Options,
) -> anyhow::Result<()> {
    let Some(key) = Box::pin(extend(cluster, name, expiry, options)).await? else { return Ok(()) };
    let token = generate(cluster, &key, overlap).await?;
    show(cluster, name, key, &token, overlap, options.out).await
}

/// `key` is as it was before it got this token.
async fn show(
    cluster: &mut Cluster,
    name: &str,
    key: Credential,
    token: &str,
    overlap: Option<Duration>,
    out: Option<Format>,
) -> anyhow::Result<()> {
    // The key must be shown even if this can't be read.
    let stored = if overlap.is_some() { get(cluster, name).await.ok() } else { None };
    let old_end = stored.and_then(|key| key.status?.replaced_token_expires_at);
    // A key from a manifest gets its first token by `--rotate`.
    let had_token = key.status.as_ref().is_some_and(|status| status.total_rotations > 0);
    let spec = key.spec.unwrap_or_default();
    let end = spec.expires_at.unwrap_or_default();
    if let Some(format) = out {
        let mut document = json!({"name": name, "user": spec.user, "key": token, "expiresAt": end.to_string()});
        if let Some(old_end) = old_end {
            document["oldKeyExpiresAt"] = json!(old_end.to_string());
        }
        return Ok(output::result(&output::document(&document, format)?)?);
    }
    let old = match old_end {
        Some(old_end) => format!(" The old key works until {old_end}."),
        None if had_token && overlap.is_none() => " The old key has stopped working.".to_owned(),
        None => String::new(),
    };
    output::note(&format!("the key `{name}` of User {} works until {end}, and is shown only once.{old}", spec.user));
    Ok(output::result(&format!("{}\n", plain(token)))?)
}

/// The same for a key that its holder already has, and that isn't printed.
async fn import(cluster: &mut Cluster, arguments: &Arguments, existing: &ImportedKey) -> anyhow::Result<()> {
    let name = &arguments.name;
    let key = if existing::is_present(cluster, existing).await? {
        output::warning(&format!("the key was imported before, so nothing has changed; `set key {name}` changes it"));
        get(cluster, name).await?
    } else if arguments.rotate {
        let Some(key) = Box::pin(extend(cluster, name, &arguments.fields.0.input, &arguments.options)).await? else {
            return Ok(());
        };
        existing::import(cluster, existing).await?;
        key
    } else {
        let Some((key, _)) = Box::pin(create(cluster, arguments, Some(existing))).await? else { return Ok(()) };
        key
    };

    let spec = key.spec.unwrap_or_default();
    let end = spec.expires_at.unwrap_or_default();
    if let Some(format) = arguments.options.out {
        let document = json!({"name": name, "user": spec.user, "expiresAt": end.to_string()});
        return Ok(output::result(&output::document(&document, format)?)?);
    }
    output::note(&format!("the imported key `{name}` of User {} works until {end}", spec.user));
    Ok(())
}

fn write(mut draft: Draft, input: &Input) -> anyhow::Result<Outcome> {
    draft.context.now_unix = Timestamp::from(SystemTime::now()).seconds;
    draft.write(input).map_err(fields::error)
}

/// Creates the key with its User and its Budget in one change, and then its token. That of an `existing` key is returned empty.
/// A dry run is reported here, and returns nothing.
async fn create(
    cluster: &mut Cluster,
    arguments: &Arguments,
    existing: Option<&ImportedKey>,
) -> anyhow::Result<Option<(Credential, String)>> {
    let Arguments { name, options, .. } = arguments;
    let mut input = arguments.fields.0.read(cluster, &KEY).await?;
    let services = Box::pin(services(cluster, arguments, &input)).await?;
    input.set("service", services.clone());

    let edition = keys::edition(cluster).await?;
    let known = keys::services(cluster, &services).await?;
    let mut draft = Draft::new(&KEY, name);
    draft.context.edition = edition;
    draft.context.related.clone_from(&known);
    let outcome = write(draft, &input)?;
    let others = fields::changes(&outcome).split_off(1);

    let mut key = Credential::try_from(outcome.own().clone()).unwrap_or_default();
    if arguments.has("user") && arguments.has_old_meaning(edition) {
        key.spec.get_or_insert_default().grants = services;
    }
    // An import ends the way back anyway.
    if existing.is_none()
        && arguments.has_old_meaning(edition)
        && do_rules_suffice(arguments, &key)
        && has_way_back(cluster).await
    {
        key = with_rules(name, key)?;
    }
    let has_scope = key.spec.as_ref().is_some_and(|spec| spec.scope.is_some());
    let dry_run = options.dry_run.is_set();
    let results = match Box::pin(store(cluster, &key, &others, dry_run)).await {
        Err(error) if has_scope && arguments.has_old_meaning(edition) && may_be_from_old_node(&error) => {
            Box::pin(store(cluster, &with_rules(name, key)?, &others, dry_run)).await
        }
        stored => stored,
    };
    if dry_run {
        return options.report(&results?, None).map(|()| None);
    }
    let results = results.map_err(perhaps_done)?;
    let key = Credential::decode(results.first().context("the response lacks the key")?.after.as_slice())?;

    let error = match Box::pin(finish(cluster, arguments, edition, &key, &known, existing)).await {
        Ok(token) => return Ok(Some((key, token))),
        Err(error) => error,
    };
    // Someone else may be allowed to give a plain key its token. Of any other, the server deletes the User and Budget too.
    let is_plain =
        arguments.has("user") && !arguments.has_lists() && !arguments.has("administer") && existing.is_none();
    if !is_plain && change::send(cluster, vec![change::delete(&key.into())], false).await.is_ok() {
        return Err(error.context(format!("the key `{name}` was not created")));
    }
    Err(error.context(format!("the key `{name}` was created without a token; try `rotate key {name}`")))
}

async fn check_new_user(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let name = &arguments.name;
    if let Some(team) = arguments.team().filter(|_| name::suffix(name).is_none() && !arguments.has("group")) {
        return Err(UsageError(format!("--team: name the key `{name}.{team}`, or pass --user with a member")).into());
    }
    let advice = [
        (Kind::Credential, format!("run `rotate key {name}` for a new value")),
        (Kind::User, format!("pass `--user {name}` for a key of that User")),
    ];
    for (kind, advice) in advice {
        if change::stored(cluster, kind, name).await.is_ok_and(|found| found.is_some()) {
            let text = format!("{kind} `{name}` exists already: choose another name, or {advice}");
            return Err(exit::Error::new(Exit::Conflict, text).into());
        }
    }
    Ok(())
}

/// Checks the other flags, and then finds the key's Services.
async fn services(cluster: &mut Cluster, arguments: &Arguments, input: &Input) -> anyhow::Result<Vec<String>> {
    let mut unscoped = input.clone();
    LISTS.iter().for_each(|field| unscoped.set(field, Vec::new()));
    unscoped.set("user", vec![input.one("user").unwrap_or(&arguments.name).to_owned()]);
    unscoped.take("group");
    unscoped.take("team");
    let plain = change::put(None, write(Draft::new(&KEY, &arguments.name), &unscoped)?.own());

    if !arguments.has("user") {
        Box::pin(check_new_user(cluster, arguments)).await?;
    }
    if !arguments.has_lists() {
        return Ok(Vec::new());
    }

    let error = match Box::pin(grant::services(cluster, arguments)).await {
        Ok(services) => return Ok(services),
        Err(error) => error,
    };
    // An owner who has left the team out of the name finds no model, and the server's refusal says why.
    let request = ApplyRequest { dry_run: true, changes: vec![plain], ..ApplyRequest::default() };
    let trial = Box::pin(cluster.control(async |control| control.apply(request.clone()).await)).await;
    Err(trial.err().filter(|refusal| exit::of(refusal) == Exit::Denied).unwrap_or(error))
}

/// The key's result comes first.
async fn store(
    cluster: &mut Cluster,
    key: &Credential,
    others: &[Change],
    dry_run: bool,
) -> anyhow::Result<Vec<Applied>> {
    let changes = [&[change::put(None, &key.clone().into())], others].concat();
    match change::send(cluster, changes, dry_run).await {
        // A Policy may allow this method alone.
        Err(error) if others.is_empty() && !dry_run && exit::of(&error) == Exit::Denied => {
            let created = Box::pin(cluster.core(async |core| core.create_credential(key.clone()).await)).await?;
            Ok(vec![Applied { after: created.encode_to_vec(), ..Applied::default() }])
        }
        results => results,
    }
}

/// Only a scope keeps a key from its person's files, and only grants open the APIs behind an MCP Service.
fn do_rules_suffice(arguments: &Arguments, key: &Credential) -> bool {
    !arguments.has("user") && key.spec.as_ref().is_some_and(|spec| spec.grants.len() == 1)
}

/// A scope would end it. A caller who may not ask gets the node's warning instead.
async fn has_way_back(cluster: &mut Cluster) -> bool {
    let status = Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await;
    status.is_ok_and(|status| status.cluster.is_some_and(|cluster| cluster.has_way_back))
}

/// An old node finds a scope invalid, and its new peers hold it back. Any other such refusal meets the key's rules too.
fn may_be_from_old_node(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<rpc::Error>() {
        Some(error) => matches!(error.code(), Code::InvalidArgument | Code::FailedPrecondition),
        None => error.is::<exit::Error>() && exit::of(error) == Exit::Failed,
    }
}

/// A key for one Service, with the rules of 0.5.0 in place of its scope and grants.
fn with_rules(name: &str, mut key: Credential) -> anyhow::Result<Credential> {
    let spec = key.spec.get_or_insert_default();
    let scope = spec.scope.take().unwrap_or_default();
    let policy = compose::model_key_policy(scope.services.first().context("the key has no Service")?, &scope.models);
    let document = json!({ "metadata": { "name": name }, "spec": { "authorization": { "inlinePolicies": [policy] } } });

    spec.authorization.get_or_insert_default().inline_policies =
        change::read(Kind::Credential, &document)?.inline_policies().to_vec();
    spec.grants.clear();
    spec.without_roles = true;
    Ok(key)
}

/// Returns the first token of a new key, and says where it works.
async fn finish(
    cluster: &mut Cluster,
    arguments: &Arguments,
    edition: Edition,
    key: &Credential,
    known: &[Object],
    existing: Option<&ImportedKey>,
) -> anyhow::Result<String> {
    let spec = scope::as_data(key.spec.as_ref().context("the response lacks the key")?);
    if spec.scope.is_none() && (arguments.has_lists() || arguments.has("administer")) {
        bail!("this node has dropped the key's scope: upgrade all nodes first");
    }
    let token = match existing {
        Some(existing) => existing::import(cluster, existing).await.map(|()| String::new())?,
        None => generate(cluster, key, None).await?,
    };
    if spec.scope.is_none() {
        return Ok(token);
    }

    let lists = compose::key::lists(&spec);
    let trial = Trial { name: &arguments.name, spec: &spec, known };
    trial.run(cluster, lists).await?;
    keys::describe(key, edition);

    for service in lists.services {
        let url = super::service::url(cluster, service).await;
        output::note(&match !lists.models.is_empty() && trial.services(serves_models).contains(&service.as_str()) {
            true => format!("use it at the base URL {url}/v1"),
            false => format!("use it at {url}, in the header `Authorization: Bearer KEY`"),
        });
    }
    Ok(token)
}

async fn get(cluster: &mut Cluster, name: &str) -> anyhow::Result<Credential> {
    let options = GetOptions { name: name.to_owned(), ..Default::default() };
    cluster.core(async |core| core.get_credential(options.clone()).await).await
}

/// The existing key, with a new end if there is one. A dry run is reported here, and returns nothing.
async fn extend(
    cluster: &mut Cluster,
    name: &str,
    expiry: &Input,
    options: &Options,
) -> anyhow::Result<Option<Credential>> {
    let mut key = get(cluster, name).await?;
    let stored = Box::new(Object::from(key.clone()));
    keys::check(&stored)?;
    if expiry.is_empty() && !options.dry_run.is_set() {
        return Ok(Some(key));
    }

    let outcome = write(Draft::open(&KEY, &stored), expiry)?;
    if options.dry_run.is_set() {
        let results = change::send(cluster, fields::changes(&outcome), true).await?;
        return options.report(&results, Some(format!("Key `{name}` rotated"))).map(|()| None);
    }
    key.spec = Credential::try_from(outcome.own().clone()).unwrap_or_default().spec;
    cluster.core(async |core| core.update_credential(key.clone()).await).await.map(Some)
}

async fn generate(cluster: &mut Cluster, key: &Credential, overlap: Option<Duration>) -> anyhow::Result<String> {
    let uid = Object::from(key.clone()).uid().to_owned();
    let message =
        GenerateCredentialTokenRequest { credential_ref: Some(ObjectReference { uid, ..Default::default() }) };
    let overlap = overlap.map(|span| MetadataValue::try_from(format!("{}s", span.as_secs()))).transpose()?;
    let request = || {
        let mut request = Request::new(message.clone());
        if let Some(overlap) = &overlap {
            request.metadata_mut().insert("overlap", overlap.clone());
        }
        request
    };
    match cluster.core(async |core| core.generate_credential_token(request()).await).await?.r#type {
        Some(credential_token::Type::AccessToken(token)) => Ok(token.access_token),
        _ => bail!("this node doesn't know API keys: upgrade all nodes first"),
    }
}
