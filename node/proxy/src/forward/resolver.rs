//! Looks up the names of upstreams through the system's resolver, which knows `/etc/hosts`, search domains and whatever
//! else its administrator has set.
//!
//! The system's resolver may take ten seconds, and nothing can interrupt it. So each name is looked up once for all who
//! wait for it, on threads that do nothing else.

use std::{
    collections::{HashMap, VecDeque},
    io,
    net::{IpAddr, ToSocketAddrs},
    sync::{Arc, LazyLock},
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout_at};

/// How long addresses are used without a new lookup. The system doesn't tell the TTL of the DNS records.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// How long the last known addresses are used while no name server answers.
const STALE_FOR: Duration = Duration::from_secs(600);
/// How long a lookup is waited for if older addresses are known.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// Lookups at the same time. Further names wait.
const LOOKUPS_MAX: usize = 64;
/// Names that are remembered.
const NAMES_MAX: usize = 4096;
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 16;

/// Addresses of one name, the best first.
pub type Addresses = Arc<[IpAddr]>;

/// What became of a lookup; `None`: nothing yet.
type Outcome = Option<Result<Addresses, Arc<str>>>;

/// The resolver of this process.
pub static RESOLVER: LazyLock<Arc<Resolver>> = LazyLock::new(Resolver::of_system);

/// Looks names up and remembers their addresses.
pub struct Resolver {
    lookup: fn(&str) -> io::Result<Vec<IpAddr>>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    names: HashMap<Arc<str>, Name>,
    /// Names that wait for a free thread.
    waiting: VecDeque<Arc<str>>,
    threads: usize,
}

#[derive(Default)]
struct Name {
    known: Option<Known>,
    /// When the lookup under way began, and the channel for its outcome.
    lookup: Option<(Instant, watch::Sender<Outcome>)>,
}

struct Known {
    addresses: Addresses,
    /// When the system gave these addresses.
    since: Instant,
    /// Until when the system isn't asked again.
    fresh_until: Instant,
}

impl Resolver {
    /// A resolver that asks the system, with threads and names of its own.
    pub fn of_system() -> Arc<Self> {
        Arc::new(Self::new(system))
    }

    fn new(lookup: fn(&str) -> io::Result<Vec<IpAddr>>) -> Self {
        Self { lookup, table: Mutex::default() }
    }

    /// The addresses of `host`.
    ///
    /// # Errors
    /// If the system finds none, or too many names are being looked up.
    pub async fn resolve(self: &Arc<Self>, host: &str) -> io::Result<Addresses> {
        let now = Instant::now();
        let (mut outcome, known, since) = {
            let mut table = self.table.lock();
            let known = table.names.get(host).and_then(|name| name.known.as_ref());
            if let Some(known) = known.filter(|known| now < known.fresh_until) {
                return Ok(known.addresses.clone());
            }
            let known = known.filter(|known| now < known.since + STALE_FOR).map(|known| known.addresses.clone());
            let (since, outcome) = self.begin(&mut table, host, now)?;
            (outcome, known, since)
        };
        let found = async {
            let ended = outcome.wait_for(Option::is_some).await.map_err(io::Error::other)?;
            let ended = ended.as_ref().ok_or(io::ErrorKind::NotFound)?;
            ended.clone().map_err(|error| io::Error::other(&*error))
        };
        match known {
            None => found.await,
            Some(known) => timeout_at((since + REFRESH_TIMEOUT).into(), found).await.unwrap_or(Ok(known)),
        }
    }

    /// Joins the lookup of this name, or begins one.
    fn begin(
        self: &Arc<Self>,
        table: &mut Table,
        host: &str,
        now: Instant,
    ) -> io::Result<(Instant, watch::Receiver<Outcome>)> {
        if let Some((since, lookup)) = table.names.get(host).and_then(|name| name.lookup.as_ref()) {
            return Ok((*since, lookup.subscribe()));
        }
        if table.names.len() >= NAMES_MAX && !table.names.contains_key(host) {
            table.names.retain(|_, name| name.lookup.is_some());
            if table.names.len() >= NAMES_MAX {
                return Err(io::Error::other("too many names are being looked up"));
            }
        }
        if table.threads < LOOKUPS_MAX {
            let resolver = self.clone();
            thread::Builder::new().name("names".to_owned()).spawn(move || resolver.work())?;
            table.threads += 1;
        }
        let host: Arc<str> = host.into();
        let (told, outcome) = watch::channel(None);
        table.names.entry(host.clone()).or_default().lookup = Some((now, told));
        table.waiting.push_back(host);
        Ok((now, outcome))
    }

    /// Looks up waiting names until there are none.
    fn work(&self) {
        while let Some(host) = self.next() {
            let found = (self.lookup)(&host);
            self.learn(&host, found);
        }
    }

    fn next(&self) -> Option<Arc<str>> {
        let mut table = self.table.lock();
        let next = table.waiting.pop_front();
        if next.is_none() {
            // A name that is added after this starts a new thread.
            table.threads -= 1;
        }
        next
    }

    fn learn(&self, host: &str, found: io::Result<Vec<IpAddr>>) {
        let now = Instant::now();
        let mut table = self.table.lock();
        let Some(name) = table.names.get_mut(host) else { return };
        let outcome = match found {
            Ok(addresses) => {
                let addresses: Addresses = addresses.into_iter().take(ADDRESSES_MAX).collect();
                name.known = Some(Known { addresses: addresses.clone(), since: now, fresh_until: now + FRESH_FOR });
                Ok(addresses)
            }
            Err(error) => {
                match name.known.as_mut().filter(|known| is_temporary(&error) && now < known.since + STALE_FOR) {
                    Some(known) => {
                        known.fresh_until = now + FRESH_FOR;
                        Ok(known.addresses.clone())
                    }
                    None => {
                        name.known = None;
                        Err(error.to_string().into())
                    }
                }
            }
        };
        if let Some((_, told)) = name.lookup.take() {
            told.send_replace(Some(outcome));
        }
    }
}

/// Whether a lookup failed for the moment only, so that the name may still exist. Only the text of the system's error
/// tells: EAI_AGAIN in the words of glibc and of musl. Any other error is final: a name that was removed has no
/// addresses.
fn is_temporary(error: &io::Error) -> bool {
    let text = error.to_string();
    text.contains("Temporary failure") || text.contains("Try again")
}

fn system(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect())
}

#[cfg(test)]
mod tests;
