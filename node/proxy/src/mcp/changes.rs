//! Tells a caller who listens of the changes to its lists that no server announces: of servers, rules, Groups and credentials, and
//! of a server that has come back.

use std::{
    cell::RefCell,
    convert::Infallible,
    hash::{DefaultHasher, Hash, Hasher},
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use octelium_actors::router::mcp::Server;
use octelium_mcp::{Listing, Message, Method, meta};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until},
};

use super::{
    Client,
    lists::{Lists, RECENT},
};
use crate::decision::in_flight;

/// Each notification with the lists that it is about.
const NOTIFICATIONS: [(Method, &[Listing]); 3] = [
    (Method::ToolsChanged, &[Listing::Tools]),
    (Method::PromptsChanged, &[Listing::Prompts]),
    (Method::ResourcesChanged, &[Listing::Resources, Listing::Templates]),
];
/// The first and the longest pause before servers that have failed are asked again, and rules that read the time.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Changes that follow each other faster are looked at together.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Follows the lists of one stream.
pub(super) struct Watch {
    /// The caller's request by the newest views.
    pub client: RefCell<Rc<Client>>,
    /// Makes it compare the lists.
    pub due: Notify,
}

/// What a caller sees of the lists of one notification.
struct Seen {
    digest: u64,
    failed: Vec<(Arc<Server>, Listing)>,
}

/// The notifications that the caller wants.
pub(super) fn wanted(client: &Client) -> impl Iterator<Item = (Method, &'static [Listing])> {
    NOTIFICATIONS.into_iter().filter(|(method, _)| {
        let asks =
            |request: &Message| request.filter().get(method.subscribed_by().unwrap_or_default()).raw() == b"true";
        client.call.message.get().is_none_or(asks)
    })
}

impl Watch {
    /// Calls `on_renewed` whenever the caller's servers may be others.
    pub async fn run(&self, on_renewed: impl Fn(&Rc<Client>)) -> Infallible {
        let mut client = self.client.borrow().clone();
        let (mut views, mut of_servers) = (client.proxy.views.follow(), client.proxy.mcp.changed.subscribe());
        let (mut of_calls, mut count) = (client.mailbox(client.changes_address()), announced(&client));
        let mut known = look(&client).await;
        let (mut is_due, mut pause, mut retry) = (false, PAUSES.0, Instant::now() + PAUSES.0);
        loop {
            let is_time = Instant::now() >= retry;
            let is_timed = is_time && in_flight::reads(client.session(), &client.route).now;
            if let Some(renewed) = client.renewed(is_timed) {
                (client, is_due) = (renewed, true);
                self.client.replace(client.clone());
                on_renewed(&client);
            }
            if is_time {
                let failed = known.iter().flat_map(|seen| &seen.failed).filter(|_| !is_due);
                let lists = join_all(failed.map(|(server, listing)| client.list(server, *listing, |ttl| ttl))).await;
                is_due |= lists.iter().any(Result::is_ok);
                pause = (2 * pause).min(PAUSES.1);
                retry = Instant::now() + pause;
            }
            if std::mem::replace(&mut count, announced(&client)) != count || is_due {
                let seen = look(&client).await;
                for ((method, _), (before, now)) in wanted(&client).zip(known.iter().zip(&seen)) {
                    if before.digest != now.digest {
                        announce(&client, method).await;
                    }
                    if before.failed.len() < now.failed.len() {
                        (pause, retry) = (PAUSES.0, Instant::now() + PAUSES.0);
                    }
                }
                known = seen;
            }
            sleep(CHECK_EVERY).await;
            is_due = tokio::select! {
                () = self.due.notified() => true,
                _ = of_calls.next() => true,
                () = views.changed() => false,
                _ = of_servers.changed(), if client.is_lazy() => false,
                () = sleep_until(retry) => false,
            };
        }
    }
}

/// How many changes the servers have announced, if the caller may have no stream of its own to hear them on.
fn announced(client: &Client) -> u64 {
    let servers = client.servers.all.iter().filter(|_| client.is_lazy());
    servers.map(|server| client.proxy.mcp.changes(server.id).load(Relaxed)).sum()
}

async fn look(client: &Rc<Client>) -> Vec<Seen> {
    let look_at = async |listings: &[Listing]| {
        let (mut hasher, mut failed) = (DefaultHasher::new(), Vec::new());
        for listing in listings {
            let lists = Box::pin(Lists::of(client, *listing, |ttl| ttl.max(RECENT))).await.unwrap_or_default();
            lists
                .visible(client, *listing)
                .iter()
                .for_each(|shown| (shown.entry.digest, shown.has_rival).hash(&mut hasher));
            let missing = client.usable().into_iter().filter(|server| lists.at(server).is_none_or(|list| list.is_late));
            failed.extend(missing.map(|server| (server.clone(), *listing)));
        }
        Seen { digest: hasher.finish(), failed }
    };
    join_all(wanted(client).map(|(_, listings)| look_at(listings))).await
}

async fn announce(client: &Client, method: Method) {
    let params = match client.call.is_modern() {
        true => format!(r#"{{"_meta":{{"{}":{}}}}}"#, meta::SUBSCRIPTION, client.call.id()),
        false => "{}".to_owned(),
    };
    client.call.report.borrow_mut().notifications += 1;
    client.emit(Bytes::from(Message::request("", method.name(), &params)).into()).await;
}

impl Client {
    fn changes_address(&self) -> u128 {
        self.address(&self.route.uid, &self.agent().to_be_bytes())
    }

    /// Makes a modern caller's stream compare its lists. That stream has another session than the caller's calls.
    pub(super) fn recheck_lists(&self) {
        self.proxy.mcp.post.deliver(self.changes_address(), Bytes::new());
    }
}
