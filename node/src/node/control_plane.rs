//! The third stage of a start: the control plane. The cluster's first start makes its CA and the token of `root`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Result, anyhow};
use octelium_control::{Control, Hooks, callers_ca};
use octelium_http::memory;
use octelium_proxy::{
    identity::view_age::ViewAge,
    llm::{content, conversations::Conversations},
    mcp,
    rehearsal::Offline,
};
use parking_lot::Mutex;

use super::{
    authorities::Authorities,
    catch_up::{self, Announcement},
    claim::Claimed,
    content::Content,
    replicate::Replicated,
};
use crate::{
    admin::diagnose,
    certificates::{self, Certificates, lint::CertificateLinter},
    cluster::{ClusterStart, Membership},
    config::Config,
    data_dir::{CA, ROOT_TOKEN, SEALING_KEY, write},
    operator,
    outbound::SharedClient,
    sealed::Stores,
    tasks::Tasks,
    telemetry::{disk, metrics::readiness::Majority},
};

pub struct ControlPlane {
    pub control: Control,
    pub membership: Option<Arc<Membership>>,
    pub majority: Arc<Mutex<Majority>>,
    pub root_token: Option<String>,
    pub is_new_cluster: bool,
    pub ca_file: PathBuf,
    /// What the listeners show.
    pub resolver: Arc<Certificates>,
    /// Shared by the workers, and reached by those of other nodes through the control plane.
    pub mcp: Arc<mcp::Memory>,
    pub conversations: Arc<Conversations>,
    pub content: Arc<content::Store>,
}

pub(crate) async fn start(
    config: &Config,
    claimed: &mut Claimed,
    replicated: &mut Replicated,
    tasks: &mut Tasks,
) -> Result<ControlPlane> {
    let stores = Stores::new(config, &claimed.sealing, &replicated.replica.watch(), &claimed.gaps);
    let files = disk::Files {
        gaps: claimed.gaps.clone(),
        records: claimed.records.clone(),
        sealed: stores.clone(),
        lost_lines: claimed.writer.lost(),
    };
    let mcp = Arc::<mcp::Memory>::default();
    let content_bytes_max = config.recorded_content_bytes_max.unwrap_or(memory::RECORDED_CONTENT.bytes());
    let content = Arc::new(content::Store::new(
        content_bytes_max,
        replicated.views.routes.clone(),
        replicated.replica.watch(),
        stores.content.clone(),
    ));
    tasks.restarting("recorded_content", content.clone(), content::Store::sweep);
    let view_age = ViewAge { freshness: replicated.views.freshness.clone(), max: config.view_age_max };
    let node_content =
        Arc::new(Content::new(content.clone(), stores.conversations.clone(), claimed.gaps.clone(), view_age));
    let hooks = hooks(config, claimed, replicated, mcp.clone(), node_content.clone());
    let Claimed { certificates: given, pod, entering, sealing, addresses, served, .. } = claimed;
    let Replicated { replica, server, views, has_caught_up, .. } = replicated;
    let control =
        Control::new(replica.clone(), views.clone(), sealing.clone(), &config.domain, &config.public_url, hooks);
    let authority = certificates::authority::generate(&config.domain, config.ca_constraint)?;
    let root_token = control.bootstrap(config.edition.unwrap_or_default(), authority).await?;
    let is_new_cluster = root_token.is_some();
    report_edition(config, &control, is_new_cluster);
    let has_joined = entering.as_ref().is_some_and(ClusterStart::has_joined);
    let membership = match entering.take() {
        Some(entering) => Some(Arc::new(entering.complete(server.take(), replica, &control, sealing.clone()).await?)),
        None => None,
    };
    let ips: BTreeSet<_> =
        addresses.iter().map(|listen| listen.address.ip()).filter(|ip| !ip.is_unspecified()).collect();
    let announcement = Announcement {
        replica: replica.clone(),
        control: control.clone(),
        membership: membership.clone(),
        ips: ips.into_iter().collect(),
    };
    if *has_caught_up {
        announcement.send().await?;
    } else {
        tasks.finishing("catch_up", (announcement, tasks.monitor.clone()), |(announcement, monitor)| {
            announcement.send_when_caught_up(monitor)
        });
    }
    let majority = match pod {
        Some(pod) => {
            Box::pin(pod.settle(replica, &control, &views.freshness, tasks)).await?;
            Arc::new(Mutex::new(Majority::Elsewhere))
        }
        None => catch_up::follow_majority(replica, &views.freshness, &served.contacts, tasks),
    };
    let token_file = config.data_dir.join(ROOT_TOKEN);
    // Only the node that founded the cluster writes the token, not those that joined it. Nobody could read it
    // in a pod, where `octelium-node rescue` makes one.
    let unused = || control.unused_root_token().filter(|_| *has_caught_up && !has_joined && !token_file.exists());
    let root_token = root_token.or_else(unused).filter(|_| pod.is_none());
    if let Some(token) = &root_token {
        // Written before anybody can connect: whoever waits for the ports finds the token.
        write(&token_file, token.as_bytes(), 0o600)?;
        let file = token_file.display();
        tracing::info!(%file, "the root User's authentication token was written; move it to a safe place");
    }
    let key_file = config.data_dir.join(SEALING_KEY);
    control.open_key(callers_ca::KEY).ok_or_else(|| keys_lost(&key_file))?;
    disk::start(config, files, &control, replica, &views.freshness, tasks).await?;
    stores.start_sweeps(&control, tasks);
    tasks.restarting("kept_content", (node_content, control.clone()), |(content, control)| content.maintain(control));
    let clock = control.clone();
    let conversations = Conversations::start(
        replica.clone(),
        views.freshness.clone(),
        stores.conversations.clone(),
        config.conversation_retention,
        Box::new(move || clock.time_span_millis().1),
    );
    tasks.restarting("conversations", conversations.clone(), Conversations::repair);
    let ca_file = config.data_dir.join(CA);
    let resolver = Arc::new(Certificates::open(ca_file.clone(), given.clone(), views.routes.clone(), control.clone())?);
    tasks.restarting("cluster_ca", resolver.clone(), Certificates::follow);
    let authorities = Arc::new(Authorities {
        control: control.clone(),
        node: replica.node_id(),
        membership: membership.clone(),
        certificates: resolver.clone(),
        stores: stores.clone(),
    });
    tasks.restarting(
        "key_rotation",
        (control.clone(), authorities, views.freshness.clone()),
        |(control, authorities, freshness)| {
            let rotating = control.rotate_keys(authorities);
            async move {
                // The stored state may be at an earlier step than this node's files.
                freshness.caught_up().await;
                rotating.await;
            }
        },
    );
    control.start_cluster_clock().await;
    tasks.restarting("clocks", control.clone(), Control::watch_clocks);
    tasks.restarting("certificate_secrets", (given.clone(), control.clone()), |(given, control)| {
        certificates::secrets::follow(given, control)
    });
    tasks.restarting("user_tokens", control.clone(), Control::end_connections);
    if membership.is_some() {
        tasks.finishing("owner_key", control.clone(), Control::prepare_owner_key);
    }
    tasks.restarting("notifiers", control.clone(), Control::notify);
    tasks.restarting("prices", control.clone(), Control::refresh_prices);
    tasks.restarting("outages", (control.clone(), config.data_dir.join("outages")), |(control, path)| {
        control.announce_outages(path)
    });
    tasks.restarting("disk_probe", replica.clone(), |replica| replica.probe_disk());
    Ok(ControlPlane {
        control,
        membership,
        majority,
        root_token,
        is_new_cluster,
        ca_file,
        resolver,
        mcp,
        conversations,
        content,
    })
}

