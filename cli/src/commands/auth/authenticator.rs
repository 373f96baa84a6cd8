//! Authenticators: second factors, which their owner makes and passes.

use octelium_api::{
    auth::{
        AuthenticateAuthenticatorBeginRequest, Authenticator, AuthenticatorList, CreateAuthenticatorRequest,
        ListAuthenticatorOptions, authenticate_authenticator_begin_response::challenge_request::Type as Challenge,
        authenticator::status::Type,
    },
    manifest,
    meta::{DeleteOptions, GetOptions},
};
use serde_json::json;

use super::totp;
use crate::{
    exit::{self, Exit},
    output::{self, Format, plain},
    rpc::perhaps_done,
    session::Cluster,
    table,
};

const PAGES_MAX: u32 = 100;

/// Makes one.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn create(
    cluster: &mut Cluster,
    r#type: Type,
    display_name: &str,
    out: Option<Format>,
) -> anyhow::Result<()> {
    let created = add(cluster, r#type, display_name).await?;
    let text = match out {
        Some(format) => document(&created, format)?,
        None => format!("Authenticator `{}` successfully created\n", plain(name(&created))),
    };
    Ok(output::result(&text)?)
}

/// Creates and registers one.
///
/// # Errors
/// If the code is wrong, or the server refuses.
pub(crate) async fn add(cluster: &mut Cluster, r#type: Type, display_name: &str) -> anyhow::Result<Authenticator> {
    let request = CreateAuthenticatorRequest { r#type: r#type.into(), display_name: display_name.to_owned() };
    let mut created = cluster.auth(async |auth| auth.create_authenticator(request.clone()).await).await?;
    if let Err(error) = Box::pin(totp::register(cluster, name(&created))).await {
        // If this fails, the server removes it within an hour.
        delete(cluster, name(&created)).await.ok();
        return Err(error);
    }
    created.status.get_or_insert_default().is_registered = true;
    Ok(created)
}

/// Shows one.
///
/// # Errors
/// If there is none of this name, or the server refuses.
pub(crate) async fn show(cluster: &mut Cluster, name: &str, format: Format) -> anyhow::Result<()> {
    let options = GetOptions { name: name.to_owned(), ..Default::default() };
    let found = cluster.auth(async |auth| auth.get_authenticator(options.clone()).await).await?;
    Ok(output::result(&document(&found, format)?)?)
}

/// Shows all of them.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn list(cluster: &mut Cluster, out: Option<Format>) -> anyhow::Result<()> {
    let mut all: Vec<Authenticator> = Vec::new();
    for page in 0..PAGES_MAX {
        let options = ListAuthenticatorOptions { page, ..Default::default() };
        let AuthenticatorList { items, list_response_meta, .. } =
            cluster.auth(async |auth| auth.list_authenticator(options).await).await?;
        all.extend(items);
        if !list_response_meta.is_some_and(|meta| meta.has_more) {
            break;
        }
    }
    let text = match out {
        Some(format) => {
            let items: Vec<_> = all.iter().map(manifest::message_to_json).collect();
            output::document(&json!({ "kind": "AuthenticatorList", "items": items }), format)?
        }
        None if all.is_empty() => "no Authenticator found\n".to_owned(),
        None => table::text(&["Name", "Display Name", "Type"], all.iter().map(row).collect()),
    };
    Ok(output::result(&text)?)
}

/// Deletes one.
///
/// # Errors
/// If there is none of this name, or the server refuses.
pub(crate) async fn delete(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    let options = DeleteOptions { name: name.to_owned(), ..Default::default() };
    let deleted = cluster.auth(async |auth| auth.delete_authenticator(options.clone()).await).await;
    deleted.map(|_| ()).map_err(perhaps_done)
}

/// Passes one now; the Session goes on with the tokens that this gives.
///
/// # Errors
/// If it can't be passed in a terminal, the code is wrong, or the server refuses.
pub(crate) async fn pass(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    let request = AuthenticateAuthenticatorBeginRequest { authenticator_ref: totp::reference(name) };
    let begun = cluster.auth(async |auth| auth.authenticate_authenticator_begin(request.clone()).await).await?;
    let what = match begun.challenge_request.and_then(|challenge| challenge.r#type) {
        Some(Challenge::Totp(_)) => None,
        Some(Challenge::Fido(_)) => Some("is a FIDO key, which only a browser can ask"),
        Some(Challenge::Tpm(_)) => Some("is a TPM, which this program can't ask"),
        None => Some("has a kind of challenge that this program doesn't know"),
    };
    if let Some(what) = what {
        return Err(exit::Error::new(Exit::Failed, format!("the Authenticator {name} {what}")).into());
    }
    totp::show(cluster, name).await?;
    Ok(output::result(&format!("Passed Authenticator {}\n", plain(name)))?)
}

/// Its name.
pub fn name(authenticator: &Authenticator) -> &str {
    authenticator.metadata.as_ref().map_or("", |metadata| &metadata.name)
}

fn row(authenticator: &Authenticator) -> Vec<String> {
    let display_name = authenticator.spec.as_ref().map_or("", |spec| &spec.display_name);
    let r#type = authenticator.status.as_ref().map_or(Type::Unknown, |status| status.r#type());
    let r#type = if r#type == Type::Unknown { "" } else { r#type.as_str_name() };
    vec![name(authenticator).to_owned(), display_name.to_owned(), r#type.to_owned()]
}

fn document(authenticator: &Authenticator, format: Format) -> anyhow::Result<String> {
    match format {
        Format::Json => output::document(&manifest::message_to_json(authenticator), format),
        Format::Yaml => Ok(manifest::message_to_yaml(authenticator)),
    }
}
