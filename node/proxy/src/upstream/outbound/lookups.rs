//! Keeps the slow names of one Service's scripts from occupying all threads of their resolver.

use std::{
    collections::HashMap,
    io,
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The lookups of one Service on all workers: a quarter of the resolver's threads. Further ones wait.
const LOOKUPS_MAX: usize = 16;

static PERMITS: LazyLock<Mutex<HashMap<Box<str>, Arc<Semaphore>>>> = LazyLock::new(Mutex::default);

/// Runs `lookup` when the Service has room for it.
pub async fn within_share<T: 'static>(
    service: &str,
    lookup: impl Future<Output = io::Result<T>> + 'static,
) -> io::Result<T> {
    let permits = {
        let mut all = PERMITS.lock();
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
        all.entry(service.into()).or_insert_with(|| Arc::new(Semaphore::new(LOOKUPS_MAX))).clone()
    };
    let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
    // The system's lookup can't be cancelled, so the permit must outlive a request that gives up.
    tokio::task::spawn_local(async move {
        let _permit = permit;
        lookup.await
    })
    .await?
}

#[cfg(test)]
mod tests {
    use std::{future, time::Duration};

    use tokio::{task::LocalSet, time::timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn abandoned_lookups_hold_up_only_their_own_service() {
        let patience = Duration::from_secs(1);
        let test = async {
            for _ in 0..LOOKUPS_MAX {
                assert!(timeout(patience, within_share::<()>("slow", future::pending())).await.is_err());
            }
            assert!(timeout(patience, within_share("slow", future::ready(Ok(())))).await.is_err());
            assert!(timeout(patience, within_share("other", future::ready(Ok(())))).await.is_ok());
        };
        LocalSet::new().run_until(test).await;
    }
}
