//! `create key` for a personal key: one that acts as the caller, at Services of their choice.

use std::time::{Duration, SystemTime};

use anyhow::Context;
use octelium_api::{
    Kind,
    compose::key::{personal_keys_off, services_in_words},
    control::{CreatePersonalKeyRequest, CreatePersonalKeyResponse, OwnKey, permission::Answer},
    duration, name,
    user::GetStatusRequest,
};
use octelium_nouns::KEY;
use serde_json::json;

use super::{Arguments, EXPIRY};
use crate::{
    UsageError,
    commands::login,
    exit::{self, Exit},
    keys::own::{self, Person},
    kinds,
    output::{self, plain},
    period,
    rpc::{self, perhaps_done},
    session::Cluster,
};

/// The flags that it takes beside those of its expiry.
const FIELDS: [&str; 3] = ["service", "team", "payer"];
/// A new key is shown with so many snippets, and `describe key` has the others.
const SNIPPETS_MAX: usize = 2;

/// A flag that only other keys take.
fn foreign_flag(arguments: &Arguments) -> Option<&'static str> {
    let mut others = KEY.fields().map(|field| field.name).filter(|it| !FIELDS.contains(it) && !EXPIRY.contains(it));
    others.find(|field| arguments.has(field)).or(arguments.options.dry_run.is_set().then_some("dry-run"))
}

fn reason(error: &anyhow::Error) -> Option<&str> {
    error.downcast_ref::<rpc::Error>()?.reason()
}

/// Whether the caller is a key that administers nothing.
async fn is_plain_key(cluster: &mut Cluster) -> bool {
    let status = Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await;
    status.ok().and_then(|status| status.session?.status?.key).is_some_and(|key| !key.may_administer)
}

/// Whether the key is for no team, and for a Service that the caller may not read. So it is with the role `people`.
async fn is_service_unreadable(cluster: &mut Cluster, arguments: &Arguments) -> bool {
    let is_of_team = name::suffix(&arguments.name).is_some() || arguments.has("team");
    let Some(service) = arguments.list("service").first().filter(|_| !is_of_team) else { return false };
    let service = service.as_str();
    let found = Box::pin(cluster.core(async |core| kinds::get(core, Kind::Service, service).await)).await;
    found.is_err_and(|error| exit::of(&error) == Exit::Denied)
}

/// Makes a personal key if the caller has asked for one, or may create no other of this name. Returns whether it has.
pub(super) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<bool> {
    let foreign = foreign_flag(arguments);
    if arguments.personal {
        if let Some(flag) = foreign {
            return Err(UsageError(format!("--{flag} doesn't apply to a personal key")).into());
        }
        return create(cluster, arguments).await.map(|()| true);
    }

    let is_valid = name::violation(Kind::Credential, &arguments.name).is_none();
    let questions = [("create", ""), ("create", if is_valid { arguments.name.as_str() } else { "" })];
    let has_expiry = EXPIRY.iter().any(|field| arguments.has(field));
    let Some(person) = Person::of(cluster, &questions).await else {
        // It would first be asked for an expiry, and only then be refused.
        if !has_expiry && is_plain_key(cluster).await {
            let text = "a key can't make keys: unset OCTELIUM_ACCESS_TOKEN, and log in with `octeliumctl login`";
            return Err(exit::Error::new(Exit::Denied, text).into());
        }
        return Ok(false);
    };
    if person.is_ordinary() {
        if let Some(flag) = foreign {
            let text = format!(
                "--{flag} doesn't apply to a personal key, and you may create no other: pass only --service, --team, --payer \
                 and --expire-in, or ask an administrator to run this command"
            );
            return Err(exit::Error::new(Exit::Denied, text).into());
        }
        return create(cluster, arguments).await.map(|()| true);
    }
    if foreign.is_some() {
        return Ok(false);
    }

    // The keys that a team's owner may create end with the team's name.
    let is_beyond_rights = match person.answers.as_slice() {
        [Answer::Sometimes, Answer::No] => name::suffix(&arguments.name).is_none(),
        [Answer::Sometimes, _] => !is_valid || is_service_unreadable(cluster, arguments).await,
        _ => false,
    };
    if !is_beyond_rights {
        if !has_expiry {
            output::note("for a key that acts as you, add --personal");
        }
        return Ok(false);
    }
    match create(cluster, arguments).await {
        // The other way's refusal says how to name a key of the team.
        Err(error) if reason(&error) == Some("NOT_OFFERED") => {
            output::note(&personal_keys_off());
            Ok(false)
        }
        done => done.map(|()| true),
    }
}

