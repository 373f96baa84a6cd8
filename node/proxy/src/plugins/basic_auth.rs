//! The gateway's side of the plugin `basicAuth`: hashes on blocking threads, and a cache of the passwords that were right.

use std::{
    cell::RefCell,
    sync::{Arc, LazyLock, Weak},
    time::Duration,
};

use aws_lc_rs::{hmac, rand::SystemRandom};
use octelium_api::{htpasswd, text};
use octelium_consensus::{Stored, spawn::spawn_blocking};
use octelium_http::{
    Code, Rejection,
    occupancy::{Occupancy, WhenFull},
};
use octelium_plugins::basic_auth::Credentials;
use octelium_policy::BoundedMap;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};
use zeroize::Zeroizing;

use crate::{
    RouteContext,
    share::{self, Owner},
};

const VERIFIED_MAX: usize = 4096;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Strangers can keep these busy, so they leave half of the cores alone.
static THREADS_MAX: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, 8)));
static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*THREADS_MAX));
static KEY: LazyLock<hmac::Key> = LazyLock::new(|| {
    hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).expect("the system has random numbers")
});

thread_local! {
    static VERIFIED: RefCell<BoundedMap<Account, Verified, VERIFIED_MAX>> = RefCell::default();
}

/// Each has one place in the cache, however many passwords fit its hash.
#[derive(PartialEq, Eq, Hash)]
struct Account {
    secret: Arc<str>,
    user: Vec<u8>,
}

struct Verified {
    /// The version of the Secret that had the password.
    version: Weak<Stored>,
    password: hmac::Tag,
}

impl Account {
    fn is_verified(&self, stored: &Arc<Stored>, password: &[u8]) -> bool {
        VERIFIED.with_borrow(|all| {
            let verified =
                all.get(self).filter(|verified| std::ptr::eq(verified.version.as_ptr(), Arc::as_ptr(stored)));
            verified.is_some_and(|verified| hmac::verify(&KEY, password, verified.password.as_ref()).is_ok())
        })
    }
}

/// Whether the `htpasswd` file in a Secret has these credentials.
///
/// # Errors
/// If the Secret is unusable, or no thread became free.
pub(super) async fn check(
    cx: RouteContext<'_>,
    owner: Owner,
    secret: &Arc<str>,
    credentials: Credentials,
) -> Result<bool, Rejection> {
    let unusable = |why: &str| Rejection::new(Code::SecretUnavailable, format!("Secret `{secret}` {why}"));
    let busy = || Rejection::new(Code::Overloaded, "too many passwords are being checked");
    let stored = cx.routes.secrets.get(secret).ok_or_else(|| unusable("does not exist"))?;
    let account = Account { secret: secret.clone(), user: credentials.user.clone() };
    if account.is_verified(stored, &credentials.password) {
        return Ok(true);
    }
    let deadline = Instant::now() + WAIT_MAX;
    let turn = timeout_at(deadline, share::single_turn(owner)).await.map_err(|_| busy())?;
    // A browser sends many requests at once, and the first has paid for all.
    if account.is_verified(stored, &credentials.password) {
        return Ok(true);
    }
    let thread = timeout_at(deadline, THREADS.acquire()).await.map_err(|_| busy())?;
    let file = cx.proxy.forwarder.secrets.open(secret, stored).map_err(|_| unusable("can't be opened"))?;
    let password = hmac::sign(&KEY, &credentials.password);
    // The job holds the permits, since it goes on when the caller leaves.
    let hashing = spawn_blocking(move || {
        let (_thread, file) = (thread, Zeroizing::new(text::plain(file.to_vec())));
        (credentials.are_in(&String::from_utf8_lossy(&file)), turn)
    });
    let (is_right, _turn) = hashing.await.map_err(|_| busy())?;
    let is_right = is_right.ok_or_else(|| unusable(&format!("has no usable line: {}", htpasswd::ADVICE)))?;
    if is_right {
        VERIFIED.with_borrow_mut(|all| all.insert(account, Verified { version: Arc::downgrade(stored), password }));
    }
    Ok(is_right)
}

/// The node's threads, and the cache of the worker that calls it.
pub(crate) fn occupancy() -> [Occupancy; 2] {
    [
        Occupancy::from_free("password_threads", WhenFull::Wait, THREADS.available_permits(), *THREADS_MAX),
        Occupancy::new("passwords", WhenFull::Evict, VERIFIED.with_borrow(BoundedMap::count), VERIFIED_MAX),
    ]
}
