//! `connect`: keeps a tunnel open until it is told to stop.

use std::time::Duration;

use anyhow::{Context, bail};
use octelium_api::{backoff::Backoff, name};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep},
};
use tonic::Code;

use super::{
    link::{self, Ended, Link},
    publish::{self, Published},
};
use crate::{
    UsageError,
    channel::Error as Failure,
    commands::login,
    exit::{self, Exit},
    output, rpc,
    session::Cluster,
    signal_logout, time,
};

/// The first and the longest pause before another attempt. Nodes hold requests for 5 s while a client comes back.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(1_500));
/// A tunnel that has lasted this long is followed by the first pause again.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// How often the age of the access token is looked at. Requests through the tunnel need a valid one.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// What to serve and to publish.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = None::<&str>)]
#[command(group = clap::ArgGroup::new("purpose").required(true).multiple(true))]
pub struct Arguments {
    /// Serve the upstream of this Service. Its `upstream.user` must be your User. Repeatable
    #[arg(long, value_name = "SERVICE", value_delimiter = ',', value_parser = full_name, group = "purpose")]
    pub(super) serve: Vec<String>,

    /// Serve every upstream that names your User, including those added later
    #[arg(long, group = "purpose")]
    pub(super) serve_all: bool,

    /// Listen on PORT of localhost or ADDRESS, and forward to the Service as your User. Repeatable
    #[arg(short, long, value_name = "SERVICE:[ADDRESS:]PORT", value_delimiter = ',', group = "purpose")]
    pub(super) publish: Vec<Published>,

    /// The transport for the packets of the tunnel
    #[arg(long, env = "OCTELIUM_TRANSPORT", default_value = "auto")]
    pub(super) transport: Transport,

    /// How long requests under way have to finish after SIGINT or SIGTERM. A second signal stops at once
    #[arg(long, env = "OCTELIUM_DRAIN_TIMEOUT", value_name = "DURATION", default_value = "30s", value_parser = time::parse_span)]
    drain_timeout: Duration,

    /// Log in with this authentication token whenever there is no Session. `-` reads it from stdin, which hides it from
    /// other users of this machine. Default: OCTELIUM_AUTH_TOKEN, then authTokenFile
    #[arg(long, value_name = "TOKEN|-", allow_hyphen_values = true)]
    auth_token: Option<String>,

    /// The same with a token of the platform: `github-actions`, `jwt:file=PATH` or `jwt:env=NAME`. Default:
    /// OCTELIUM_AUTH_ASSERTION
    #[arg(long, value_name = "SPEC", conflicts_with = "auth_token")]
    assertion: Option<crate::session::Assertion>,
}

/// How packets travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Transport {
    /// WireGuard if UDP gets through, otherwise TLS
    Auto,
    /// WireGuard only
    Udp,
    /// TLS only, on the connection to the API
    Tls,
}

/// Tells when this client stops, which then waits until all of these are dropped.
#[derive(Clone)]
pub(super) struct Stopping(watch::Receiver<bool>);

impl Stopping {
    pub(super) fn of(is_stopping: &watch::Sender<bool>) -> Self {
        Self(is_stopping.subscribe())
    }

    pub(super) async fn begun(&mut self) {
        self.0.wait_for(|is_stopping| *is_stopping).await.ok(); // without the sender the client is ending too
    }
}

/// `service.namespace`, of either form of a Service's name.
pub(super) fn full_name(text: &str) -> Result<String, String> {
    let (service, namespace) = name::split_service(text);
    match name::is_plain(service) && name::is_plain(namespace) {
        true => Ok(format!("{service}.{namespace}")),
        false => Err("expected the name of a Service, like `api` or `orders.payments`".to_owned()),
    }
}

