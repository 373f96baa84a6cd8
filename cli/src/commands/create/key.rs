//! `create key`: an API key, which is a Credential of type API_KEY.

mod grant;

use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use clap::{ArgGroup, builder::NonEmptyStringValueParser};
use octelium_api::{
    Kind, Object, compose,
    control::Change,
    core::{
        Credential, GenerateCredentialTokenRequest,
        budget::{self, spec::r#for},
        credential::{Spec, spec},
        credential_token,
    },
    meta::{GetOptions, ObjectReference},
    name,
};
use prost::Message;
use prost_types::Timestamp;
use serde_json::json;
use tonic::{Request, metadata::MetadataValue};

use super::{change, named};
use crate::{
    UsageError, budgets,
    exit::{self, Exit},
    keys, names,
    output::{self, Format, plain},
    period,
    rpc::perhaps_done,
    session::Cluster,
    time::parse_span,
};

/// The server accepts no Credential that lives longer.
const DAYS_MAX: u64 = 730;

const HELP: &str = "\
Without --user, the key gets a new User of the same name, which is deleted with it. A key can do what its User can, unless you
pass --model, --service, --team or --without-roles. The key alone goes to stdout, and is shown only once.";

/// The key to create or to rotate.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
#[command(group(ArgGroup::new("purpose").required(true).multiple(true).args(["model", "service", "group", "user", "rotate"])))]
pub struct Arguments {
    /// The name of the key. That of a team's key ends with .TEAM
    name: String,
    /// Let the key call this model and nothing else. The name may end with `*`. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', value_parser = parse_model)]
    model: Vec<String>,
    /// Let the key call this Service and no other. Default with --model: the one that serves the model
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    service: Option<String>,
    /// Put the key's new User into this Group. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', conflicts_with = "user")]
    group: Vec<String>,
    /// The existing User that the key acts as, by name or address
    #[arg(long)]
    user: Option<String>,
    /// Expire after this time, such as 12h, 90d or 6months; at most 730d. A new key needs this or --expire-at
    #[arg(long, value_parser = period::expiry, value_name = "SPAN", allow_hyphen_values = true)]
    expire_in: Option<Duration>,
    /// Expire at this time, such as 2030-03-01 (at 00:00 UTC) or 2030-03-01T18:00:00+01:00
    #[arg(long, value_parser = period::future, value_name = "TIME", conflicts_with = "expire_in")]
    expire_at: Option<Timestamp>,
    /// Add this Policy to those of the User: its ALLOW rules widen what the key can do, and only its DENY rules narrow
    /// it. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', value_name = "POLICY")]
    policy: Vec<String>,
    /// Which of the User's Groups pays for the key's requests to models
    #[arg(long, value_name = "GROUP", conflicts_with = "rotate")]
    payer: Option<String>,
    /// Work for only this one of the User's teams: the key reaches its own and shared Services, and it pays
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), conflicts_with = "rotate")]
    team: Option<String>,
    /// Leave out the User's roles, so that the key administers neither a team nor the cluster
    #[arg(long, conflicts_with = "rotate")]
    without_roles: bool,
    /// Limit its requests to models to so many US dollars for a day, week or month, such as 20/day. This creates a
    /// Budget with the key's name, which is deleted with the key
    #[arg(long, value_parser = budgets::parse, value_name = "AMOUNT/PERIOD", conflicts_with = "rotate")]
    budget: Option<budget::Spec>,
    /// Replace the existing key NAME. The old key stops working at once, unless you pass --overlap
    #[arg(long, conflicts_with_all = ["user", "policy", "model", "service", "group"])]
    rotate: bool,
    /// With --rotate: the old key keeps working for this time, such as 10m or 24h
    // What --user excludes can't be required beside it, so that it is excluded here too.
    #[arg(long, value_parser = parse_span, value_name = "SPAN", requires = "rotate")]
    #[arg(conflicts_with_all = ["user", "model", "service", "group"])]
    overlap: Option<Duration>,
    /// Print the key with its name, User and expiry in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

impl Arguments {
    /// The team whose own and shared Services are all that the key can reach.
    fn team(&self) -> Option<&str> {
        self.team.as_deref().or(name::suffix(&self.name))
    }
}

fn parse_model(text: &str) -> Result<String, String> {
    match text.trim() {
        model if model.is_empty() || model.strip_suffix('*').unwrap_or(model).contains('*') => {
            Err("expected the name of a model, or the start of one followed by `*`".to_owned())
        }
        model => Ok(model.to_owned()),
    }
}

