//! How a new node joins the cluster: it presents a token, which works once, and gets the keys that every node has.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::Full;
use octelium_consensus::{Level, Member, Replica};
use octelium_control::{
    Control, key_rotation,
    nodes::{CA_CERTIFICATE, CA_KEY, CA_OTHER, CLUSTER_ID},
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use zeroize::Zeroizing;

use super::{
    authority::{Identity, any_server_name},
    files,
    link::{connect, exchange},
    tls,
};
use crate::join_token::{Invitation, JoinToken};

/// A request to join is no longer.
pub(super) const REQUEST_BYTES_MAX: usize = 4 << 10;
const JOIN_WITHIN: Duration = Duration::from_secs(30);
/// A joining node's level. It is a header, because 0.3.0 refuses unknown fields in the request.
const LEVEL: &str = "octelium-level";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct JoinRequest {
    token_id: String,
    #[serde(with = "super::wiped")]
    secret: Zeroizing<String>,
    node_id: String,
    address: String,
    domain: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct JoinResponse {
    /// The text of the file with the sealing key.
    #[serde(with = "super::wiped")]
    sealing_key: Zeroizing<String>,
    #[serde(with = "super::wiped")]
    ca_key: Zeroizing<String>,
    ca_certificate: String,
}

/// Makes join tokens, and admits the nodes that present them.
pub struct JoinHandler {
    /// Knows the tokens and opens keys.
    pub control: Control,
    /// The cluster that its tokens name.
    pub cluster: Uuid,
}

impl JoinHandler {
    /// A new token.
    ///
    /// # Errors
    /// If it can't be kept.
    pub async fn create(&self, ttl: Duration) -> Result<Zeroizing<String>> {
        self.check_no_rotation()?;
        let ca_digest = ca_digest(&self.control).context("the nodes' CA can't be opened")?;
        let token = JoinToken::generate(self.cluster, ca_digest)?;
        self.control.add_join_token(&token.name(), &JoinToken::digest(&*token.secret), ttl).await?;
        Ok(token.reveal())
    }

    /// Answers a request to join.
    ///
    /// # Errors
    /// Why the node isn't taken in.
    pub(super) async fn take_in(&self, replica: &Replica, level: Level, request: &[u8]) -> Result<Vec<u8>> {
        let asked: JoinRequest =
            serde_json::from_slice(request).map_err(|_| anyhow!("the request to join can't be read"))?;
        let is_name = asked.token_id.len() == 16 && asked.token_id.bytes().all(|byte| byte.is_ascii_hexdigit());
        let node = u64::from_str_radix(&asked.node_id, 16).ok().filter(|node| *node != 0);
        let (Some(node), true) = (node, is_name) else { bail!("the request to join can't be read") };
        let secret = Zeroizing::new(from_hex(&asked.secret).context("the request to join can't be read")?);
        // Before the token is used up.
        self.check_open_to(level)?;
        self.control.take_join_token(&asked.token_id, &JoinToken::digest(&secret)).await?;
        self.check(replica, node, level, &asked.address, &asked.domain)?;
        self.admit(replica, node, level, &asked.address).await
    }

    /// A node that joins gets the keys that are being replaced, and their successors.
    fn check_no_rotation(&self) -> Result<()> {
        if key_rotation::is_under_way(&self.control.watch().borrow()) {
            bail!("no node can join while keys are rotated: see `octeliumctl rotate cluster --status`");
        }
        Ok(())
    }

    fn check_open_to(&self, level: Level) -> Result<()> {
        let needed = self.control.watch().borrow().level();
        if level < needed {
            bail!("this cluster uses features that the node's version lacks: upgrade the node");
        }
        self.check_no_rotation()
    }

    /// Checks that the node fits this cluster. Only an authenticated caller may learn why it doesn't.
    pub(crate) fn check(&self, replica: &Replica, node: u64, level: Level, address: &str, domain: &str) -> Result<()> {
        self.check_open_to(level)?;
        if domain != self.control.domain() {
            bail!("this cluster serves the domain `{}`, the node `{domain}`", self.control.domain());
        }
        // A node that was admitted but never got the answer may ask again.
        let knows_it = |member: &Member| member.id == node && (member.is_voter || member.address != address);
        if replica.known_members().iter().any(knows_it) {
            bail!(
                "node {node:016x} is a member already: if its data directory is whole, start it without --join; if not, take it out with `octeliumctl delete \
                 node {node:016x}` and give it an empty one"
            );
        }
        Ok(())
    }

    /// Adds an authenticated node as a learner. Returns the answer with its keys.
    pub(crate) async fn admit(&self, replica: &Replica, node: u64, level: Level, address: &str) -> Result<Vec<u8>> {
        let open = |name: &str| self.control.open_key(name).ok_or_else(|| anyhow!("the key `{name}` can't be opened"));
        let text =
            |bytes: Zeroizing<Vec<u8>>| Ok::<_, anyhow::Error>(Zeroizing::new(std::str::from_utf8(&bytes)?.to_owned()));
        let given = JoinResponse {
            sealing_key: self.control.reveal_sealing_key(),
            ca_key: text(open(CA_KEY)?)?,
            ca_certificate: text(open(CA_CERTIFICATE)?)?.to_string(),
        };
        replica.add_member(node, address).await?;
        // A rotation that has started meanwhile may not wait for it, and the level may have risen.
        if let Err(error) = self.check_open_to(level) {
            replica.remove_member(node).await?;
            return Err(error);
        }
        tracing::info!(node = %format!("{node:016x}"), address, "a node has joined");
        Ok(serde_json::to_vec(&given)?)
    }
}

/// The level of the node that asks to join. Releases up to 0.3.0 don't tell it.
pub(super) fn level_in(headers: &HeaderMap) -> Level {
    headers.get(LEVEL).and_then(|level| level.to_str().ok()?.parse().ok()).map_or(Level::ROTATION, Level)
}

/// What a new node gets.
pub struct Joined {
    pub identity: Identity,
    /// The text of the file with the sealing key.
    pub sealing_key: Zeroizing<String>,
}

impl Joined {
    /// Reads the answer to a request to join, and makes the node's certificate.
    pub(crate) fn read(answer: &[u8], cluster: Uuid, ca_digest: [u8; 32], node: u64) -> Result<Self> {
        let given: JoinResponse =
            serde_json::from_slice(answer).context("reading the answer to the request to join")?;
        let (key, certificate) = (given.ca_key.as_bytes(), given.ca_certificate.as_bytes());
        let identity = Identity::issue(cluster.to_string().as_bytes(), key, certificate, node, None)?;
        if tls::digest_of(&identity.ca) != ca_digest {
            bail!("the cluster's CA differs from the expected one");
        }
        Ok(Self { identity: Identity { has_joined: true, ..identity }, sealing_key: given.sealing_key })
    }

    /// Makes the data directory that of a member.
    pub(crate) fn save(&self, data_dir: &Path, key_file: &octelium_consensus::seal::KeyFile) -> Result<()> {
        let sealing = key_file.store(&self.sealing_key)?;
        files::save(data_dir, &self.identity, &sealing)?;
        tracing::info!(cluster = %self.identity.cluster, node = %format!("{:016x}", self.identity.node), "joined");
        Ok(())
    }
}

/// Asks a node of the cluster to take this one in.
///
/// # Errors
/// If it can't be reached, isn't of the token's cluster, or refuses.
pub(crate) async fn ask(invitation: &Invitation, node: u64, address: &str, domain: &str) -> Result<Joined> {
    let token = &invitation.token;
    let asked = JoinRequest {
        token_id: token.name(),
        secret: Zeroizing::new(token.secret.iter().map(|byte| format!("{byte:02x}")).collect()),
        node_id: format!("{node:016x}"),
        address: address.to_owned(),
        domain: domain.to_owned(),
    };
    let answer = call(token.cluster, token.ca_digest, &invitation.address, "join", serde_json::to_vec(&asked)?).await?;
    Joined::read(&answer, token.cluster, token.ca_digest, node)
}

/// One request as a stranger. It is sent only to a node of the authority that has this digest.
pub(crate) async fn call(
    cluster: Uuid,
    ca_digest: [u8; 32],
    address: &str,
    path: &str,
    body: Vec<u8>,
) -> Result<Bytes> {
    let request = Request::post(format!("https://node/{path}"))
        .header(LEVEL, Level::CURRENT.0)
        .body(Full::new(Bytes::from(body)))?;
    let config = tls::joining(ca_digest)?;
    let answer = Box::pin(async {
        let mut sender = connect(config, address, any_server_name(cluster)).await?;
        exchange(&mut sender, request).await
    });
    tokio::time::timeout(JOIN_WITHIN, answer)
        .await
        .map_err(|_| anyhow!("no answer within {JOIN_WITHIN:?}"))
        .and_then(|answer| answer)
        .with_context(|| format!("joining at {address}"))
}

/// A new identity of this node from the cluster's keys, which `open` opens; `None` if there are none yet.
///
/// # Errors
/// If they can't be used.
pub fn renew(open: impl Fn(&str) -> Option<Zeroizing<Vec<u8>>>, node: u64) -> Result<Option<Identity>> {
    let keys = (open(CLUSTER_ID), open(CA_KEY), open(CA_CERTIFICATE));
    let (Some(id), Some(key), Some(certificate)) = keys else { return Ok(None) };
    let other_ca = open(CA_OTHER).map(|pem| CertificateDer::from_pem_slice(&pem)).transpose()?;
    let identity = Identity::issue(&id, &key, &certificate, node, octelium_control::recorded_unix(open))?;
    Ok(Some(Identity { other_ca, ..identity }))
}

/// The digest of the CA that signs the nodes' certificates now.
pub(crate) fn ca_digest(control: &Control) -> Option<[u8; 32]> {
    Some(tls::digest_of(&CertificateDer::from_pem_slice(&control.open_key(CA_CERTIFICATE)?).ok()?))
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let is_hex = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| (0..text.len()).step_by(2).filter_map(|at| u8::from_str_radix(&text[at..at + 2], 16).ok()).collect())
}