/// Returns after `octelium disconnect`, or once the tunnel has drained after SIGINT or SIGTERM.
///
/// # Errors
/// What another attempt wouldn't change: a port that is taken, a refusal, no way to log in.
pub(crate) async fn run(cluster: &mut Cluster, arguments: Arguments) -> anyhow::Result<()> {
    cluster.stay(match arguments.auth_token.as_deref() {
        Some("-") => Some(login::read_token()?),
        token => token.map(|token| token.trim().to_owned()),
    });
    cluster.assert_by(arguments.assertion.clone());
    // Published ports stay open from one tunnel to the next.
    let (current, links) = watch::channel(None);
    let is_stopping = watch::Sender::new(false);
    let _listening = publish::listen(&arguments.publish, &links, &is_stopping).await?;
    let cluster = Mutex::new(cluster);
    let renewing = async {
        loop {
            sleep(RENEW_EVERY).await;
            if current.borrow().is_some() {
                cluster.lock().await.renew().await.ok(); // it is tried again, and a Session that has ended ends the tunnel
            }
        }
    };
    tokio::select! {
        ended = Box::pin(stay_connected(&cluster, &arguments, &current, &is_stopping)) => return ended,
        _ = signal_logout::signalled(false) => {}
        () = renewing => {}
    }
    is_stopping.send_replace(true);
    tokio::select! {
        biased;
        _ = signal_logout::signalled(false) => bail!("stopped at once by a second signal"),
        () = is_stopping.closed() => {}
        () = sleep(arguments.drain_timeout) => output::warning("requests were cut: they took longer than --drain-timeout"),
        () = tell_draining() => {}
    }
    Ok(())
}

/// Says why the client hasn't stopped yet.
async fn tell_draining() {
    sleep(Duration::from_millis(500)).await;
    output::note("waiting for requests under way; a second signal stops at once");
    std::future::pending().await
}

async fn stay_connected(
    cluster: &Mutex<&mut Cluster>,
    arguments: &Arguments,
    current: &watch::Sender<Option<Link>>,
    is_stopping: &watch::Sender<bool>,
) -> anyhow::Result<()> {
    let domain = cluster.lock().await.domain().to_owned();
    let mut backoff = Backoff::jittered(PAUSES.0, PAUSES.1);
    let (mut was_refused, mut was_connected, mut told) = (false, false, String::new());
    loop {
        let began = Instant::now();
        let user = cluster.lock().await.reconnect(was_refused).await;
        let ended = async { link::run(user?, &domain, arguments, current, Stopping::of(is_stopping)).await }.await;
        let had_tunnel = current.send_replace(None).is_some();
        let error = match ended {
            Ok(Ended::Dismissed(reason)) => {
                return Ok(output::result(&format!("Disconnected from {domain}{reason}\n"))?);
            }
            Ok(Ended::Moved) => anyhow::anyhow!("its node stops"),
            Err(error) => error,
        };
        was_connected |= had_tunnel;
        let is_refused = exit::of(&error) == Exit::Unauthenticated;
        // A refusal right after authentication is final.
        if !had_tunnel && (is_refused && was_refused || !is_refused && is_final(&error, was_connected)) {
            return Err(error).with_context(|| format!("cannot connect to {domain}"));
        }
        was_refused = is_refused;
        if had_tunnel {
            told.clear();
            if began.elapsed() >= STABLE_AFTER {
                backoff.reset();
            }
        }
        let text = format!("{error:#}");
        if text != told {
            let what = if had_tunnel { "the tunnel is lost" } else { "no tunnel yet" };
            output::warning(&format!("{what}: {}; trying again", output::plain(&text)));
            told = text;
        }
        sleep(backoff.pause()).await;
    }
}

/// Whether another attempt is pointless. A server that isn't trusted, or a proxy that refuses, is a mistake in the
/// settings at first, and later most likely a network that wants its user to sign in. A machine without a battery for its
/// clock starts in the past, when no certificate is valid yet.
fn is_final(error: &anyhow::Error, was_connected: bool) -> bool {
    let Some(error) = error.downcast_ref::<rpc::Error>() else { return error.is::<UsageError>() || !was_connected };
    match error.connection() {
        Some(Failure::Tls { is_untimely: false, .. } | Failure::Proxy { .. }) => !was_connected,
        Some(_) => false,
        None => matches!(error.code(), Code::InvalidArgument | Code::NotFound | Code::PermissionDenied),
    }
}
