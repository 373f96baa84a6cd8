//! Obtains and renews certificates by ACME (RFC 8555). Only the leader orders. What an order has come to is in the replicated
//! state, so any node answers its challenge and the next leader resumes it.

mod account;
pub mod challenge;
pub(super) mod context;
mod dns;
mod failure;
mod order;
pub(super) mod progress;
pub(super) mod schedule;
mod scheduler;
pub(super) mod subject;
mod transport;

use std::{fs, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use octelium_api::{
    backoff::Backoff,
    core::{cluster_config::spec::Acme, service::spec::config::Tls},
};
use octelium_consensus::{Replica, tick};
use octelium_control::{
    Control,
    certificates::{Edit, PROGRESS_PREFIX},
};
use octelium_http1::PoolLimits;
use octelium_proxy::upstream::forward::egress::Egress;

use self::{
    challenge::Method,
    context::{Context, Settings},
    scheduler::Scheduler,
};
use super::{configured::ConfiguredCertificates, pem};
use crate::config::Config;

/// How often the leader looks whether ACME was turned on.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The most keys or Secrets that one change deletes.
const DELETED_AT_ONCE_MAX: usize = 1000;

/// What this node contributes.
#[derive(Clone)]
pub struct Controller {
    certificates: Arc<ConfiguredCertificates>,
    /// Its own settings.
    own: Option<Acme>,
    /// The challenges that its listeners can answer, the preferred one first. The other nodes are taken to be alike.
    methods: Vec<Method>,
    egress: Egress,
    pool: PoolLimits,
}

/// A node's `acme…` settings, in the form of the ClusterConfig's.
///
/// # Errors
/// If `acmeCaFile` can't be used.
pub fn of_node(config: &Config) -> Result<Option<Acme>> {
    let Some(settings) = &config.acme else { return Ok(None) };
    let trusted = settings.ca_file.as_ref().map(|file| {
        let bytes = fs::read(file).with_context(|| format!("acmeCaFile: reading {}", file.display()))?;
        pem::authorities(file, &bytes).context("acmeCaFile")
    });
    Ok(Some(Acme {
        email: settings.email.clone(),
        agree_to_terms: true,
        directory_url: settings.directory.clone(),
        tls: trusted.transpose()?.map(|pem| Tls { trusted_c_as: vec![pem], ..Tls::default() }),
        ..Acme::default()
    }))
}

impl Controller {
    /// # Errors
    /// Those of [`of_node`].
    pub fn new(config: &Config, certificates: Arc<ConfiguredCertificates>) -> Result<Self> {
        let has_http = config.listen.iter().any(|listen| !listen.is_tls && listen.service.is_none());
        let has_tls = config.listen.iter().any(|listen| listen.is_tls);
        let methods = [(has_tls || !has_http).then_some(Method::TlsAlpn), has_http.then_some(Method::Http)];
        Ok(Self {
            certificates,
            own: of_node(config)?,
            methods: methods.into_iter().flatten().collect(),
            egress: config.egress.clone(),
            pool: config.pool.clone(),
        })
    }

    /// Stores this node's settings, so that they hold whichever node leads.
    pub async fn announce(&self, control: &Control) {
        let mut backoff = Backoff::default();
        while let Err(error) = control.announce_acme(self.own.as_ref()).await {
            tracing::warn!(%error, "this node's settings for ACME can't be stored now");
            tokio::time::sleep(backoff.pause()).await;
        }
    }

    /// Orders and renews until it is dropped. Only the leader runs this.
    pub async fn run(self, replica: Replica, control: Control) {
        loop {
            let state = replica.state();
            if let Some(settings) = Settings::of(&control, &state) {
                drop(state);
                let context =
                    Context { node: self.clone(), replica: replica.clone(), control: control.clone(), settings };
                Box::pin(Scheduler::new(context).run()).await;
                continue;
            }
            let left: Vec<_> =
                state.key_names(PROGRESS_PREFIX).take(DELETED_AT_ONCE_MAX).map(Edit::DeleteKey).collect();
            if !left.is_empty() {
                control.change_certificates(&left).await.ok(); // repeated while they are there
            }
            tick::sleep(CHECK_EVERY).await;
        }
    }
}
