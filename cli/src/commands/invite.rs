//! `invite`: a link with which a person registers a passkey and logs in.

use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use octelium_api::{
    Kind, Object,
    core::{
        Credential,
        credential::{Spec, spec::Type},
        credential_token,
    },
    login,
    meta::{CommonListOptions, ObjectReference},
    name::Derived,
    user::GetStatusRequest,
};

use super::create::{credential, named};
use crate::{
    exit::{self, Exit},
    kinds, names,
    output::{self, plain},
    pages, period,
    rpc::perhaps_done,
    session::Cluster,
    time,
};

/// How often a reset looks for what is left.
const ROUNDS_MAX: usize = 4;

/// Whom to invite.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name or address of a HUMAN User
    user: String,
    /// Also delete the User's Authenticators and Sessions, as after the loss of a passkey
    #[arg(long)]
    reset: bool,
    /// Expire after this time, such as 15minutes or 7days, or on this date
    #[arg(long, value_parser = period::expiry, value_name = "TIME", default_value = "24hours")]
    expire_in: Duration,
}

impl Arguments {
    /// Those of `invite USER`.
    pub(super) fn of(user: &str) -> Self {
        Self { user: user.to_owned(), reset: false, expire_in: Duration::from_secs(24 * 60 * 60) }
    }
}

/// Prints the link, which replaces the User's earlier ones.
///
/// # Errors
/// If the link couldn't work, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let user = &names::user(cluster, &arguments.user).await?;
    let Some(page) = cluster.login_page().await?.filter(|page| page.has_passkeys) else {
        bail!(
            "invitations need log-in by passkey: run \
             `octeliumctl set clusterconfig spec.authenticator.enablePasskeyLogin=true`"
        );
    };
    if let Some(Object::User(found)) = unless_denied(names::find(cluster, Kind::User, user).await)?
        && let Some(provider) = login::links(&found).first().map(login::provider_of)
    {
        bail!(
            "{user} logs in through `{provider}`, so an invitation wouldn't work. To replace a lost second factor, \
             delete what `octeliumctl get authenticator --user {user}` lists. To leave the provider, run \
             `octeliumctl update user {user} --unlink {provider}`"
        );
    }
    let earlier = unless_denied(owned(cluster, Kind::Credential, user).await)?;
    // Before anything is deleted, so that a refusal leaves the person as they were.
    let token = create(cluster, user, arguments.expire_in).await?;
    match earlier {
        Some(earlier) => delete(cluster, earlier.iter().filter(|object| is_invitation(object))).await?,
        None => output::warning("you may not list Credentials, so earlier invitations stay valid"),
    }
    if arguments.reset {
        Box::pin(reset(cluster, user)).await.context("the reset is incomplete; run the command again")?;
    }
    output::result(&format!("{}/invite#{}\n", plain(&page.public_url), plain(&token)))?;
    let life = time::span(arguments.expire_in);
    output::note(&format!("whoever opens this link within {life} can register one passkey and log in as {user}"));
    Ok(())
}

/// The right to create Credentials is enough to invite.
fn unless_denied<T>(read: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match read {
        Err(error) if exit::of(&error) == Exit::Denied => Ok(None),
        read => read.map(Some),
    }
}

fn is_invitation(object: &Object) -> bool {
    matches!(object, Object::Credential(Credential { spec: Some(spec), .. }) if spec.r#type() == Type::Invitation)
}

/// Returns the token of a new invitation.
async fn create(cluster: &mut Cluster, user: &str, expire_in: Duration) -> anyhow::Result<String> {
    let spec = Spec {
        r#type: Type::Invitation.into(),
        user: user.to_owned(),
        expires_at: Some((SystemTime::now() + expire_in).into()),
        ..Default::default()
    };
    let name = Derived::of(user).with(&format!("invitation-{}", credential::random()));
    let invitation = Credential { metadata: Some(named(&name)), spec: Some(spec), ..Default::default() };
    cluster.core(async |core| core.create_credential(invitation.clone()).await).await.map_err(perhaps_done)?;
    match credential::generate(cluster, ObjectReference { name, ..Default::default() }, false).await?.r#type {
        Some(credential_token::Type::AuthenticationToken(token)) => Ok(token.authentication_token),
        _ => bail!("the server answered without a token"),
    }
}

async fn reset(cluster: &mut Cluster, user: &str) -> anyhow::Result<()> {
    // People may reset themselves, and the Session that does it must last until the end.
    let status = unless_denied(cluster.user(async |user| user.get_status(GetStatusRequest {}).await).await)?;
    let own = status.and_then(|status| status.session?.metadata).unwrap_or_default().uid;
    // Until the Sessions are gone, they can add an Authenticator. Until those are gone, they can start a Session.
    for _ in 0..ROUNDS_MAX {
        let mut left = owned(cluster, Kind::Authenticator, user).await?;
        left.extend(owned(cluster, Kind::Session, user).await?.into_iter().filter(|session| session.uid() != own));
        if left.is_empty() {
            return Ok(());
        }
        delete(cluster, left.iter()).await?;
    }
    bail!("{user} keeps getting new Sessions or Authenticators; stop that with `octeliumctl lock user {user}`")
}

async fn owned(cluster: &mut Cluster, kind: Kind, user: &str) -> anyhow::Result<Vec<Object>> {
    let owner = ObjectReference { name: user.to_owned(), ..Default::default() };
    Ok(Box::pin(pages::all(cluster, kind, CommonListOptions::default(), Some(owner))).await?.items)
}

async fn delete(cluster: &mut Cluster, objects: impl Iterator<Item = &Object>) -> anyhow::Result<()> {
    for (kind, name) in objects.map(|object| (object.kind(), object.name())) {
        match cluster.core(async |core| kinds::delete(core, kind, name).await).await {
            Ok(()) => output::diagnostic(&format!("{kind} {name} deleted")),
            Err(error) if exit::of(&error) == Exit::NotFound => {}
            Err(error) => return Err(error.context(format!("cannot delete {kind} {name}"))),
        }
    }
    Ok(())
}