fn report_edition(config: &Config, control: &Control, is_new_cluster: bool) {
    let stored = octelium_actors::login::edition(&control.watch().borrow());
    if let Some(wanted) = config.edition.filter(|wanted| *wanted != stored) {
        let advice = if wanted.follows(stored) { "; `octeliumctl check edition` shows how to switch" } else { "" };
        tracing::warn!(
            "the cluster stays in edition {stored}: the setting `edition: {wanted}` is only for a new one{advice}"
        );
    } else if is_new_cluster && config.edition.is_none() {
        tracing::warn!(
            "no edition was set, so the new cluster is in edition {stored}, where an administrator's key can delete its \
             own Budget; the manual describes edition 2, so run `octeliumctl set clusterconfig spec.edition=2`"
        );
    }
}

fn hooks(
    config: &Config,
    claimed: &Claimed,
    replicated: &Replicated,
    mcp: Arc<mcp::Memory>,
    content: Arc<Content>,
) -> Hooks {
    let (given, egress, pool) = (claimed.certificates.clone(), config.egress.clone(), config.pool.clone());
    let client = move || SharedClient::new(egress.clone(), pool.clone());
    let configured = given.clone();
    // Weak, since it holds the control plane and the replica, which hold these hooks.
    let (answering, collecting) = (Arc::downgrade(&claimed.served), Arc::downgrade(&claimed.served));
    Hooks {
        access_report_grace: config.access_report_grace,
        own_authority: Some(Box::new(move |control, host| {
            let pem = control.open_key(callers_ca::CERTIFICATE).filter(|_| configured.of(host, || true).is_none())?;
            Some(String::from_utf8_lossy(&pem).into_owned())
        })),
        container_runtime: operator::container_runtime(config),
        kubernetes_namespaces: config.kubernetes.as_ref().map(|settings| settings.upstream_namespaces[..].into()),
        #[cfg(feature = "kubernetes")]
        kubernetes_api: claimed.operator.api_server(),
        linter: Some(Arc::new(CertificateLinter { certificates: given.clone(), feed: replicated.replica.watch() })),
        certificates: Some(Box::new(move |control| certificates::list::rows(control, &given))),
        user_token_client: Some(Arc::new(client())),
        task_restarts: claimed.served.monitor.restarts.clone(),
        notifier_client: Some(Arc::new(client())),
        prices_client: Some(Arc::new(client())),
        login_clients: Some(Box::new(move |control, tls| {
            Ok(Arc::new(certificates::client::with_settings(client(), control, tls)?))
        })),
        request_reader: Some(Arc::new(Offline::new(claimed.sealing.clone()))),
        mcp_letters: Some(Box::new(move |letter| mcp.receive(letter))),
        diagnosis_part: Some(Box::new(move |_| diagnose::answer(&*answering.upgrade()?))),
        call_content: Some(content),
        diagnosis: Some(Box::new(move |client| {
            let served = collecting.upgrade();
            Box::pin(async move {
                let served = served.ok_or_else(|| "the node stops".to_owned())?;
                diagnose::collect(served, client).await.map_err(|error| format!("{error:#}"))
            })
        })),
        statistics: Some(octelium_control::Statistics::new(
            config.data_dir.join("statistics"),
            octelium_records::reserve::Reserve { free_bytes_min: config.access_log_free_bytes_min },
            claimed.gaps.clone(),
        )),
        ..Hooks::default()
    }
}

fn keys_lost(key_file: &Path) -> anyhow::Error {
    anyhow!(
        "the cluster's keys can't be opened with {}: put back the key that this data directory was made with, or that of its last rotation",
        key_file.display()
    )
}
