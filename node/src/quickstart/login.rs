//! The quickstart's log-in for people: passkeys, a protected page, and an invitation for the User `admin`.

use std::{fs, path::Path, time::Duration};

use anyhow::{Result, bail};
use octelium_api::{
    Kind, Object,
    clients::octelium::api::main::core::v1::main_service_client::MainServiceClient,
    compose::key::SWITCH_ON,
    core::{ClusterConfig, Credential, GenerateCredentialTokenRequest, credential, credential_token},
    meta::{Metadata, ObjectReference},
    name,
};
use octelium_control::login::Logins;
use prost_types::Timestamp;

use super::{DOMAIN, apply, as_root, parse, stored, write_private};
use crate::node::Node;

const FILE: (&str, &str) = ("docs/quickstart/4-login.yaml", include_str!("../../../docs/quickstart/4-login.yaml"));
pub const USER: &str = "admin";
const PAGE: &str = "welcome";
const CREDENTIAL: &str = "admin-invitation";
const INVITATION_LIFE: Duration = Duration::from_secs(24 * 60 * 60);
/// A file in the client's home with the ID of the invitation's token and the token, so that a second start can show it.
const INVITATION: &str = "admin-invitation.txt";

/// The last lines of a ClusterConfig's `spec` that replaces the quickstart's.
pub const SETTING: &str = if Logins::HAS_PASSKEYS { "  authenticator:\n    enablePasskeyLogin: true\n" } else { "" };

fn named(name: &str) -> Option<Metadata> {
    Some(Metadata { name: name.to_owned(), ..Metadata::default() })
}

/// Sets it up in a new cluster. Returns how many resources that made.
pub(crate) async fn create(node: &Node, home: &Path) -> Result<usize> {
    if !Logins::HAS_PASSKEYS {
        return Ok(0);
    }
    let mut spec = octelium_actors::login::settings(&node.control.watch().borrow()).cloned().unwrap_or_default();
    spec.authenticator.get_or_insert_default().enable_passkey_login = true;
    let settings = ClusterConfig { metadata: named(name::CLUSTER_CONFIG), spec: Some(spec), ..Default::default() };
    apply(node, &[settings.into()]).await?;

    let end = node.control.logins().now_unix() + INVITATION_LIFE.as_secs().cast_signed();
    let spec = credential::Spec {
        r#type: credential::spec::Type::Invitation.into(),
        user: USER.to_owned(),
        expires_at: Some(Timestamp { seconds: end, nanos: 0 }),
        ..Default::default()
    };
    let mut objects: Vec<_> = parse(FILE.0, FILE.1)?.into_iter().map(|document| document.object).collect();
    objects.push(Credential { metadata: named(CREDENTIAL), spec: Some(spec), ..Default::default() }.into());
    let made = apply(node, &objects).await?;

    let credential_ref = Some(ObjectReference { name: CREDENTIAL.to_owned(), ..Default::default() });
    let generate = as_root(GenerateCredentialTokenRequest { credential_ref });
    let token = MainServiceClient::new(node.control.grpc()).generate_credential_token(generate).await?.into_inner();
    let (Some(credential_token::Type::AuthenticationToken(token)), Some(id)) = (token.r#type, token_id(node)) else {
        bail!("the invitation has no token")
    };
    write_private(&home.join(INVITATION), &format!("{id} {}", token.authentication_token))?;
    Ok(made)
}

/// That of the invitation, unless it is used, deleted or expired.
fn token_id(node: &Node) -> Option<String> {
    let stored = stored(node, Kind::Credential, CREDENTIAL)?;
    let Object::Credential(Credential { spec: Some(spec), status: Some(status), .. }) = &stored.object else {
        return None;
    };
    (node.control.logins().now_unix() < spec.expires_at?.seconds).then(|| status.token_id.clone())
}

/// What to print, as comments, since people paste the lines above it. It is empty if the user has turned the log-in
/// off, or if the data is older than it: that CA has no name constraint.
pub fn explain(node: &Node, home: &Path, port: u16) -> String {
    let is_on = node.control.logins().has_passkey_login() && stored(node, Kind::User, USER).is_some();
    let Some(saved) = fs::read_to_string(home.join(INVITATION)).ok().filter(|_| is_on) else { return String::new() };
    let invitation = match saved.split_once(' ').filter(|(id, _)| token_id(node).as_deref() == Some(*id)) {
        Some((_, token)) => format!("https://{DOMAIN}:{port}/invite#{token}"),
        None => format!("the link that `octeliumctl invite {USER}` prints"),
    };
    let page = match stored(node, Kind::Service, &format!("{PAGE}.default")) {
        Some(_) => format!("https://{PAGE}.{DOMAIN}:{port}"),
        None => format!("https://{DOMAIN}:{port}"),
    };
    format!(
        "  # have your browser trust {ca}, which is valid only under localhost{command}
  # to log in to {page} as {USER}, create a passkey at
  #   {invitation}
",
        ca = node.ca_file.display(),
        command = import_command(&node.ca_file).unwrap_or_default(),
    )
}

/// What to print while they are off, as a comment too.
pub fn offer_personal_keys(node: &Node) -> String {
    match node.control.logins().personal_key_life() {
        Some(_) => String::new(),
        None => format!("  # to let people make their own keys: {SWITCH_ON}\n"),
    }
}

/// For Chrome on Linux, if it has made its database. Making one in the older place would hide that in the newer.
fn import_command(ca: &Path) -> Option<String> {
    let home = std::env::home_dir()?;
    let database = [".pki/nssdb", ".local/share/pki/nssdb"].into_iter().find(|path| home.join(path).is_dir())?;
    let arguments = format!("-d \"sql:$HOME/{database}\" -A -t C,, -n {DOMAIN} -i '{}'", ca.display());
    Some(format!("\n  #   for Chrome: certutil {arguments}"))
}