/// Creates or rotates the key, and prints it.
///
/// # Errors
/// If its end is missing or out of range, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let end = end(arguments, SystemTime::now())?;
    let name = &arguments.name;
    let (key, token) = if arguments.rotate {
        let key = extend(cluster, name, end).await?;
        let token = generate(cluster, &key, arguments.overlap).await?;
        (key, token)
    } else {
        Box::pin(create(cluster, arguments, new_key(arguments, end)?)).await?
    };
    // The key must be shown even if this can't be read.
    let stored = if arguments.overlap.is_some() { get(cluster, name).await.ok() } else { None };
    let old_end = stored.and_then(|key| key.status?.replaced_token_expires_at);
    // A key from a manifest gets its first token by `--rotate`.
    let had_token = key.status.as_ref().is_some_and(|status| status.total_rotations > 0);
    let spec = key.spec.unwrap_or_default();
    let end = spec.expires_at.unwrap_or_default();
    if let Some(format) = arguments.out {
        let mut document = json!({"name": name, "user": spec.user, "key": token, "expiresAt": end.to_string()});
        if let Some(old_end) = old_end {
            document["oldKeyExpiresAt"] = json!(old_end.to_string());
        }
        return Ok(output::result(&output::document(&document, format)?)?);
    }
    let old = match old_end {
        Some(old_end) => format!(" The old key works until {old_end}."),
        None if arguments.rotate && had_token && arguments.overlap.is_none() => {
            " The old key has stopped working.".to_owned()
        }
        None => String::new(),
    };
    output::note(&format!("the key `{name}` of User {} works until {end}, and is shown only once.{old}", spec.user));
    Ok(output::result(&format!("{}\n", plain(&token)))?)
}

/// The end that the flags ask for, in whole seconds.
fn end(arguments: &Arguments, now: SystemTime) -> Result<Option<Timestamp>, UsageError> {
    let (flag, end) = match (arguments.expire_in, arguments.expire_at) {
        (Some(span), _) => ("--expire-in", Timestamp::from(now + span)),
        (None, Some(at)) => ("--expire-at", at),
        (None, None) => return Ok(None),
    };
    let end = Timestamp { nanos: 0, ..end };
    match u64::try_from(end.seconds - Timestamp::from(now).seconds) {
        Ok(0) | Err(_) => Err(UsageError(format!("{flag}: {end} is not in the future"))),
        Ok(seconds) if seconds > DAYS_MAX * 24 * 60 * 60 => {
            Err(UsageError(format!("{flag}: a key lasts at most {DAYS_MAX} days; you can extend it later")))
        }
        Ok(_) => Ok(Some(end)),
    }
}

fn new_key(arguments: &Arguments, end: Option<Timestamp>) -> Result<Credential, UsageError> {
    let missing = || UsageError("a key must expire: pass --expire-in, such as 90d, or --expire-at".into());
    let spec = Spec {
        r#type: spec::Type::ApiKey.into(),
        user: arguments.user.as_ref().unwrap_or(&arguments.name).clone(),
        payer: arguments.payer.clone().unwrap_or_default(),
        team: arguments.team.clone().unwrap_or_default(),
        without_roles: arguments.without_roles,
        expires_at: Some(end.ok_or_else(missing)?),
        authorization: (!arguments.policy.is_empty())
            .then(|| spec::Authorization { policies: arguments.policy.clone(), ..Default::default() }),
        ..Default::default()
    };
    Ok(Credential { metadata: Some(named(&arguments.name)), spec: Some(spec), ..Default::default() })
}