/// How long the flags want it to last.
fn life(arguments: &Arguments) -> Result<Option<Duration>, UsageError> {
    let Some(text) = EXPIRY.iter().find_map(|field| arguments.fields.0.input.one(field)) else { return Ok(None) };
    if let Some(span) = duration::parse(text) {
        return Ok(Some(span));
    }
    let end = period::future(text).ok().and_then(|end| SystemTime::try_from(end).ok());
    let left = end.and_then(|end| end.duration_since(SystemTime::now()).ok());
    left.map(Some).ok_or_else(|| UsageError(format!("--expire-at: {text} is not in the future")))
}

async fn create(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let one = |field: &str| arguments.fields.0.input.one(field).unwrap_or_default().to_owned();
    let request = CreatePersonalKeyRequest {
        name: arguments.name.clone(),
        services: arguments.list("service").to_vec(),
        team: one("team"),
        payer: one("payer"),
        duration: life(arguments)?.map(duration::from_std),
    };
    let made = match send(cluster, &request).await {
        Err(error) if reason(&error) == Some("PROOF_NEEDED") => {
            Box::pin(login::confirm(cluster, error)).await?;
            send(cluster, &request).await
        }
        made => made,
    };
    let CreatePersonalKeyResponse { key, token } = made.map_err(perhaps_done)?;
    let key = key.context("the response lacks the key")?;
    let end = key.expires_at.map(|end| prost_types::Timestamp { nanos: 0, ..end }).unwrap_or_default();

    if let Some(format) = arguments.options.out {
        // The key must be shown even if this can't be read.
        let status = Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await;
        let user = status.ok().and_then(|status| status.user?.metadata).unwrap_or_default().name;
        let document = json!({"name": key.name, "credential": key.credential, "user": user, "key": token, "expiresAt": end.to_string()});
        return Ok(output::result(&output::document(&document, format)?)?);
    }

    let services = key.access.as_ref().map(|access| services_in_words(&access.services)).unwrap_or_default();
    output::note(&format!(
        "your personal key `{}` acts as you at {services} until {end}, and is shown only once",
        key.name
    ));
    output::result(&format!("{}\n", plain(&token)))?;
    explain(cluster, &key);
    Ok(())
}

async fn send(cluster: &mut Cluster, request: &CreatePersonalKeyRequest) -> anyhow::Result<CreatePersonalKeyResponse> {
    Box::pin(cluster.control(async |control| control.create_personal_key(request.clone()).await)).await
}

/// Prints the lines for an SDK. They go to stderr, which often ends up in a log, so they don't repeat the key.
fn explain(cluster: &Cluster, key: &OwnKey) {
    if key.snippets.is_empty() {
        return output::note("send it in the header `Authorization: Bearer KEY`");
    }
    output::diagnostic(&format!(
        "\nPut it into the variable GW_KEY, with `export GW_KEY=…`. Then:\n{}",
        own::lines(key.snippets.iter().take(SNIPPETS_MAX))
    ));
    if let Some(ca) = &cluster.settings().ca_file {
        let ca = ca.display();
        output::note(&format!(
            "if a program doesn't trust the gateway, set SSL_CERT_FILE or NODE_EXTRA_CA_CERTS to {ca}"
        ));
    }
    if key.snippets.len() > SNIPPETS_MAX {
        let is_one_word = name::is_plain(&key.name);
        let name = if is_one_word { &key.name } else { &key.credential };
        output::note(&format!("`octeliumctl describe key {name} --mine` has the lines for other SDKs and agents"));
    }
}
