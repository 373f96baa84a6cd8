//! Looks up the names of upstreams through the system's resolver, which knows `/etc/hosts`, search domains and whatever
//! else its administrator has set.
//!
//! The system's resolver may take ten seconds, and nothing can interrupt it. So each name is looked up once for all who
//! wait for it, on threads that do nothing else.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, ToSocketAddrs},
    sync::{Arc, LazyLock},
    thread,
    time::{Duration, Instant},
};

use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout_at};

use crate::share;

/// How long addresses are used without a new lookup. The system doesn't tell the TTL of the DNS records.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// How long the last known addresses are used while no name server answers.
const STALE_FOR: Duration = Duration::from_secs(600);
/// How long a lookup is waited for if older addresses are known.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// Lookups at the same time. Further names wait.
const LOOKUPS_MAX: usize = 64;
/// Names that wait for a lookup.
const WAITING_MAX: usize = 2048;
/// Names that are remembered.
const NAMES_MAX: usize = 4096;
/// Addresses of one name that are used.
const ADDRESSES_MAX: usize = 64;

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
    waiting: Vec<Lookup>,
    /// One for each thread.
    running: Vec<Lookup>,
}

/// A name to look up, with the keys of its [`zone`], of that zone's last two labels, and of the team that has asked first.
struct Lookup {
    host: Arc<str>,
    zone: u64,
    domain: u64,
    team: Option<u64>,
}

impl Lookup {
    fn new(host: &str, team: Option<&str>) -> Self {
        let zone = zone(host);
        let domain = zone.rmatch_indices('.').nth(1).map_or(zone, |(dot, _)| &zone[dot + 1..]);
        Self { host: host.into(), zone: share::key(zone), domain: share::key(domain), team: team.map(share::key) }
    }

    /// Whether it may join `others`. A zone gets half of the places and a domain three quarters: a Service may make any
    /// number of names from what callers send, and their name server may be silent. A team can choose its domains too,
    /// and gets a quarter.
    fn fits(&self, others: &[Self], max: usize) -> bool {
        others.len() < max
            && others.iter().filter(|other| other.zone == self.zone).count() < max / 2
            && others.iter().filter(|other| other.domain == self.domain).count() < max / 4 * 3
            && (self.team.is_none() || others.iter().filter(|other| other.team == self.team).count() < max / 4)
    }
}

/// A name without its first label.
fn zone(host: &str) -> &str {
    host.trim_end_matches('.').split_once('.').map_or("", |(_, zone)| zone)
}

impl Table {
    /// Forgets the names of the zone that has the most, apart from those that are being looked up.
    fn make_room(&mut self) {
        let mut zones = HashMap::<&str, usize>::new();
        for (host, _) in self.names.iter().filter(|(_, name)| name.lookup.is_none()) {
            *zones.entry(zone(host)).or_default() += 1;
        }
        let largest = zones.into_iter().max_by_key(|(_, names)| *names).map(|(zone, _)| zone.to_owned());
        self.names.retain(|host, name| name.lookup.is_some() || Some(zone(host)) != largest.as_deref());
    }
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

async fn ended(mut outcome: watch::Receiver<Outcome>) -> io::Result<Addresses> {
    let ended = outcome.wait_for(Option::is_some).await.map_err(io::Error::other)?;
    let ended = ended.as_ref().ok_or(io::ErrorKind::NotFound)?;
    ended.clone().map_err(|error| io::Error::other(&*error))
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
        self.resolve_for(host, None).await
    }

    /// Tests that a lookup of `host` works now, which its last known addresses would hide for a while.
    ///
    /// # Errors
    /// As those of [`Self::resolve`], and if no name server answers.
    pub async fn check(self: &Arc<Self>, host: &str) -> io::Result<()> {
        let began = Instant::now();
        let (_, outcome) = self.begin(&mut self.table.lock(), host, None, began)?;
        ended(outcome).await?;

        let table = self.table.lock();
        match table.names.get(host).and_then(|name| name.known.as_ref()) {
            Some(known) if known.since < began => Err(io::Error::other("DNS doesn't answer")),
            _ => Ok(()),
        }
    }

    /// The same as [`Self::resolve`] within the share of the team with this uid.
    pub(super) async fn resolve_for(self: &Arc<Self>, host: &str, team: Option<&str>) -> io::Result<Addresses> {
        let now = Instant::now();
        let (outcome, known, since) = {
            let mut table = self.table.lock();
            let known = table.names.get(host).and_then(|name| name.known.as_ref());
            if let Some(known) = known.filter(|known| now < known.fresh_until) {
                return Ok(known.addresses.clone());
            }
            let known = known.filter(|known| now < known.since + STALE_FOR).map(|known| known.addresses.clone());
            let (since, outcome) = self.begin(&mut table, host, team, now)?;
            (outcome, known, since)
        };
        let found = ended(outcome);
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
        team: Option<&str>,
        now: Instant,
    ) -> io::Result<(Instant, watch::Receiver<Outcome>)> {
        if let Some((since, lookup)) = table.names.get(host).and_then(|name| name.lookup.as_ref()) {
            return Ok((*since, lookup.subscribe()));
        }
        let lookup = Lookup::new(host, team);
        let host = lookup.host.clone();
        if lookup.fits(&table.running, LOOKUPS_MAX) {
            let (resolver, first) = (self.clone(), host.clone());
            thread::Builder::new().name("names".to_owned()).spawn(move || resolver.work(first))?;
            table.running.push(lookup);
        } else if lookup.fits(&table.waiting, WAITING_MAX) {
            table.waiting.push(lookup);
        } else {
            return Err(io::Error::other("too many names are being looked up"));
        }
        if table.names.len() >= NAMES_MAX && !table.names.contains_key(&host) {
            table.make_room();
        }
        let (told, outcome) = watch::channel(None);
        table.names.entry(host).or_default().lookup = Some((now, told));
        Ok((now, outcome))
    }

    /// Looks up a name, and then waiting ones until none may begin.
    fn work(&self, first: Arc<str>) {
        let mut next = Some(first);
        while let Some(host) = next {
            let found = (self.lookup)(&host);
            self.learn(&host, found);
            next = self.next(&host);
        }
    }

    fn next(&self, done: &Arc<str>) -> Option<Arc<str>> {
        let Table { waiting, running, .. } = &mut *self.table.lock();
        running.retain(|lookup| !Arc::ptr_eq(&lookup.host, done));
        let next = waiting.iter().position(|lookup| lookup.fits(running, LOOKUPS_MAX))?;
        running.push(waiting.remove(next));
        running.last().map(|lookup| lookup.host.clone())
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

    pub(crate) fn occupancy(&self) -> [Occupancy; 3] {
        let table = self.table.lock();
        [
            Occupancy::new("dns_lookups", WhenFull::Wait, table.running.len(), LOOKUPS_MAX),
            Occupancy::new("dns_queue", WhenFull::Refuse, table.waiting.len(), WAITING_MAX),
            Occupancy::new("dns_names", WhenFull::Evict, table.names.len(), NAMES_MAX),
        ]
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