/// Creates the key with its User, its rules and its Budget in one change, and then its token.
async fn create(
    cluster: &mut Cluster,
    arguments: &Arguments,
    mut key: Credential,
) -> anyhow::Result<(Credential, String)> {
    let name = &arguments.name;
    let spec = key.spec.get_or_insert_default();
    spec.user = names::user(cluster, &spec.user).await?;
    let mut others = Vec::new();
    if arguments.user.is_none() {
        others.push(Box::pin(new_user(cluster, arguments)).await?);
        // Its name already puts the key into the team, and only administrators may write the field.
        if name::suffix(name) == Some(spec.team.as_str()) {
            spec.team.clear();
        }
    }
    let subject = Some(r#for::Type::Key(name.clone()));
    others.extend(arguments.budget.clone().map(|limits| super::budget::create(name, subject, limits)));
    let service = Box::pin(confine(cluster, arguments, &mut key)).await?;

    let key = if others.is_empty() {
        cluster.core(async |core| core.create_credential(key.clone()).await).await.map_err(perhaps_done)?
    } else {
        others.insert(0, change::put(None, &key.into()));
        let results = change::send(cluster, others, false).await.map_err(perhaps_done)?;
        Credential::decode(results.first().context("the response lacks the key")?.after.as_slice())?
    };
    let error = match Box::pin(finish(cluster, &key, service.as_deref(), &arguments.model)).await {
        Ok(token) => return Ok((key, token)),
        Err(error) => error,
    };
    // Someone else may be allowed to give a plain key its token. Of any other, the server deletes the User and Budget too.
    let is_plain = arguments.user.is_some() && service.is_none();
    if !is_plain && change::send(cluster, vec![change::delete(&key.into())], false).await.is_ok() {
        return Err(error.context(format!("the key `{name}` was not created")));
    }
    Err(error.context(format!("the key `{name}` was created without a token; try `create key {name} --rotate`")))
}

async fn new_user(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Change> {
    let name = &arguments.name;
    if let Some(team) = arguments.team.as_ref().filter(|_| name::suffix(name).is_none() && arguments.group.is_empty()) {
        return Err(UsageError(format!("--team: name the key `{name}.{team}`, or pass --user with a member")).into());
    }
    let advice = [
        (Kind::Credential, format!("run `create key {name} --rotate` for a new value")),
        (Kind::User, format!("pass `--user {name}` for a key of that User")),
    ];
    for (kind, advice) in advice {
        if change::stored(cluster, kind, name).await.is_ok_and(|found| found.is_some()) {
            let text = format!("{kind} `{name}` exists already: choose another name, or {advice}");
            return Err(exit::Error::new(Exit::Conflict, text).into());
        }
    }
    let metadata = json!({ "name": name, "annotations": { (compose::KEY_USER): "true" } });
    let user = json!({ "metadata": metadata, "spec": { "type": "WORKLOAD", "groups": arguments.group } });
    Ok(change::put(None, &change::read(Kind::User, &user)?))
}

/// Writes the rules of `--model` and `--service`, and returns their Service. They are the key's, so its User gains nothing.
async fn confine(cluster: &mut Cluster, arguments: &Arguments, key: &mut Credential) -> anyhow::Result<Option<String>> {
    if arguments.model.is_empty() && arguments.service.is_none() {
        return Ok(None);
    }
    let service = match Box::pin(grant::service(cluster, arguments)).await {
        Ok(service) => service,
        // An owner who has left the team out of the name finds no model, and the server's refusal says why.
        Err(error) => {
            let trial = change::send(cluster, vec![change::put(None, &key.clone().into())], true).await;
            return Err(trial.err().filter(|refusal| exit::of(refusal) == Exit::Denied).unwrap_or(error));
        }
    };
    let authorization = json!({ "inlinePolicies": [compose::model_key_policy(&service, &arguments.model)] });
    let document = json!({ "metadata": { "name": arguments.name }, "spec": { "authorization": authorization } });
    let spec = key.spec.get_or_insert_default();
    spec.authorization.get_or_insert_default().inline_policies =
        change::read(Kind::Credential, &document)?.inline_policies().to_vec();
    spec.without_roles = true;
    Ok(Some(service))
}

/// Returns the first token of a new key, and says where it works.
async fn finish(
    cluster: &mut Cluster,
    key: &Credential,
    service: Option<&str>,
    models: &[String],
) -> anyhow::Result<String> {
    let token = generate(cluster, key, None).await?;
    if let (Some(service), Some(metadata)) = (service, &key.metadata) {
        grant::rehearse(cluster, &metadata.name, service, models).await?;
        let url = super::service::url(cluster, service).await;
        output::note(&match models {
            [] => format!("the key is only for {url}, in the header `Authorization: Bearer KEY`"),
            _ => format!("the key is only for `{}`, at the base URL {url}/v1", models.join("`, `")),
        });
    }
    Ok(token)
}

async fn get(cluster: &mut Cluster, name: &str) -> anyhow::Result<Credential> {
    let options = GetOptions { name: name.to_owned(), ..Default::default() };
    cluster.core(async |core| core.get_credential(options.clone()).await).await
}

/// The existing key, with a new end if there is one.
async fn extend(cluster: &mut Cluster, name: &str, end: Option<Timestamp>) -> anyhow::Result<Credential> {
    let mut key = get(cluster, name).await?;
    keys::check(&key.clone().into())?;
    if end.is_none() {
        return Ok(key);
    }
    key.spec.get_or_insert_default().expires_at = end;
    cluster.core(async |core| core.update_credential(key.clone()).await).await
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
