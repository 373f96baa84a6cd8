//! Decides whether a node with an empty data directory may bootstrap a cluster. Its disk may just not be mounted: then its
//! cluster exists, answers, and tries to reach it.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use octelium_consensus::spawn::boxed;
use octelium_proxy::upstream::forward::tls::Unverified;
use rustls::{
    ClientConfig, crypto::aws_lc_rs::default_provider, pki_types::ServerName, server::Acceptor, version::TLS13,
};
use tokio::{
    net::{TcpListener, TcpStream, lookup_host},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::authority::{cluster_of, member_of};
use crate::{
    config::{Clustered, Config},
    data_dir,
    startup::StartupStage,
};

/// An existing cluster is found within this time: its leader keeps trying to reach each of its nodes, and seeds answer.
const SHOWN_WITHIN: Duration = Duration::from_secs(3);
/// For one seed: looking up, connecting and shaking hands.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const AGAIN_AFTER: Duration = Duration::from_millis(300);
/// Of one seed, which may be the name of many nodes.
const ADDRESSES_MAX: usize = 16;
/// Connections at once whose first TLS message is awaited.
const CALLERS_MAX: usize = 32;
/// The data directory is looked at this often while the node waits.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Returns once this node may go on: to found a cluster (`false`), or with the data that was missing and is there now (`true`). `waiting` is
/// told what it waits for.
///
/// # Errors
/// If the cluster's address can't be used, or what appears in the data directory lacks a part.
pub(crate) async fn permit(config: &Config, startup: &StartupStage) -> Result<bool> {
    let directory = config.data_dir.display();
    let reason = match (&config.cluster, config.new_cluster) {
        // It joins, or ends with the reason.
        (Some(Clustered { join: Some(_), .. }), _) => return Ok(false),
        (_, false) => format!(
            "{directory} is empty, and newCluster is false: mount this node's data there, or start it with --join, or, if this is to be the first node of a new \
             cluster, without newCluster"
        ),
        (None, true) => return Ok(false),
        (Some(cluster), true) => match find_cluster(cluster).await? {
            None => return Ok(false),
            Some(found) => format!(
                "{directory} is empty, and {found}: no other cluster is made. If this node belongs to it, mount its data there; if that is lost, take the node out \
                 with `octeliumctl delete node`; a new node joins with --join and a token of `octelium-node token create`"
            ),
        },
    };
    tracing::error!("this node waits: {reason}");
    startup.set(reason);
    wait_for_data(&config.data_dir).await?;
    tracing::info!("{directory} has data now: the start continues");
    startup.set(StartupStage::LOADING);
    Ok(true)
}

async fn wait_for_data(data_dir: &Path) -> Result<()> {
    while !data_dir::belongs_to_cluster(data_dir)? {
        sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Looks for a cluster that this node belongs to, or could join: a sentence about it.
async fn find_cluster(cluster: &Clustered) -> Result<Option<String>> {
    // Nobody can know a port that is chosen at the start.
    let is_known = cluster.listen.port() != 0;
    if cluster.gossip_seeds.is_empty() && !is_known {
        return Ok(None);
    }
    let listener = TcpListener::bind(cluster.listen).await;
    let listener = listener.with_context(|| format!("clusterListen: listening on {}", cluster.listen))?;
    let evidence = async {
        tokio::select! {
            found = wait_for_caller(&listener) => found,
            found = wait_for_answer(&cluster.gossip_seeds) => found,
        }
    };
    Ok(timeout(SHOWN_WITHIN, evidence).await.ok())
}

/// Waits until a node connects that expects another node of its cluster at this address. The first TLS message says
/// which.
async fn wait_for_caller(listener: &TcpListener) -> String {
    let mut callers = JoinSet::new();
    loop {
        tokio::select! {
            Ok((stream, _)) = listener.accept(), if callers.len() < CALLERS_MAX => {
                callers.spawn(boxed(timeout(ANSWER_WITHIN, sought_node(stream))));
            }
            Some(caller) = callers.join_next() => if let Ok(Ok(Some((node, cluster)))) = caller {
                return format!("cluster {cluster} looks for its node {node} at this address");
            },
            else => sleep(AGAIN_AFTER).await,
        }
    }
}

async fn sought_node(stream: TcpStream) -> Option<(String, String)> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await.ok()?;
    member_of(hello.client_hello().server_name()?)
}

/// Waits until a node answers at one of these places.
async fn wait_for_answer(seeds: &[String]) -> String {
    if seeds.is_empty() {
        return std::future::pending().await;
    }
    loop {
        let mut asking: JoinSet<_> = seeds.iter().cloned().map(|seed| timeout(ANSWER_WITHIN, probe(seed))).collect();
        while let Some(answer) = asking.join_next().await {
            if let Ok(Ok(Some(found))) = answer {
                return found;
            }
        }
        sleep(AGAIN_AFTER).await;
    }
}

async fn probe(seed: String) -> Option<String> {
    let mut asking = JoinSet::new();
    for address in lookup_host(&seed).await.ok()?.take(ADDRESSES_MAX) {
        asking.spawn(async move {
            let stream = TcpStream::connect(address).await.ok()?;
            // A node that is itself looking for a cluster, this one included, closes connections that ask for this
            // name.
            let name = ServerName::try_from("any.nodes.octelium.internal").ok()?;
            let stream = TlsConnector::from(probe_config().ok()?).connect(name, stream).await.ok()?;
            cluster_of(stream.get_ref().1.peer_certificates()?.first()?)
        });
    }
    while let Some(answer) = asking.join_next().await {
        if let Ok(Some(cluster)) = answer {
            return Some(format!("cluster {cluster} answers at {seed}"));
        }
    }
    None
}

/// Accepts any certificate: a probe sends nothing, and believes nothing of the answer but that somebody is there.
fn probe_config() -> Result<Arc<ClientConfig>> {
    let provider = Arc::new(default_provider());
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])?
        .dangerous() // see above
        .with_custom_certificate_verifier(Arc::new(Unverified(provider)))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}
