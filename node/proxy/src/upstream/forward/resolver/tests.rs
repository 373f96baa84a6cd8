use std::{
    net::Ipv4Addr,
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use super::*;

/// A system that answers nobody until it is told to.
struct Silent {
    asked: AtomicUsize,
    answers: Mutex<HashMap<String, Result<u8, &'static str>>>,
    told: parking_lot::Condvar,
}

static SILENT: LazyLock<Silent> =
    LazyLock::new(|| Silent { asked: AtomicUsize::new(0), answers: Mutex::default(), told: Default::default() });

impl Silent {
    fn answer(&self, host: &str, answer: Result<u8, &'static str>) {
        self.answers.lock().insert(host.to_owned(), answer);
        self.told.notify_all();
    }

    fn lookup(host: &str) -> io::Result<Vec<IpAddr>> {
        SILENT.asked.fetch_add(1, Ordering::SeqCst);
        let mut answers = SILENT.answers.lock();
        loop {
            match answers.remove(host) {
                Some(Ok(last)) => return Ok(vec![address(last)]),
                Some(Err(error)) => return Err(io::Error::other(error)),
                None => SILENT.told.wait(&mut answers),
            }
        }
    }
}

fn address(last: u8) -> IpAddr {
    Ipv4Addr::new(192, 0, 2, last).into()
}

/// As if time had passed.
fn age(resolver: &Resolver, host: &str, by: Duration) {
    let mut table = resolver.table.lock();
    let known = table.names.get_mut(host).and_then(|name| name.known.as_mut()).expect("it is known");
    (known.since, known.fresh_until) = (known.since - by, known.fresh_until - by);
}

#[tokio::test]
async fn a_silent_name_server_holds_up_only_those_who_need_it() {
    let resolver = Arc::new(Resolver::new(Silent::lookup));
    // Twenty who ask are one question, and the names of others are answered meanwhile.
    let twenty = futures_util::future::join_all((0..20).map(|_| resolver.resolve("silent")));
    let meanwhile = async {
        SILENT.answer("other", Ok(1));
        for _ in 0..2 {
            assert_eq!(*resolver.resolve("other").await.unwrap(), [address(1)]);
        }
        SILENT.answer("silent", Ok(2));
    };
    for found in tokio::join!(twenty, meanwhile).0 {
        assert_eq!(*found.unwrap(), [address(2)]);
    }
    assert_eq!(SILENT.asked.load(Ordering::SeqCst), 2);

    // Later nobody answers: the name leads to where it led, and the system isn't asked twice for it.
    age(&resolver, "silent", FRESH_FOR);
    for _ in 0..3 {
        assert_eq!(*resolver.resolve("silent").await.unwrap(), [address(2)]);
    }
    SILENT.answer("silent", Err("failed to lookup address information: Temporary failure in name resolution"));
    // The answer is there as soon as that failure is known.
    while resolver.table.lock().names["silent"].lookup.is_some() {
        tokio::task::yield_now().await;
    }
    assert_eq!(*resolver.resolve("silent").await.unwrap(), [address(2)]);
    assert_eq!(SILENT.asked.load(Ordering::SeqCst), 3);

    // What is known not to exist any more leads nowhere, and so does what was known too long ago.
    age(&resolver, "silent", FRESH_FOR);
    SILENT.answer("silent", Err("failed to lookup address information: Name or service not known"));
    let error = resolver.resolve("silent").await.unwrap_err();
    assert!(error.to_string().contains("not known"), "{error}");
    age(&resolver, "other", STALE_FOR);
    SILENT.answer("other", Err("Try again"));
    resolver.resolve("other").await.unwrap_err();
}

#[tokio::test]
async fn more_names_than_threads_take_turns() {
    fn own(host: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![address(host.parse().expect("a number"))])
    }
    let resolver = Arc::new(Resolver::new(own));
    let asking = (0..=u8::MAX).map(|last| {
        let resolver = resolver.clone();
        async move { (last, resolver.resolve(&last.to_string()).await) }
    });
    for (last, found) in futures_util::future::join_all(asking).await {
        assert_eq!(*found.unwrap(), [address(last)]);
    }
    assert!(resolver.table.lock().waiting.is_empty());
}

#[tokio::test]
async fn one_zone_takes_neither_all_lookups_nor_all_memory() {
    use futures_util::FutureExt;

    static SERVER: parking_lot::RwLock<()> = parking_lot::RwLock::new(());
    fn lookup(host: &str) -> io::Result<Vec<IpAddr>> {
        let _answered = host.contains(".tenants.").then(|| SERVER.read());
        Ok(vec![address(1)])
    }
    let resolver = Arc::new(Resolver::new(lookup));
    resolver.resolve("known.example.com").await.unwrap();
    for number in 0..NAMES_MAX + 10 {
        resolver.resolve(&format!("{number}.users.example.com")).await.unwrap();
    }
    assert!(resolver.table.lock().names.contains_key("known.example.com"));

    // A leaked guard keeps this zone's server silent for good.
    std::mem::forget(SERVER.write());
    let begin = |number| resolver.resolve(&format!("{number}.tenants.example.com")).now_or_never();
    assert!((0..WAITING_MAX).filter_map(begin).any(|refused| refused.is_err()));
    let other = tokio::time::timeout(Duration::from_secs(20), resolver.resolve("api.example.com")).await;
    assert_eq!(*other.unwrap().unwrap(), [address(1)]);
}

#[test]
fn the_many_domains_of_a_team_leave_lookups_for_others() {
    let of_red = |number: usize| super::Lookup::new(&format!("api.{number}.test"), Some("red"));
    let running: Vec<_> = (0..16).map(of_red).collect();
    assert!(!of_red(16).fits(&running, 64) && super::Lookup::new("api.blue.test", Some("blue")).fits(&running, 64));
}
